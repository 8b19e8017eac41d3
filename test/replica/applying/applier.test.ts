import { beforeEach, describe, expect, it } from 'vitest';
import {
  createCheckpointBatch,
  createClockBatch,
  createRegistrationBatch,
  stampBatchTime,
} from '../../../src/kv/operations/batch.ts';
import { Op } from '../../../src/kv/operations/operations.ts';
import type { StateMachine } from '../../../src/kv/state-machine.ts';
import type { Core } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import { RaftLog } from '../../../src/raft/state/log.ts';
import { APPLY_SLICE_MULTIPLIER, Applier } from '../../../src/replica/applying/applier.ts';
import type { ReplicaMetrics } from '../../../src/replica/metrics.ts';
import { Proposer } from '../../../src/replica/writes/proposer.ts';
import { WritePath } from '../../../src/replica/writes/write-path.ts';
import { commandOf } from '../../support/write-command.ts';
import {
  batchOf,
  beginSession,
  contextOf,
  FakeWal,
  INCARNATION,
  LIMITS,
  loopOf,
  machineAtBaseLevel,
  newMetrics,
  Request,
  TIMING,
} from '../support.ts';

const SELF = 1;
const SESSION = 4;

const SLICE_MS = APPLY_SLICE_MULTIPLIER * LIMITS.longWorkMs;

