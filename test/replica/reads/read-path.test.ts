import { beforeEach, describe, expect, it } from 'vitest';
import { emptyEffects } from '../../../src/raft/state/core.ts';
import { ReadPath } from '../../../src/replica/reads/read-path.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf, Request } from '../support.ts';

const ELECTION_TIMEOUT_MS = 100;

describe('read batches', () => {
  let reads: ReadPath;
  let stateMachine: { appliedIndex: number };
  /** The ids of the ReadIndex requests passed to the core. */
  let asked: number[];
  let turnsAskedFor = 0;

  function start(random = 0.5): void {
    stateMachine = { appliedIndex: 0 };
    const core = coreOf(2);
    core.leader = 1;
    const loop = loopOf(core, {
      scheduleIterationEnd: () => void turnsAskedFor++,
      onStep: (input) => void (input.kind === 'read' && asked.push(input.id)),
    });
    const timing = { electionTimeoutMs: ELECTION_TIMEOUT_MS, requestTimeoutMs: 1000 };
    reads = new ReadPath(contextOf({ random: () => random, timing, stateMachine }), loop, {
      expireThenRead: (_, input) => loop.step(input),
    });
  }

  beforeEach(() => {
    asked = [];
    start();
  });

  /** Adds one read in an iteration of its own. */
  function add(nowMs = 0): Request {
    const request = new Request();
    reads.read(request);
    reads.closeGroup(nowMs);
    return request;
  }

  /** Ends the iteration and returns the id of the resulting ReadIndex request, or 0 if there is none. */
  function begin(nowMs = 0): number {
    asked = [];
    reads.onIterationEnd(nowMs);
    return asked[0] ?? 0;
  }

  /** Fires the timer and returns the id of the resulting ReadIndex request, or 0 if there is none. */
  function tick(nowMs: number): number {
    asked = [];
    reads.onTimer(nowMs);
    return asked[0] ?? 0;
  }

  /** Marks the entries up to `appliedIndex` as applied. */
  function serve(appliedIndex: number): void {
    stateMachine.appliedIndex = appliedIndex;
    reads.onEntriesApplied();
  }

  const confirm = (id: number, index = 1) => reads.handleReadResults({ ...emptyEffects(), reads: [{ id, index }] });
  const reject = (id: number) => reads.handleReadResults({ ...emptyEffects(), readsRejected: [id] });

  it('confirm all queued reads with one ReadIndex request', () => {
    const requests = [new Request(), new Request()];
    for (const request of requests) reads.read(request);
    reads.closeGroup(0);
    requests.push(add());
    const id = begin();
    expect(id).toBeGreaterThan(0);
    confirm(id, 10);
    serve(9);
    expect(requests.flatMap(({ outcomes }) => outcomes)).toEqual([]);
    serve(10);
    serve(11);
    expect(requests.map(({ outcomes }) => outcomes)).toEqual([['readable'], ['readable'], ['readable']]);
  });

  it('have a retry or timeout deadline while a read is pending', () => {
    const deadlines = [reads.deadlineMs()];
    const note = () => deadlines.push(reads.deadlineMs());
    add(5);
    note();
    const id = begin(5);
    note();
    reject(id);
    note();
    confirm(tick(10), 10);
    add(20);
    note();
    serve(10);
    note();
    tick(1020);
    note();
    const never = Number.POSITIVE_INFINITY;
    expect(deadlines).toEqual([never, 1005, 5 + ELECTION_TIMEOUT_MS, 10, 1005, 1020, never]);
  });

  it('complete each read once, even if the replica stops while they are being served', () => {
    const first = add();
    reads.read({ onReadReady: () => reads.onReplicaStopped('stopping'), onReadFailed() {} });
    reads.handleReadResults({ ...emptyEffects(), reads: [{ id: begin(), index: 0 }] });
    expect(first.outcomes).toHaveLength(1);
  });

  it('send no request if no read is pending', () => {
    reads.closeGroup(0);
    expect(begin()).toBe(0);
  });

  it('defer a read that arrives during a request to the next batch, because that request predates it', () => {
    const early = add();
    const id = begin();
    const late = add();
    expect(begin()).toBe(0);
    confirm(id);
    serve(5);
    expect([early.outcomes, late.outcomes]).toEqual([['readable'], []]);
    while (begin() === 0);
    expect(asked).not.toContain(id);
    confirm(asked[0] ?? 0, 5);
    serve(5);
    expect(late.outcomes).toEqual(['readable']);
  });

  it('schedule another iteration when a batch is confirmed and the next is queued', () => {
    add();
    const id = begin();
    add();
    turnsAskedFor = 0;
    confirm(id);
    expect(turnsAskedFor).toBe(1);
  });

  describe('after a batch of two', () => {
    beforeEach(() => {
      add();
      add();
      confirm(begin());
      serve(1);
    });

    it('wait at most three iterations for a second read', () => {
      add();
      expect([1, 2, 3, 4].map(() => begin() > 0)).toEqual([false, false, false, true]);
    });

    it('stop waiting once the second read arrives', () => {
      add();
      expect(begin()).toBe(0);
      add();
      expect(begin()).toBeGreaterThan(0);
    });

    it('do not wait after a long iteration', () => {
      add(10);
      expect(begin(10.5)).toBe(0);
      expect(begin(11)).toBeGreaterThan(0);
    });

    it('expect only one read after a later batch of one', () => {
      add();
      while (begin() === 0);
      confirm(asked[0] ?? 0);
      add();
      expect(begin()).toBeGreaterThan(0);
    });

    it('also wait for as many reads as arrived during the request', () => {
      add();
      while (begin() === 0);
      add();
      confirm(asked[0] ?? 0);
      serve(1);
      expect(begin()).toBe(0);
      add();
      expect(begin()).toBeGreaterThan(0);
    });
  });

  it('ignore the response to an earlier request after a retry', () => {
    const read = add();
    const id = begin();
    const again = tick(ELECTION_TIMEOUT_MS);
    expect([0, id]).not.toContain(again);
    confirm(id);
    serve(1);
    expect(read.outcomes).toEqual([]);
    confirm(again);
    confirm(again);
    serve(1);
    expect(read.outcomes).toEqual(['readable']);
    expect(tick(10 * ELECTION_TIMEOUT_MS)).toBe(0);
  });

  it('retry after a timeout, or one tick after a rejection or leader change', () => {
    add();
    const id = begin();
    expect(tick(ELECTION_TIMEOUT_MS - 1)).toBe(0);
    const again = tick(ELECTION_TIMEOUT_MS);
    expect(again).toBeGreaterThan(0);
    reject(id);
    expect(tick(ELECTION_TIMEOUT_MS)).toBe(0);
    reject(again);
    expect(tick(ELECTION_TIMEOUT_MS)).toBeGreaterThan(0);
    reads.onLeaderChanged();
    expect(tick(ELECTION_TIMEOUT_MS)).toBeGreaterThan(0);
  });

  it('do not retry if no request is in flight', () => {
    reads.onLeaderChanged();
    expect(tick(ELECTION_TIMEOUT_MS)).toBe(0);
  });

  it('never reuse an id, even after a restart', () => {
    const ids = new Set<number>();
    for (const random of [0, 0.5, 0.999_999_999]) {
      start(random);
      for (let i = 0; i < 3; i++) {
        add();
        ids.add(begin()).add(tick(ELECTION_TIMEOUT_MS));
        reads.onReplicaStopped('stopping');
      }
    }
    expect(ids.size).toBe(18);
    for (const id of ids) expect(Number.isSafeInteger(id)).toBe(true);
  });

  it('time out each read by its own age, at any stage', () => {
    const requests = [add(10), add(20)];
    confirm(begin(20), 99);
    requests.push(add(30), add(40));
    begin(40);
    requests.push(add(50), add(60));
    expect(reads.pendingReadCount).toBe(6);
    const failedAfter = (nowMs: number) => {
      reads.onTimer(1000 + nowMs);
      return requests.filter(({ outcomes }) => outcomes.length > 0).length;
    };
    expect([9, 10, 20, 30, 49, 50, 60].map(failedAfter)).toEqual([0, 1, 2, 3, 4, 5, 6]);
    expect(requests.flatMap(({ outcomes }) => outcomes)).toEqual(Array(6).fill('failed: timeout'));
    expect(reads.pendingReadCount).toBe(0);
    serve(99);
    expect(requests.every(({ outcomes }) => outcomes.length === 1)).toBe(true);
  });

  it('serve the rest of a batch after some of its reads have timed out', () => {
    const [old, young] = [add(10), add(20)];
    begin(20);
    confirm(tick(1010));
    serve(1);
    expect([old.outcomes, young.outcomes]).toEqual([['failed: timeout'], ['readable']]);
  });

  it('ignore the response for an abandoned batch', () => {
    add(10);
    const id = begin(10);
    reads.onTimer(1010);
    const next = add(1020);
    confirm(id);
    serve(1);
    expect(next.outcomes).toEqual([]);
    expect(begin(1020)).toBeGreaterThan(id);
  });

  it('accept a read that is retried from its own failure callback', () => {
    const failures: string[] = [];
    const again = {
      onReadReady: () => {},
      onReadFailed: (failure: string) => {
        failures.push(failure);
        reads.read(again);
      },
    };
    reads.read(again);
    reads.onReplicaStopped('stopping');
    expect(failures).toEqual(['stopping']);
    expect(reads.pendingReadCount).toBe(1);
  });
});
