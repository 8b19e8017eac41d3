import { setImmediate as turn } from 'node:timers/promises';
import { describe, expect, it } from 'vitest';
import { BackgroundScheduler } from '../../src/base/background-scheduler.ts';
import { createManualClock } from '../support/manual-clock.ts';

const SLICE_MS_MAX = 5;

/** Creates connections that each have a given number of 2 ms steps to do. `order` records whose steps ran. */
function createWorkers(stepCounts: Readonly<Record<string, number>>, isWriting = () => false) {
  const time = createManualClock();
  const scheduler = new BackgroundScheduler(time.clock, SLICE_MS_MAX, isWriting);
  const order: string[] = [];
  const workers = Object.entries(stepCounts).map(([name, count]) => {
    let left = count;
    const worker = {
      serve() {
        while (left > 0 && scheduler.continueOrYield(worker)) {
          order.push(name);
          left--;
          time.advance(2);
        }
      },
    };
    return worker;
  });
  return { time, scheduler, order, workers };
}

describe('background work', () => {
  it('shares one time slice per iteration among all connections, in round-robin order', async () => {
    const { order, workers } = createWorkers({ a: 8, b: 4, c: 1 });
    for (const worker of workers) worker.serve();
    expect(order.join('')).toBe('aaa');
    const iterations: string[] = [];
    for (let done = 3; order.length < 13; done = order.length) {
      await turn();
      if (order.length > done) iterations.push(order.slice(done).join(''));
    }
    expect(iterations).toEqual(['aaa', 'bbb', 'caa', 'b']);
  });

  it('is postponed for all connections once the slice is used up', () => {
    const { scheduler, workers } = createWorkers({ a: 8, b: 1 });
    for (const worker of workers) worker.serve();
    expect(workers.map((worker) => scheduler.isPostponed(worker))).toEqual([true, true]);
  });

  it('pauses for a millisecond after each slice while clients connect, even with no queued jobs', async () => {
    const { time, scheduler, order, workers } = createWorkers({ a: 3, b: 1 });
    scheduler.noteAcceptedConnection();
    for (const worker of workers) worker.serve();
    for (let i = 0; i < 3; i++) await turn();
    expect(order.join('')).toBe('aaa');
    time.advance(1);
    expect(order.join('')).toBe('aaab');
    scheduler.noteAcceptedConnection();
    await turn();
    expect(scheduler.continueOrYield({ serve() {} })).toBe(false);
  });

  it('runs in steps for internal jobs that wait for a slice', async () => {
    const { time, scheduler, order } = createWorkers({});
    const work = async (name: string) => {
      for (let i = 0; i < 5; i++) {
        await scheduler.waitForSlice();
        order.push(name);
        time.advance(2);
      }
    };
    const working = [work('a'), work('b')];
    await Promise.resolve();
    expect(order.join('')).toBe('ab');
    await Promise.all(working);
    expect(order.join('')).toBe('abababab' + 'ab');
  });

  it('advances internal jobs in every iteration, no matter how many connections are waiting', async () => {
    const names = Object.fromEntries(Array.from({ length: 100 }, (_, i) => [`${i}`, 100]));
    const { time, scheduler, order, workers } = createWorkers(names);
    for (const worker of workers) worker.serve();
    let steps = 0;
    const work = async () => {
      for (; steps < 10; steps++) {
        await scheduler.waitForSlice();
        time.advance(2);
      }
    };
    void work();
    const served = order.length;
    for (let i = 0; i < 10; i++) await turn();
    expect(steps).toBe(10);
    expect(order.length - served).toBeGreaterThanOrEqual(10);
  });

  it('pauses for a millisecond after each slice while a write is in flight', async () => {
    let isWriting = true;
    const { time, order, workers } = createWorkers({ a: 9 }, () => isWriting);
    for (const worker of workers) worker.serve();
    for (let i = 0; i < 3; i++) await turn();
    expect(order.length).toBe(3);
    time.advance(1);
    expect(order.length).toBe(6);
    isWriting = false;
    await turn();
    expect(order.length).toBe(9);
  });

  it('resumes at most four connections per iteration, because their reads take time only later', async () => {
    const { scheduler, order, workers } = createWorkers({ a: 3 });
    for (const worker of workers) worker.serve();
    for (let i = 0; i < 40; i++) {
      const reader = { serve: () => void (scheduler.continueOrYield(reader) && order.push('r')) };
      expect(scheduler.continueOrYield(reader)).toBe(false);
    }
    const iterations: number[] = [];
    for (let done = order.length; order.length < 43; done = order.length) {
      await turn();
      if (order.length > done) iterations.push(order.length - done);
    }
    expect(iterations).toEqual(Array(10).fill(4));
  });

  it('closes as many connections per iteration as the slice allows', async () => {
    const { time, scheduler, order, workers } = createWorkers({ a: 3 });
    for (const worker of workers) worker.serve();
    const close = () => {
      order.push('c');
      time.advance(0.5);
    };
    for (let i = 0; i < 30; i++) expect(scheduler.continueOrYield({ serve: close })).toBe(false);
    const iterations: number[] = [];
    for (let done = order.length; order.length < 33; done = order.length) {
      await turn();
      if (order.length > done) iterations.push(order.length - done);
    }
    expect(iterations).toEqual([10, 10, 10]);
  });
});
