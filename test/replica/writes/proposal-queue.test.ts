import { beforeEach, describe, expect, it } from 'vitest';
import { readBatchHeader } from '../../../src/kv/operations/batch.ts';
import type { SessionProgress } from '../../../src/kv/sessions.ts';
import type { StateMachine } from '../../../src/kv/state-machine.ts';
import type { Core, Leadership } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../../src/raft/state/entry.ts';
import { entryMemoryBytes } from '../../../src/raft/state/log.ts';
import { ProposalQueue } from '../../../src/replica/writes/proposal-queue.ts';
import { coreOf } from '../cores.ts';
import { batchOf, contextOf, loopOf } from '../support.ts';

const SELF = 2;
const PEER = 3;
const SESSION = 7;

describe('proposals to a leader', () => {
  let core: Core;
  /** The session table as of the last applied entry. */
  let rows: Map<number, SessionProgress>;
  let timeMs: number | null;
  let appended: Buffer[];
  /** The proposers of the batches that were counted for leader placement. */
  let counted: number[];
  let queue: ProposalQueue;
  let stateMachine: Pick<StateMachine, 'session'> & { appliedIndex: number };

  beforeEach(() => {
    core = coreOf(SELF);
    rows = new Map();
    timeMs = 1234;
    appended = [];
    counted = [];
    const loop = loopOf(core, {
      onStep: (input) => input.kind === 'propose' && appended.push(...input.batches),
    });
    stateMachine = { session: (id: number) => rows.get(id), appliedIndex: 0 };
    queue = new ProposalQueue(
      contextOf({ stateMachine }),
      loop,
      { advance: () => timeMs },
      { countBatch: (from) => counted.push(from) },
    );
  });

  function follow(leader: number, term = core.term): void {
    Object.assign(core, { role: 'follower', leader, term, leading: null });
    queue.onLeaderChanged();
  }

  function lead(term = core.term): void {
    Object.assign(core, { role: 'leader', leader: SELF, term, leading: { transfer: null } as Leadership });
    queue.onLeaderChanged();
  }

  function setRoom(inflightBytesMax: number): void {
    Object.assign(core.options, { flow: { ...core.options.flow, inflightBytesMax } });
  }

  /** Proposes batches with these sequence numbers from node `from`. */
  function add(sequences: readonly number[], { from = PEER, sessionId = SESSION } = {}): Buffer[] {
    return sequences.map((sequence) => {
      const bytes = batchOf('k', 'v', { proposer: from, sessionId, sequence });
      queue.add(from, { kind: 'proposal', term: core.term, bytes });
      return bytes;
    });
  }

  /** Appends the queued batches and returns their sequence numbers. */
  function append(): number[] {
    queue.appendToLog();
    return appended.splice(0).map((bytes) => readBatchHeader(bytes, ENTRY_HEADER_BYTES).sequence);
  }

  it('stay queued in order during a leadership transfer', () => {
    lead();
    add([1, 2]);
    core.leading = { transfer: {} } as Leadership;
    expect(append()).toEqual([]);
    add([3]);
    core.leading.transfer = null;
    expect(append()).toEqual([1, 2, 3]);
  });

  it('are appended in order, with the cluster time', () => {
    lead();
    add([1], { from: SELF });
    add([4, 5]);
    queue.appendToLog();
    expect(appended.map((bytes) => readBatchHeader(bytes, ENTRY_HEADER_BYTES))).toMatchObject([
      { proposer: SELF, sequence: 1, timeMs: 1234 },
      { proposer: PEER, sequence: 4, timeMs: 1234 },
      { proposer: PEER, sequence: 5, timeMs: 1234 },
    ]);
    appended = [];
    expect(append()).toEqual([]);
  });

  it('wait until the leader knows the cluster time', () => {
    lead();
    add([1]);
    timeMs = null;
    expect(append()).toEqual([]);
    timeMs = 5;
    expect(append()).toEqual([1]);
  });

  it('are appended only up to the available capacity', () => {
    lead();
    const [, second = Buffer.alloc(0)] = add([1, 2, 3]);
    setRoom(0);
    expect(append()).toEqual([]);
    setRoom(1);
    expect(append()).toEqual([1]);
    setRoom(entryMemoryBytes(second));
    expect(append()).toEqual([2]);
    setRoom(entryMemoryBytes(second) + 1);
    expect(append()).toEqual([3]);
    expect(append()).toEqual([]);
  });

  it('are queued only once, however often their proposer reconnects', () => {
    lead();
    add([1], { from: SELF });
    for (let links = 0; links < 3; links++) {
      queue.onPeerConnected(PEER);
      add([1, 2]);
    }
    expect(append()).toEqual([1, 1, 2]);
  });

  describe('that may already be in its log', () => {
    it.each(['its term', 'a new link to their proposer'])(
      'wait until it has applied the entries that existed when %s began',
      (what) => {
        lead();
        core.log.lastIndex = 5;
        if (what === 'its term') lead(core.term + 1);
        else queue.onPeerConnected(PEER);
        add([1, 2, 3]);
        core.log.lastIndex = 6;
        stateMachine.appliedIndex = 4;
        expect(append()).toEqual([]);
        stateMachine.appliedIndex = 5;
        rows.set(PEER, { sessionId: SESSION, incarnation: 1, lastSequence: 2 });
        expect(append()).toEqual([3]);
        expect(append()).toEqual([]);
      },
    );

    it('do not delay others if a peer that proposes nothing keeps reconnecting', () => {
      lead();
      core.log.lastIndex = 5;
      queue.onPeerConnected(PEER);
      add([1], { from: SELF });
      expect(append()).toEqual([1]);
    });

    it('do not wait for entries that were truncated before its term', () => {
      core.log.lastIndex = 5;
      queue.onPeerConnected(PEER);
      core.log.lastIndex = 2;
      stateMachine.appliedIndex = 2;
      lead();
      add([1]);
      expect(append()).toEqual([1]);
    });

    it('are dropped with their session, but only once the leader knows of the next session', () => {
      lead();
      add([4], { sessionId: SESSION - 1 });
      add([1], { sessionId: SESSION + 1 });
      rows.set(PEER, { sessionId: SESSION, incarnation: 1, lastSequence: 2 });
      expect(append()).toEqual([1]);
    });
  });

  it('are dropped when it steps down', () => {
    lead();
    add([1]);
    follow(1, 5);
    lead(6);
    expect(append()).toEqual([]);
  });

  it('are rejected if they are for another term or the node is not the leader', () => {
    const bytes = batchOf('k', 'v', { proposer: PEER });
    follow(1);
    queue.add(PEER, { kind: 'proposal', term: core.term, bytes });
    lead();
    queue.add(PEER, { kind: 'proposal', term: core.term - 1, bytes });
    expect(append()).toEqual([]);
    queue.add(PEER, { kind: 'proposal', term: core.term, bytes });
    expect(counted).toEqual([PEER]);
    expect(append()).toHaveLength(1);
  });
});
