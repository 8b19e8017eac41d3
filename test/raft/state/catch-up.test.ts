import { describe, expect, it } from 'vitest';
import { CatchUpTracker } from '../../../src/raft/state/catch-up.ts';

const TIMEOUT = 10;

describe('catch-up tracking', () => {
  it('reports caught up when a phase finishes in less than an election timeout', () => {
    const catchUp = new CatchUpTracker();
    catchUp.tick(0, 3, 50, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(false);
    catchUp.tick(9, 49, 60, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(false);
    catchUp.tick(9, 50, 60, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(true);
  });

  it('reports not caught up after a phase that takes an election timeout, until a faster phase', () => {
    const catchUp = new CatchUpTracker();
    catchUp.tick(0, 3, 50, TIMEOUT);
    catchUp.tick(10, 50, 60, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(false);
    catchUp.tick(12, 60, 61, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(true);
  });

  it('reports not caught up while a later phase is unfinished', () => {
    const catchUp = new CatchUpTracker();
    catchUp.tick(0, 50, 50, TIMEOUT);
    catchUp.tick(1, 50, 90, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(true);
    catchUp.tick(2, 89, 95, TIMEOUT);
    expect(catchUp.isCaughtUp).toBe(false);
  });

  it('retains the log from the snapshot offer until the follower has caught up', () => {
    const catchUp = new CatchUpTracker();
    expect(catchUp.retainsLog).toBe(false);
    catchUp.startSnapshot(100);
    catchUp.tick(130, 20, 50, TIMEOUT);
    catchUp.tick(160, 50, 80, TIMEOUT);
    expect(catchUp.retainsLog).toBe(true);
    catchUp.tick(165, 80, 81, TIMEOUT);
    expect([catchUp.retainsLog, catchUp.isCaughtUp]).toEqual([false, true]);
  });

  it('stops retaining the log when a phase takes longer than the previous one', () => {
    const catchUp = new CatchUpTracker();
    catchUp.startSnapshot(100);
    catchUp.tick(130, 20, 50, TIMEOUT);
    catchUp.tick(160, 49, 80, TIMEOUT);
    expect(catchUp.retainsLog).toBe(true);
    catchUp.tick(161, 49, 80, TIMEOUT);
    expect(catchUp.retainsLog).toBe(false);
  });

  it('starts from scratch after a reset', () => {
    const catchUp = new CatchUpTracker();
    catchUp.startSnapshot(0);
    catchUp.reset();
    expect([catchUp.retainsLog, catchUp.isCaughtUp]).toEqual([false, false]);
    catchUp.tick(1, 5, 5, TIMEOUT);
    catchUp.tick(2, 5, 5, TIMEOUT);
    expect([catchUp.retainsLog, catchUp.isCaughtUp]).toEqual([false, true]);
  });
});
