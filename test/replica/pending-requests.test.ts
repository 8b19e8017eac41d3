import { beforeEach, describe, expect, it } from 'vitest';
import { PendingRequests } from '../../src/replica/pending-requests.ts';
import { ManualClock, microtasks } from './support.ts';

describe('the outcome of a request', () => {
  let clock: ManualClock;
  let outcomes: PendingRequests;
  let found: string | undefined;
  let settled: string[];

  beforeEach(() => {
    clock = new ManualClock();
    outcomes = new PendingRequests(clock.forProcess(() => true));
    found = undefined;
    settled = [];
  });

  async function ask(find = () => found): Promise<void> {
    outcomes.wait({ poll: find, timeoutMs: 100, onAbort: () => 'given up' }).then(
      (outcome) => settled.push(outcome),
      (error: Error) => settled.push(error.message),
    );
    await microtasks();
  }

  it('is known at once, or when the loop looks again', async () => {
    await ask();
    outcomes.settle();
    await microtasks();
    expect(settled).toEqual([]);
    found = 'done';
    await ask();
    expect(settled).toEqual(['done']);
    outcomes.settle();
    outcomes.settle();
    await microtasks();
    expect(settled).toEqual(['done', 'done']);
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('is a failure if that is what the request finds', async () => {
    await ask(() => {
      throw new Error('refused');
    });
    expect(settled).toEqual(['refused']);
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('is left open after a time, and when the node stops, but not if it is known by then', async () => {
    await ask();
    clock.moveTo(clock.nowMs + 100);
    await ask();
    await ask(() => (found === undefined ? undefined : 'known'));
    found = 'known';
    outcomes.end();
    await microtasks();
    expect(settled).toEqual(['given up', 'known', 'known']);
    found = undefined;
    await ask();
    outcomes.end();
    await microtasks();
    expect(settled.at(-1)).toBe('given up');
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });
});
