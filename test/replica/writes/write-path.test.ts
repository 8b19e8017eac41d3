import { beforeEach, describe, expect, it } from 'vitest';
import { FIRST_LEVEL } from '../../../src/base/versions.ts';
import { readBatchHeader } from '../../../src/kv/operations/batch.ts';
import { validateBatch } from '../../../src/kv/operations/batch-validation.ts';
import { AUTHOR_LEVEL, Op } from '../../../src/kv/operations/operations.ts';
import type { Core } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import { DELAY_WHILE_CLIENTS_CONNECT_MS_MAX } from '../../../src/replica/batch-delay.ts';
import type { ReplicaLimits } from '../../../src/replica/limits.ts';
import { WritePath } from '../../../src/replica/writes/write-path.ts';
import { sampleOf } from '../../support/sweep.ts';
import { commandOf } from '../../support/write-command.ts';
import { Cluster, ELECTION_MS, FRAME_KIND } from '../cluster.ts';
import { coreOf } from '../cores.ts';
import { contextOf, LIMITS, loopOf, Request, TIMING } from '../support.ts';

const SELF = 3;

describe('the writes of a node', () => {
  let core: Core;
  let writes: WritePath;
  let turnsScheduled = 0;

  function start(limits: Partial<ReplicaLimits> = {}): void {
    core = coreOf(SELF);
    writes = new WritePath(
      contextOf({ nodeId: SELF, limits }),
      loopOf(core, { scheduleIterationEnd: () => turnsScheduled++ }),
    );
    writes.batches.handleRegisteredSession({ sessionId: 8, incarnation: 1, lastSequence: 0 }, true, 0);
  }

  beforeEach(() => start());

  /** Adds a `set` of `valueBytes` bytes. */
  function add(valueBytes = 1): Request {
    const request = new Request();
    writes.propose(commandOf(Op.set, 'k', 'k'.repeat(valueBytes)), request);
    return request;
  }

  function addBatch(nowMs = 0): Request {
    const request = add();
    writes.closeBatchIfReady(nowMs);
    return request;
  }

  /** Completes the oldest batch, whose command is `stored`. */
  function completeOldest(): void {
    writes.batches.at(0)?.result(0, 'stored', null, '', null);
    writes.batches.endApplying();
  }

  /** Times out the writes accepted up to `acceptedAtMs`. */
  const timeOut = (acceptedAtMs: number) => writes.onTimer(acceptedAtMs + TIMING.requestTimeoutMs);

  it('form one batch per iteration, carrying the limits of the node', () => {
    add();
    add();
    writes.closeBatchIfReady(5);
    addBatch(6);
    const bytes: Buffer[] = [];
    for (const position of [0, 1]) writes.batches.at(position)?.send(8, 1, (sent) => bytes.push(sent) > 0);
    const { itemBytesMax, storeBytesMax } = LIMITS;
    const common = { timeMs: 0, proposer: SELF, sessionId: 8, sequence: 1, itemBytesMax, storeBytesMax };
    expect(bytes.map((each) => readBatchHeader(each, ENTRY_HEADER_BYTES))).toEqual([
      { ...common, level: FIRST_LEVEL, count: 2 },
      { ...common, level: FIRST_LEVEL, count: 1 },
    ]);
    expect([writes.batches.length, writes.deadlineMs()]).toEqual([2, 5 + TIMING.requestTimeoutMs]);
  });

  it('have their authors when they are sent or resent', () => {
    for (const nowMs of [5, 6]) {
      writes.propose(commandOf(Op.set, 'k', 'v'), Object.assign(new Request(), { author: 'shop' }));
      writes.closeBatchIfReady(nowMs);
    }
    const send = () => {
      const sent: Buffer[] = [];
      writes.batches.markAllUnsent();
      writes.batches.sendUnsentBatches((bytes) => sent.push(bytes) > 0);
      return sent.map((bytes) => ({ ...validateBatch(bytes, ENTRY_HEADER_BYTES), isNamed: bytes.includes('shop') }));
    };
    const batches = [1, 2].map((sequence) => ({ sequence, count: 1, level: AUTHOR_LEVEL, isNamed: true }));
    expect(send()).toMatchObject(batches);
    expect(send()).toMatchObject(batches);
  });

  it('share a batch while clients keep connecting, timed from the first write', () => {
    for (const nowMs of [5, 5.1, 5.2]) {
      writes.onClientConnected();
      add();
      turnsScheduled = 0;
      writes.closeBatchIfReady(nowMs);
      expect([writes.batches.length, turnsScheduled]).toEqual([0, 1]);
    }
    writes.closeBatchIfReady(5.3);
    expect([writes.batches.length, writes.batches.pendingCommands]).toEqual([1, 3]);
    expect(writes.deadlineMs()).toBe(5 + TIMING.requestTimeoutMs);
  });

  it('wait only briefly, however many clients connect', () => {
    const lengths = [0, 0.5, 1, 1.25, 2, 2.25].map((share) => {
      writes.onClientConnected();
      addBatch(share * DELAY_WHILE_CLIENTS_CONNECT_MS_MAX);
      return writes.batches.length;
    });
    expect(lengths).toEqual([0, 0, 1, 1, 1, 2]);
  });

  it('do not wait if their client connected in an earlier iteration', () => {
    turnsScheduled = 0;
    writes.onClientConnected();
    expect(turnsScheduled).toBe(1);
    writes.closeBatchIfReady(0);
    addBatch(0);
    expect(writes.batches.length).toBe(1);
  });

  it('fail when the replica stops, even in an iteration in which a client connected', () => {
    writes.onClientConnected();
    const request = add();
    writes.onReplicaStopped('stopping');
    expect(request.outcomes).toEqual(['failed: stopping']);
  });

  describe('after a batch of three', () => {
    function addOf(...owners: readonly string[]): void {
      for (const owner of owners) writes.propose(commandOf(Op.set, 'k', 'v'), Object.assign(new Request(), { owner }));
    }
    const batchesAfterTurn = (nowMs = 0) => {
      writes.closeBatchIfReady(nowMs);
      return writes.batches.length;
    };

    beforeEach(() => {
      addOf('a', 'b', 'c');
      writes.closeBatchIfReady(0);
    });

    it('wait until three are pending again', () => {
      writes.batches.endApplying();
      const batches = ['a', 'b', 'c'].map((owner) => {
        addOf(owner);
        return batchesAfterTurn();
      });
      expect(batches).toEqual([0, 0, 1]);
    });

    it('do not wait for writes that are still in flight', () => {
      addOf('d');
      expect(batchesAfterTurn()).toBe(2);
    });

    it('do not wait if the last client continues alone', () => {
      writes.batches.endApplying();
      addOf('c', 'c');
      expect(batchesAfterTurn()).toBe(1);
    });

    it('wait if another client has written in between', () => {
      writes.batches.endApplying();
      addOf('a', 'a');
      expect([batchesAfterTurn(10), batchesAfterTurn(11)]).toEqual([0, 1]);
      expect(writes.deadlineMs()).toBe(10 + TIMING.requestTimeoutMs);
    });
  });

  it('form no batch in an iteration without writes', () => {
    writes.closeBatchIfReady(0);
    expect([writes.batches.length, writes.deadlineMs()]).toEqual([0, Number.POSITIVE_INFINITY]);
  });

  it('start a new batch when one is full, except within a request', () => {
    start({ batchBytesMax: 1000 });
    const request = new Request();
    for (let i = 0; i < 5; i++) writes.propose(commandOf(Op.set, `k${i}`, 'v'.repeat(500)), request);
    expect(writes.batches.length).toBe(0);
    add(500);
    add(500);
    expect(writes.batches.length).toBe(1);
    add();
    expect(writes.batches.length).toBe(2);
  });

  it('are rejected at the end of the iteration while the disks are full', () => {
    core.clusterFull = true;
    const request = add();
    expect(request.outcomes).toEqual([]);
    writes.closeBatchIfReady(0);
    expect([request.outcomes, writes.batches.length, writes.pendingCommands]).toEqual([['failed: diskFull'], 0, 0]);
  });

  it('each receive their own result, once', () => {
    const requests = [add(), add()];
    writes.closeBatchIfReady(0);
    const later = addBatch();
    writes.batches.at(0)?.result(0, 'stored', null, '', null);
    writes.batches.at(0)?.result(1, 'number', null, '42', null);
    writes.batches.endApplying();
    expect(requests.map(({ outcomes }) => outcomes)).toEqual([['stored'], ['42']]);
    expect(later.outcomes).toEqual([]);
    completeOldest();
    expect([later.outcomes, writes.batches.length]).toEqual([['stored'], 0]);
  });

  it('are not retained if they arrive after the node has stopped', () => {
    start({ pendingWriteBytesMax: 1000 });
    addBatch();
    writes.onReplicaStopped('stopping');
    for (let i = 0; i < 10; i++) {
      const late = add(500);
      expect(writes.hasCapacity).toBe(true);
      writes.onReplicaStopped('outOfService');
      expect([late.outcomes, writes.batches.length, writes.pendingCommands]).toEqual([['failed: outOfService'], 0, 0]);
    }
  });

  it('fail once on timeout, stay queued, and get no result when they are applied', () => {
    const [early, late] = [addBatch(100), addBatch(200)];
    timeOut(99);
    expect(early.outcomes).toEqual([]);
    timeOut(100);
    timeOut(150);
    expect([early.outcomes, late.outcomes, writes.batches.length]).toEqual([['failed: timeout'], [], 2]);
    completeOldest();
    timeOut(200);
    completeOldest();
    expect([early.outcomes, late.outcomes]).toEqual([['failed: timeout'], ['failed: timeout']]);
  });

  it('are accepted until the unapplied backlog reaches its limit, and again once it shrinks', () => {
    start({ pendingWriteBytesMax: 4000 });
    add(1000);
    writes.closeBatchIfReady(0);
    add(2000);
    expect(writes.hasCapacity).toBe(true);
    add(1000);
    expect(writes.hasCapacity).toBe(false);
    writes.closeBatchIfReady(0);
    expect(writes.hasCapacity).toBe(false);
    completeOldest();
    expect(writes.hasCapacity).toBe(true);
  });

  it('count against that limit even after a timeout, because their memory is still in use', () => {
    start({ pendingWriteBytesMax: 1000 });
    add(1000);
    writes.closeBatchIfReady(0);
    timeOut(0);
    expect(writes.hasCapacity).toBe(false);
  });

  it('are pending until they complete', () => {
    addBatch(1);
    addBatch(2);
    add();
    expect(writes.pendingCommands).toBe(3);
    timeOut(1);
    expect(writes.pendingCommands).toBe(2);
    completeOldest();
    expect(writes.pendingCommands).toBe(2);
    completeOldest();
    expect(writes.pendingCommands).toBe(1);
  });

  it('are accepted while others are receiving their results', () => {
    const again: Request[] = [];
    writes.propose(commandOf(Op.delete, 'k'), { onWriteResult: () => again.push(addBatch()), onWriteFailed() {} });
    writes.closeBatchIfReady(0);
    completeOldest();
    expect([again.map(({ outcomes }) => outcomes), writes.batches.length]).toEqual([[[]], 1]);
  });

  it('from a long outage are removed without stalling the node', { tags: 'long' }, () => {
    // Enough batches that the test would time out if the cost per batch grew with their number.
    const batches = sampleOf(300_000);
    for (let i = 0; i < batches; i++) addBatch(i);
    for (let tick = 0; tick < 1000; tick++) timeOut(batches);
    for (let i = 0; i < batches; i++) completeOldest();
    expect(writes.batches.length).toBe(0);
  });
});

