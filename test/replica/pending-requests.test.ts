import { beforeEach, describe, expect, it } from 'vitest';
import { PendingRequests } from '../../src/replica/pending-requests.ts';
import { ManualClock, microtasks } from './support.ts';

describe('a pending request', () => {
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

  it('resolves immediately or on a later poll', async () => {
    await ask();
    outcomes.pollAll();
    await microtasks();
    expect(settled).toEqual([]);
    found = 'done';
    await ask();
    expect(settled).toEqual(['done']);
    outcomes.pollAll();
    outcomes.pollAll();
    await microtasks();
    expect(settled).toEqual(['done', 'done']);
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('is rejected if polling throws', async () => {
    await ask(() => {
      throw new Error('refused');
    });
    expect(settled).toEqual(['refused']);
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('is aborted on timeout or when the node stops, unless it has a result by then', async () => {
    await ask();
    clock.moveTo(clock.nowMs + 100);
    await ask();
    await ask(() => (found === undefined ? undefined : 'known'));
    found = 'known';
    outcomes.abortAll();
    await microtasks();
    expect(settled).toEqual(['given up', 'known', 'known']);
    found = undefined;
    await ask();
    outcomes.abortAll();
    await microtasks();
    expect(settled.at(-1)).toBe('given up');
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });
});