describe('the applier', () => {
  let log: RaftLog;
  let wal: FakeWal;
  let stateMachine: StateMachine;
  let writes: WritePath;
  let proposer: Proposer;
  /** This node's encoded batches, as received by the leader. */
  let proposed: Buffer[];
  let fatal: unknown[];
  let checkpoints: number[];
  /** The fake time, which advances each time the applier reads the clock. */
  let nowMs: number;
  let metrics: ReplicaMetrics;
  /** How many event loop iterations the applier or the write path has requested. */
  let turns: number;
  let applier: Applier;
  /** How much time passes each time the applier checks whether its time slice has expired. */
  let lookMs: number;

  beforeEach(() => setUp(1024 * 1024));

  function setUp(cacheBytesMax: number): void {
    log = new RaftLog({ snapshotIndex: 0, snapshotTerm: 0, cacheBytesMax });
    wal = new FakeWal();
    stateMachine = machineAtBaseLevel();
    beginSession(stateMachine, SELF, SESSION);
    beginSession(stateMachine, 9, 1);
    fatal = [];
    checkpoints = [];
    nowMs = 0;
    metrics = newMetrics({ monotonicMs: () => nowMs++ });
    lookMs = 0;
    let sliceMs = 0;
    const clock = { monotonicMs: () => (sliceMs += lookMs) };
    turns = 0;
    const loop = loopOf({ log, leader: SELF, eligibility: { lifecycle: 'normal' } } as Core, {
      scheduleIterationEnd: () => void turns++,
      run(action: () => void) {
        try {
          action();
          applier.applyCommitted();
        } catch (error) {
          fatal.push(error);
        }
      },
      fail: (error: unknown) => fatal.push(error),
    });
    const context = contextOf({ clock, wal, stateMachine, metrics });
    proposed = [];
    writes = new WritePath(context, loop);
    proposer = new Proposer(context, loop, writes.batches, { add: (_, { bytes }) => proposed.push(bytes) });
    proposer.onSnapshotInstalled();
    applier = new Applier(context, loop, proposer, {
      onCheckpointApplied: (index) => checkpoints.push(index),
    });
  }

  /** Applies committed entries and returns how many were applied. */
  function apply(): number {
    const before = stateMachine.appliedIndex;
    applier.applyCommitted();
    return stateMachine.appliedIndex - before;
  }

  function applyInNextTurn(): number {
    applier.onIterationEnd();
    return apply();
  }

  /** Appends a batch to the log, and to the fake WAL for entries that the cache does not hold. */
  function append(batch: Buffer, kind: 'data' | 'noop' = 'data'): void {
    const entry = sealEntry(batch, kind, 1, log.lastIndex + 1);
    log.append(entry);
    wal.append({ reset: null, hardState: null, firstIndex: entry.index, entries: [entry.bytes], done: () => {} });
    log.markPersistedTo(entry.index);
  }

  function appendSets(count: number, valueBytes = 10): void {
    for (let i = 0; i < count; i++) {
      const sequence = log.lastIndex + 1;
      append(batchOf(`k${sequence}`, 'v'.repeat(valueBytes), { proposer: 9, sequence }));
    }
  }

  function commit(index = log.lastIndex): void {
    log.commitIndex = index;
  }

  function propose(key: string, nowMs = 0): Request {
    const request = new Request();
    writes.propose(commandOf(Op.set, key), request);
    onIterationEnd(nowMs);
    return request;
  }

  function onIterationEnd(nowMs = 0): void {
    writes.closeBatchIfReady(nowMs);
    proposer.sendToLeader(nowMs);
  }

  /** Returns a copy of one of this node's batches, numbered from 1 in proposal order. */
  const bytesOf = (number: number) => Buffer.from(proposed[number - 1] ?? []);

  it('applies each committed entry once, and no uncommitted entries', () => {
    appendSets(3);
    expect(apply()).toBe(0);
    commit(2);
    expect(apply()).toBe(2);
    expect(stateMachine.appliedIndex).toBe(2);
    expect([stateMachine.items, stateMachine.totalItems]).toEqual([2, 2]);
    expect(apply()).toBe(0);
    commit(3);
    applier.applyCommitted();
    expect([stateMachine.items, stateMachine.totalItems]).toEqual([3, 3]);
  });

  it('skips entries that contain no batch', () => {
    append(Buffer.alloc(ENTRY_HEADER_BYTES), 'noop');
    commit();
    expect(apply()).toBe(1);
    expect(stateMachine.appliedIndex).toBe(1);
  });

  it('delivers results only for batches that this node proposed', () => {
    const own = propose('a');
    append(batchOf('b', 'v', { proposer: 9 }));
    append(bytesOf(1));
    commit();
    applier.applyCommitted();
    expect(own.outcomes).toEqual(['stored']);
    expect(stateMachine.items).toBe(2);
  });

  it('records the apply time of every entry and the total latency of local writes', () => {
    nowMs = 10;
    propose('a', 4);
    append(batchOf('other', 'v', { proposer: 9 }));
    append(bytesOf(1));
    commit();
    applier.applyCommitted();
    // Applying started at time 10; the first entry finished at 11 and the second at 12.
    expect([metrics.applies.count, metrics.applies.sum]).toEqual([2, 0.002]);
    expect([metrics.commits.count, metrics.commits.sum]).toEqual([1, 0.007]);
    expect([metrics.writes.count, metrics.writes.sum]).toEqual([1, 0.008]);
    expect([metrics.batchWrites.sum, metrics.batchBytes.sum]).toEqual([1, log.cachedEntryAt(2)?.bytes.length]);
  });

  it('applies a duplicated batch only once', () => {
    const own = propose('a');
    const bytes = bytesOf(1);
    const later = propose('b');
    append(Buffer.from(bytes));
    append(Buffer.from(bytes));
    append(bytesOf(2));
    commit();
    applier.applyCommitted();
    expect([own.outcomes, later.outcomes]).toEqual([['stored'], ['stored']]);
    expect(stateMachine.totalItems).toBe(2);
    expect(fatal).toEqual([]);
  });

  it('applies a timed-out batch without calling its completions', () => {
    const own = propose('a', 5);
    append(bytesOf(1));
    writes.onTimer(5 + TIMING.requestTimeoutMs);
    commit();
    applier.applyCommitted();
    expect(own.outcomes).toEqual(['failed: timeout']);
    expect(stateMachine.items).toBe(1);
  });

  it('ignores a batch from an earlier session of this node', () => {
    const own = propose('a');
    append(batchOf('old', 'v', { proposer: SELF, sessionId: SESSION - 1 }));
    commit();
    applier.applyCommitted();
    expect([own.outcomes, writes.batches.length]).toEqual([[], 1]);
    expect(stateMachine.get('old')).toBeUndefined();
  });

  it('makes the proposer adopt only registrations of this node that start a session', () => {
    append(createRegistrationBatch(ENTRY_HEADER_BYTES, SELF, INCARNATION));
    append(createRegistrationBatch(ENTRY_HEADER_BYTES, 9, INCARNATION + 1));
    commit();
    applier.applyCommitted();
    expect(writes.batches.sessionId).toBe(SESSION);
    append(createRegistrationBatch(ENTRY_HEADER_BYTES, SELF, INCARNATION + 1));
    commit();
    applier.applyCommitted();
    expect(writes.batches.sessionId).toBeNull();
    expect(stateMachine.session(SELF)).toEqual({ sessionId: 3, incarnation: INCARNATION + 1, lastSequence: 0 });
  });

  it('reports a checkpoint before applying any later entry', () => {
    append(createClockBatch(ENTRY_HEADER_BYTES));
    append(createCheckpointBatch(ENTRY_HEADER_BYTES));
    commit();
    applier.applyCommitted();
    expect(checkpoints).toEqual([2]);
  });

  it('continues after a batch that another process wrote in its session', () => {
    append(batchOf('forged', 'v', { proposer: SELF, sessionId: SESSION, sequence: 1 }));
    commit();
    applier.applyCommitted();
    const requests = [propose('a'), propose('b')];
    for (const number of [1, 2]) append(bytesOf(number));
    commit();
    applier.applyCommitted();
    expect(requests.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['stored']]);
  });

  it('completes each command once if another process replaced its batch with a shorter one', () => {
    const requests = [new Request(), new Request()];
    for (const request of requests) writes.propose(commandOf(Op.set, 'a'), request);
    onIterationEnd();
    append(batchOf('forged', 'v', { proposer: SELF, sessionId: SESSION, sequence: 1 }));
    commit();
    applier.applyCommitted();
    expect(requests.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['failed: overtaken']]);
  });

  it('fails fatally if a batch of its own session has no effect', () => {
    propose('a');
    // The state machine has started another session that the proposer does not know about.
    beginSession(stateMachine, SELF, SESSION + 1, INCARNATION + 1);
    append(bytesOf(1));
    commit();
    expect(() => applier.applyCommitted()).toThrow(expect.objectContaining({ code: 'INVARIANT_BROKEN' }));
  });

  it('advances cluster time on a clock entry', () => {
    const batch = createClockBatch(ENTRY_HEADER_BYTES);
    stampBatchTime(batch, ENTRY_HEADER_BYTES, 777);
    append(batch);
    commit();
    applier.applyCommitted();
    expect(stateMachine.timeMs).toBe(777);
  });

  it('yields when its time slice expires, even if more entries commit in the same iteration', () => {
    appendSets(5);
    commit(4);
    lookMs = SLICE_MS / 2;
    expect([apply(), turns]).toEqual([2, 1]);
    commit(5);
    expect(apply()).toBe(0);
    expect([applyInNextTurn(), applyInNextTurn(), applyInNextTurn(), turns]).toEqual([2, 1, 0, 2]);
    expect(stateMachine.appliedIndex).toBe(5);
    appendSets(1);
    commit();
    expect(apply()).toBe(1);
  });

  describe('with a batch that takes longer than a time slice', () => {
    /** Enough commands for slightly more than three time slice checks. */
    const COMMANDS = 3 * Math.ceil(LIMITS.applyStepBytes / 40) + 5;
    let requests: Request[];

    beforeEach(() => {
      requests = Array.from({ length: COMMANDS }, () => new Request());
      for (const [i, request] of requests.entries()) writes.propose(commandOf(Op.set, `key ${i}`, `${i}`), request);
      onIterationEnd();
      append(bytesOf(1));
      appendSets(1);
      commit();
      lookMs = SLICE_MS;
      applier.applyCommitted();
    });

    const completed = () => requests.filter(({ outcomes }) => outcomes.length > 0).length;
    const outcomes = () => requests.map((request) => request.outcomes.join());

    it('applies it in order over several iterations and ends at an entry boundary', () => {
      expect([stateMachine.appliedIndex, stateMachine.isAtEntryBoundary]).toEqual([0, false]);
      let before = completed();
      expect(before).toBeGreaterThan(0);
      expect(stateMachine.get(`key ${before - 1}`)?.value).toBe(`${before - 1}`);
      expect(stateMachine.get(`key ${before}`)).toBeUndefined();
      applier.applyCommitted();
      expect(completed()).toBe(before);
      while (!stateMachine.isAtEntryBoundary) {
        applyInNextTurn();
        expect(completed()).toBeGreaterThan(before);
        before = completed();
      }
      expect(stateMachine.appliedIndex).toBe(1);
      expect(outcomes()).toEqual(requests.map(() => 'stored'));
      applyInNextTurn();
      expect(stateMachine.appliedIndex).toBe(2);
    });

    it('fails the remaining commands as overtaken when a snapshot is installed', () => {
      const done = completed();
      const other = machineAtBaseLevel();
      beginSession(other, SELF, SESSION);
      other.apply(batchOf('k', 'v', { proposer: SELF, sessionId: SESSION }), ENTRY_HEADER_BYTES, 1, null);
      other.appliedIndex = 1;
      applier.install(other);
      proposer.onSnapshotInstalled();
      expect(stateMachine.appliedIndex).toBe(1);
      expect(metrics.writesOvertaken).toBe(requests.length - done);
      expect(outcomes()).toEqual(requests.map((_, i) => (i < done ? 'stored' : 'failed: overtaken')));
      applyInNextTurn();
      expect([stateMachine.appliedIndex, fatal]).toEqual([2, []]);
    });

    it('fails the remaining commands when the node stops', () => {
      const done = completed();
      writes.onReplicaStopped('stopping');
      expect(outcomes()).toEqual(requests.map((_, i) => (i < done ? 'stored' : 'failed: stopping')));
    });
  });

  it('reads evicted entries from disk, one read at a time', async () => {
    setUp(4000);
    appendSets(100);
    commit();
    const cached = log.lastIndex - log.firstCachedIndex + 1;
    expect(cached).toBeLessThan(100);
    expect(apply()).toBe(0);
    expect(apply()).toBe(0);
    expect(wal.readsWaiting).toBe(1);
    lookMs = SLICE_MS / 10;
    await wal.answerReads();
    expect(stateMachine.appliedIndex).toBe(10);
    expect(Array.from({ length: 9 }, applyInNextTurn)).toEqual(Array(9).fill(10));
    expect(stateMachine.items).toBe(100);
    expect(fatal).toEqual([]);
  });

  it('reads no uncommitted entries from disk, because a new leader may still replace them', async () => {
    setUp(1000);
    appendSets(50);
    commit(5);
    applier.applyCommitted();
    await wal.answerReads();
    expect(stateMachine.appliedIndex).toBe(5);
    commit(6);
    expect([apply(), wal.readsWaiting]).toEqual([0, 1]);
  });

  it('continues from memory with entries that arrive during a disk read', async () => {
    setUp(4000);
    appendSets(50);
    commit();
    applier.applyCommitted();
    appendSets(50);
    commit();
    expect(apply()).toBe(0);
    for (let reads = 0; stateMachine.appliedIndex < 100 && reads < 10; reads++) {
      await wal.answerReads();
      applier.applyCommitted();
    }
    expect(stateMachine.items).toBe(100);
  });

  it('fails fatally if a disk read fails or returns the wrong entry', async () => {
    setUp(1000);
    appendSets(20);
    commit();
    wal.entries.set(1, wal.entries.get(2) ?? Buffer.alloc(0));
    applier.applyCommitted();
    await wal.answerReads();
    expect(fatal).toMatchObject([{ code: 'INVARIANT_BROKEN' }]);
    expect(stateMachine.items).toBe(0);

    setUp(1000);
    appendSets(20);
    commit();
    wal.read = () => Promise.reject(new Error('unreadable'));
    applier.applyCommitted();
    await wal.answerReads();
    expect(fatal).toMatchObject([{ message: 'unreadable' }]);
  });
});