it('the first write of a cluster waits for clock samples from a majority', async () => {
  const cluster = Cluster.empty();
  cluster.network.admits = (_from, _to, bytes) => bytes[0] !== FRAME_KIND.heartbeatReply;
  for (const id of cluster.ids) await cluster.startEmpty(id);
  for (let waitedMs = 0; waitedMs < ELECTION_MS && cluster.leader() === 0; waitedMs += 10) await cluster.run(10);
  const write = cluster.set(cluster.leader(), 'a', 'x');
  await cluster.run(100);
  expect(write.outcomes).toEqual([]);
  cluster.network.admits = () => true;
  await cluster.run(1000);
  expect(write.outcomes).toEqual(['stored']);
});

it('the commands of one request share an entry, so that no other command is applied between them', async () => {
  const cluster = await Cluster.start();
  const replica = cluster.replica(1);
  const { lastLogIndex } = replica.status();
  const value = 'v'.repeat(LIMITS.batchBytesMax / 2);
  const requests = [new Request(), new Request()];
  for (const request of requests)
    for (let i = 0; i < 5; i++) replica.propose(commandOf(Op.set, `k${i}`, value), request);
  await cluster.waitUntilIdle();
  expect(requests.map(({ outcomes }) => outcomes)).toEqual([Array(5).fill('stored'), Array(5).fill('stored')]);
  expect(replica.status().lastLogIndex).toBe(lastLogIndex + 2);
});
