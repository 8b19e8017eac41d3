import { describe, expect, it } from 'vitest';
import { checkCore, checkStep, summarize } from '../../src/raft/invariants.ts';
import { Raft } from '../../src/raft/raft.ts';
import { createVoterConfiguration, encodeConfiguration, members } from '../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, NO_DIGEST, sealEntry } from '../../src/raft/state/entry.ts';
import { RaftLog } from '../../src/raft/state/log.ts';
import type { Effects, Entry, Input, Message, NodeId } from '../../src/raft/state/types.ts';
import { createProposal } from '../../src/scenario/cluster-node.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import {
  configurationOfSize,
  coreOf,
  crash,
  ELECTION_TIMEOUT_TICKS,
  elect,
  HEARTBEAT_INTERVAL_TICKS,
  restart,
  smallCluster,
  stabilize,
  tick,
} from './small-cluster.ts';

/** A cluster led by node 1, in which nodes 1 and 2 have `lastIndex` entries, and node 3 is down with only the first. */
function withOneBehind(lastIndex: number): CoreCluster {
  const cluster = smallCluster(configurationOfSize(3));
  elect(cluster, 1);
  crash(cluster, 3);
  write(cluster, lastIndex - 1);
  return cluster;
}

function write(cluster: CoreCluster, count: number, leader: NodeId = 1): void {
  for (let i = 0; i < count; i++) cluster.propose(leader, 'x');
  stabilize(cluster);
}

/** Delivers messages and completes disk writes, but does not advance snapshot transfers. */
function stabilizeWithoutTransfers(cluster: CoreCluster): void {
  const { advanceTransfer } = cluster;
  cluster.advanceTransfer = () => false;
  stabilize(cluster);
  cluster.advanceTransfer = advanceTransfer;
}

function progressOf(cluster: CoreCluster, leader: NodeId, peer: NodeId) {
  const progress = coreOf(cluster, leader).leading?.progress.get(peer);
  if (progress === undefined) throw new Error(`node ${leader} has no progress for node ${peer}`);
  return progress;
}

function step(cluster: CoreCluster, id: NodeId, input: Input): Effects {
  const effects = cluster.step(id, input);
  if (effects === null) throw new Error(`node ${id} is down`);
  return effects;
}

const entryOf = (term: number, index: number): Entry =>
  sealEntry(createProposal(`${index}of${term}`), 'data', term, index);

function appendOf(prevIndex: number, prevTerm: number, entries: readonly Entry[], term = 1, commitIndex = 0): Message {
  return { kind: 'append', from: 1, to: 3, term, prevIndex, prevTerm, commitIndex, entries };
}

/**
 * A standalone node 3 of 3, with persisted entries of the given terms. It follows node 1 in `term`, and has committed
 * up to `commitIndex`.
 */
function followerWith(terms: readonly number[], term: number, commitIndex = 0): Raft {
  const log = new RaftLog({ snapshotIndex: 0, snapshotTerm: 0, cacheBytesMax: 1_000_000 });
  for (const [i, entryTerm] of terms.entries()) log.append(entryOf(entryTerm, i + 1));
  log.markPersistedTo(log.lastIndex);
  const hardState = { term, vote: 0, commitIndex: 0 };
  const raft = new Raft({
    id: 3,
    log,
    configurations: [{ index: 0, configuration: configurationOfSize(3) }],
    snapshot: null,
    hardState,
    lifecycle: 'normal',
    directoryId: 0,
    electionTimeoutTicks: ELECTION_TIMEOUT_TICKS,
    heartbeatIntervalTicks: HEARTBEAT_INTERVAL_TICKS,
    appendBytesMax: 1000,
    flow: { inflightMessagesMax: 8, inflightBytesMax: 10_000 },
    random: () => 0,
  });
  deliverMessage(raft, appendOf(commitIndex, terms[commitIndex - 1] ?? 0, [], term, commitIndex));
  return raft;
}

/** Steps a standalone core and checks its invariants. */
function stepAlone(raft: Raft, input: Input): Effects {
  const before = summarize(raft.core);
  const effects = raft.step(input);
  checkCore(raft.core);
  checkStep(before, raft.core);
  return effects;
}

const deliverMessage = (raft: Raft, message: Message): Effects => stepAlone(raft, { kind: 'receive', message });

/** Reports a received snapshot whose configuration has the same three voters. */
const receive = (raft: Raft, index: number, term: number): Effects =>
  stepAlone(raft, {
    kind: 'snapshotReceived',
    index,
    term,
    configuration: configurationOfSize(3),
    logDigest: NO_DIGEST,
  });

const acknowledgements = ({ sendAfterPersist }: Effects) =>
  sendAfterPersist.flatMap((message) => (message.kind === 'appendReply' && message.success ? [message.index] : []));

describe('compaction', () => {
  it('stops at the latest snapshot', () => {
    const cluster = withOneBehind(6);
    cluster.compact(1, 6);
    expect(coreOf(cluster, 1).log.snapshotIndex).toBe(0);
    cluster.snapshot(1);
    write(cluster, 3);
    cluster.compact(1, 9);
    expect(coreOf(cluster, 1)).toMatchObject({
      log: { snapshotIndex: 6, lastIndex: 9 },
      snapshot: { index: 6, term: 1 },
    });
  });

  it('stops at the persisted index, and continues once more is persisted', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    cluster.propose(1, 'x');
    stabilize(
      cluster,
      () => false,
      (id) => id !== 1,
    );
    cluster.snapshot(1, 2);
    expect(coreOf(cluster, 1).log).toMatchObject({ appliedIndex: 2, persistedIndex: 1, snapshotIndex: 1 });
    cluster.flushDisk(1);
    cluster.compact(1, 2);
    expect(coreOf(cluster, 1).log.snapshotIndex).toBe(2);
  });

  it('retains the entries after a snapshot in transfer, so one transfer suffices under constant writes (consul 9609)', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    expect(cluster.advanceTransfer(3)).toBe(true);
    for (let round = 0; round < 5; round++) {
      for (let i = 0; i < 4; i++) cluster.propose(1, 'x');
      stabilizeWithoutTransfers(cluster);
      cluster.snapshot(1, 1000);
      tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
      stabilizeWithoutTransfers(cluster);
      expect(coreOf(cluster, 1).log.snapshotIndex).toBe(6);
      expect(cluster.node(3).transfer).toMatchObject({ index: 6, source: { index: 6 } });
    }
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, lastIndex: 26, commitIndex: 26 });
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'replicate', pendingSnapshot: 0 });
    cluster.compact(1, 1000);
    expect(coreOf(cluster, 1).log.snapshotIndex).toBe(26);
  });

  it('retains the log for a follower that installed a snapshot until it has caught up', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    for (let i = 0; i < 4; i++) cluster.propose(1, 'x');
    stabilizeWithoutTransfers(cluster);
    while (cluster.advanceTransfer(3));
    cluster.partitions.add('1->3');
    stabilize(cluster);
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'replicate', matchIndex: 6 });
    cluster.snapshot(1, 10);
    expect(coreOf(cluster, 1).log).toMatchObject({ appliedIndex: 10, snapshotIndex: 6 });
    cluster.partitions.clear();
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, lastIndex: 10, commitIndex: 10 });
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    cluster.compact(1, 10);
    expect(coreOf(cluster, 1).log.snapshotIndex).toBe(10);
    // From now on, the follower no longer holds back compaction.
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    cluster.partitions.add('1->3');
    write(cluster, 2);
    cluster.snapshot(1, 12);
    expect(progressOf(cluster, 1, 3).matchIndex).toBe(10);
    expect(coreOf(cluster, 1).log.snapshotIndex).toBe(12);
  });

  it('does not wait for a follower that is disconnected or whose transfer has stalled', () => {
    for (const end of ['linkLost', 'snapshotStalled'] as const) {
      const cluster = withOneBehind(6);
      cluster.snapshot(1, 6);
      restart(cluster, 3);
      stabilizeWithoutTransfers(cluster);
      cluster.partitions.add('1->3');
      for (let i = 0; i < 4; i++) cluster.propose(1, 'x');
      stabilizeWithoutTransfers(cluster);
      step(cluster, 1, { kind: end, peer: 3 });
      cluster.snapshot(1, 10);
      expect(coreOf(cluster, 1).log.snapshotIndex).toBe(coreOf(cluster, 1).log.appliedIndex);
    }
  });

  it('cancels sending entries that were being read from disk for a follower', () => {
    for (const beyond of [0, 1]) {
      const cluster = smallCluster(configurationOfSize(3), { cacheBytesMax: 0, appendBytesMax: 30 });
      elect(cluster, 1);
      crash(cluster, 3);
      write(cluster, 5);
      restart(cluster, 3);
      const readBackFrom = cluster.node(1).readBacks.splice(0)[0]?.fromIndex ?? 0;
      expect(readBackFrom).toBe(2);
      const entry = cluster.entryAt(cluster.node(1), readBackFrom);
      cluster.snapshot(1, readBackFrom + beyond);
      const { sendNow } = step(cluster, 1, { kind: 'readBack', peer: 3, entries: [entry] });
      expect(sendNow.map(({ kind }) => kind)).toEqual(['snapshotOffer']);
    }
  });

  it('does not make the leader refer to compacted entries in messages to a lagging follower', () => {
    const cluster = smallCluster(configurationOfSize(3), {
      flow: { inflightMessagesMax: 1, inflightBytesMax: 10_000 },
    });
    elect(cluster, 1);
    cluster.partitions.add('1->3');
    for (let i = 0; i < 3; i++) write(cluster, 1);
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'replicate', nextIndex: 3 });
    cluster.snapshot(1, 4);
    // This write would trigger a commit message about a compacted entry. The cluster checks inspect every message.
    write(cluster, 1);
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'replicate', nextIndex: 3 });
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'snapshot', pendingSnapshot: 4 });
    cluster.partitions.clear();
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 4, lastIndex: 5, commitIndex: 5 });
  });
});

describe('a follower that needs compacted entries', () => {
  it('is detected by a probe at the start of the log, fetches the snapshot, and resumes after it', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 4);
    restart(cluster, 3);
    expect(cluster.wire.filter(({ to }) => to === 3)).toMatchObject([{ kind: 'append', prevIndex: 4, prevTerm: 1 }]);
    stabilizeWithoutTransfers(cluster);
    expect(cluster.node(3).transfer).toMatchObject({ from: 1, index: 6, term: 1 });
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, snapshotTerm: 1, appliedIndex: 6, lastIndex: 6 });
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'replicate', matchIndex: 6, nextIndex: 7 });
    write(cluster, 1);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, lastIndex: 7, persistedIndex: 7, commitIndex: 7 });
  });

  it('gets no snapshot if its log reaches the start of the leader’s log, even if the leader does not know that yet', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    write(cluster, 3);
    crash(cluster, 3);
    write(cluster, 3);
    cluster.snapshot(2, 3);
    cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
    stabilize(cluster);
    expect(coreOf(cluster, 2)).toMatchObject({ role: 'leader', log: { snapshotIndex: 3 } });
    cluster.step(2, { kind: 'linkLost', peer: 3 });
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    expect(cluster.node(3).transfer).toBeNull();
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 0, lastIndex: 8, commitIndex: 8 });
  });

  it('acknowledges without fetching if it already has the last entry of the snapshot', () => {
    const raft = followerWith([1, 1, 1, 1, 1], 1, 1);
    const message: Message = { kind: 'snapshotOffer', from: 1, to: 3, term: 1, snapshotIndex: 3, snapshotTerm: 1 };
    const effects = deliverMessage(raft, message);
    expect(effects).toMatchObject({ wantSnapshot: null, install: null });
    expect(acknowledgements(effects)).toEqual([3]);
    expect(raft.core.log).toMatchObject({ commitIndex: 3, appliedIndex: 0, lastIndex: 5 });
  });

  it('requests the snapshot if its entry at that index conflicts or is missing', () => {
    for (const [index, term] of [
      [3, 2],
      [6, 1],
    ] as const) {
      const raft = followerWith([1, 1, 1, 1, 1], 2, 1);
      const message: Message = {
        kind: 'snapshotOffer',
        from: 1,
        to: 3,
        term: 2,
        snapshotIndex: index,
        snapshotTerm: term,
      };
      expect(deliverMessage(raft, message)).toMatchObject({
        wantSnapshot: { from: 1, index, term },
        sendAfterPersist: [],
        install: null,
      });
      expect(raft.core.log).toMatchObject({ commitIndex: 1, lastIndex: 5 });
    }
  });

  it('requests the snapshot only after persisting the term of the offer', () => {
    const raft = followerWith([1, 1], 1);
    const message: Message = { kind: 'snapshotOffer', from: 1, to: 3, term: 5, snapshotIndex: 9, snapshotTerm: 5 };
    const { hardState, wantSnapshot } = deliverMessage(raft, message);
    expect(wantSnapshot).toBeNull();
    expect(deliverMessage(raft, message).wantSnapshot).toBeNull();
    stepAlone(raft, { kind: 'persisted', term: 0, index: 0, hardState });
    expect(deliverMessage(raft, message).wantSnapshot).toEqual({ from: 1, index: 9, term: 5 });
  });

  it('treats the offer as contact with the leader, and rejects an offer from an older term', () => {
    const raft = followerWith([1, 1], 2);
    for (let i = 1; i < ELECTION_TIMEOUT_TICKS; i++) stepAlone(raft, { kind: 'tick' });
    const offer = { kind: 'snapshotOffer', from: 1, to: 3, snapshotIndex: 9, snapshotTerm: 1 } as const;
    deliverMessage(raft, { ...offer, term: 2 });
    expect(raft.core).toMatchObject({ leader: 1, timerStartedAt: raft.core.now });
    const effects = deliverMessage(raft, { ...offer, from: 2, term: 1 });
    expect(effects).toMatchObject({
      wantSnapshot: null,
      sendNow: [{ kind: 'appendReply', to: 2, term: 2, success: false }],
    });
    deliverMessage(raft, { ...offer, from: 2, term: 3 });
    expect(raft.core).toMatchObject({ leader: 2, term: 3 });
  });

  it('is sent only a heartbeat and the offer in each heartbeat interval', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    for (let beat = 0; beat < 4; beat++) {
      cluster.propose(1, 'x');
      tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
      const kinds = cluster.wire.filter(({ to }) => to === 3).map(({ kind }) => kind);
      expect(kinds).toEqual(['heartbeat', 'snapshotOffer']);
      stabilizeWithoutTransfers(cluster);
    }
  });

  it('is offered the same snapshot even after a newer one exists, so that a partial transfer stays useful', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    cluster.propose(1, 'x');
    stabilizeWithoutTransfers(cluster);
    cluster.snapshot(1);
    expect(coreOf(cluster, 1).snapshot).toMatchObject({ index: 7 });
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    const offers = cluster.wire.filter(({ kind }) => kind === 'snapshotOffer');
    expect(offers).toMatchObject([{ to: 3, snapshotIndex: 6, snapshotTerm: 1 }]);
  });

  it('is offered the snapshot again if the offer was lost', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilize(cluster, ({ kind }) => kind === 'snapshotOffer');
    expect(cluster.node(3).transfer).toBeNull();
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    expect(coreOf(cluster, 3).log.commitIndex).toBe(6);
  });

  it('is offered the snapshot again if its acknowledgment was lost, and acknowledges again', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilize(cluster, (message) => message.kind === 'appendReply' && message.from === 3 && message.success);
    expect(coreOf(cluster, 3).log.commitIndex).toBe(6);
    expect(progressOf(cluster, 1, 3).state).toBe('snapshot');
    tick(cluster, 1, HEARTBEAT_INTERVAL_TICKS);
    stabilize(cluster);
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'replicate', matchIndex: 6 });
  });

  it('is probed again after crashing during the transfer (dgraph 2707)', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    cluster.advanceTransfer(3);
    crash(cluster, 3);
    expect(progressOf(cluster, 1, 3)).toMatchObject({ state: 'probe', pendingSnapshot: 0, canSend: false });
    write(cluster, 2);
    cluster.snapshot(1, 8);
    restart(cluster, 3);
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 8, commitIndex: 8 });
  });

  it('is probed again and offered the latest snapshot if its transfer stalls', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    cluster.node(3).transfer = null;
    cluster.propose(1, 'x');
    stabilizeWithoutTransfers(cluster);
    cluster.snapshot(1);
    step(cluster, 1, { kind: 'snapshotStalled', peer: 3 });
    expect(cluster.wire).toMatchObject([{ kind: 'append', to: 3, prevIndex: 6 }]);
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 7, commitIndex: 7 });
  });

  it('is unaffected by a stall report when no transfer is in progress', () => {
    const cluster = withOneBehind(3);
    for (const [id, peer] of [
      [1, 2],
      [1, 9],
      [2, 1],
    ] as const) {
      expect(step(cluster, id, { kind: 'snapshotStalled', peer })).toMatchObject({ sendNow: [], sendAfterPersist: [] });
    }
    expect(progressOf(cluster, 1, 2).state).toBe('replicate');
  });

  it('can finish fetching from a former leader, and continue with the new leader', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    restart(cluster, 3);
    stabilizeWithoutTransfers(cluster);
    cluster.advanceTransfer(3);
    // The next leader has a newer snapshot, but still has the entries after the older one.
    cluster.propose(1, 'x');
    stabilizeWithoutTransfers(cluster);
    cluster.snapshot(2, 6);
    cluster.step(1, { kind: 'transferLeadership', to: 2, reason: 'requested' });
    stabilizeWithoutTransfers(cluster);
    expect(coreOf(cluster, 2).role).toBe('leader');
    expect(progressOf(cluster, 2, 3)).toMatchObject({ state: 'snapshot', pendingSnapshot: 7 });
    while (cluster.advanceTransfer(3));
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, commitIndex: 6 });
    stabilize(cluster);
    expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, lastIndex: 8, commitIndex: 8 });
    expect(cluster.node(3).transfer).toBeNull();
  });

  it('triggers an invariant error if the leader has no snapshot', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 6);
    coreOf(cluster, 1).snapshot = null;
    const refusal = { index: 6, hintIndex: 1, hintTerm: 1, directoryId: 0, cannotVote: false, diskFull: false };
    const message: Message = { kind: 'appendReply', from: 3, to: 1, term: 1, success: false, ...refusal };
    const raft = cluster.node(1).raft;
    raft?.step({ kind: 'linkUp', peer: 3 });
    expect(() => raft?.step({ kind: 'receive', message })).toThrow(/begins after entry 6, but the newest .* ends at 0/);
  });
});

describe('a received snapshot', () => {
  it('replaces a conflicting log entirely', () => {
    const raft = followerWith([1, 1, 2, 2, 2, 2], 4, 2);
    const effects = receive(raft, 4, 3);
    expect(effects).toMatchObject({ install: { index: 4, term: 3, resetLog: true }, append: [] });
    expect(effects.hardState).toMatchObject({ commitIndex: 4 });
    expect(acknowledgements(effects)).toEqual([4]);
    const core = raft.core;
    expect(core.log).toMatchObject({ snapshotIndex: 4, snapshotTerm: 3, lastIndex: 4, lastTerm: 3, persistedIndex: 4 });
    expect(core).toMatchObject({ log: { commitIndex: 4, appliedIndex: 4 }, snapshot: { index: 4, term: 3 } });
  });

  it('replaces a shorter log', () => {
    const raft = followerWith([1, 1], 1, 2);
    expect(receive(raft, 9, 1)).toMatchObject({ install: { index: 9, term: 1, resetLog: true } });
    expect(raft.core.log).toMatchObject({ snapshotIndex: 9, lastIndex: 9 });
  });

  it('keeps a matching log, without committing the entries after the snapshot', () => {
    const raft = followerWith([1, 1, 1, 1, 1], 2, 1);
    const effects = receive(raft, 3, 1);
    expect(effects).toMatchObject({ install: { index: 3, term: 1, resetLog: false }, hardState: null });
    expect(acknowledgements(effects)).toEqual([3]);
    expect(raft.core.log).toMatchObject({ snapshotIndex: 0, commitIndex: 3, appliedIndex: 3, lastIndex: 5 });
    expect(raft.core.snapshot).toEqual({ index: 3, term: 1 });
  });

  it('is recorded and acknowledged, but not installed, if its entries are already committed', () => {
    const raft = followerWith([1, 1, 1, 1, 1], 2, 4);
    const effects = receive(raft, 3, 1);
    expect(effects.install).toBeNull();
    expect(acknowledgements(effects)).toEqual([4]);
    expect(raft.core).toMatchObject({ snapshot: { index: 3 }, log: { commitIndex: 4, lastIndex: 5 } });
    receive(raft, 2, 1);
    expect(raft.core.snapshot).toEqual({ index: 3, term: 1 });
  });

  it('is not acknowledged while no leader is known', () => {
    const raft = followerWith([1, 1], 1, 1);
    stepAlone(raft, { kind: 'linkLost', peer: 1 });
    const effects = receive(raft, 9, 1);
    expect(effects).toMatchObject({ install: { index: 9 }, sendNow: [], sendAfterPersist: [] });
  });

  it('ends a campaign, because the votes were based on the discarded log', () => {
    const raft = followerWith([1, 1, 1], 1, 1);
    for (let i = 0; i < 2 * ELECTION_TIMEOUT_TICKS; i++) stepAlone(raft, { kind: 'tick' });
    expect(raft.core.role).toBe('preCandidate');
    receive(raft, 9, 1);
    expect(raft.core).toMatchObject({ role: 'follower', leader: 0 });
  });

  it('never replaces a leader’s log', () => {
    const cluster = smallCluster(configurationOfSize(3));
    elect(cluster, 1);
    const raft = cluster.node(1).raft;
    const configuration = createVoterConfiguration([1, 2, 3]);
    const input = { kind: 'snapshotReceived', index: 9, term: 1, configuration, logDigest: NO_DIGEST } as const;
    expect(() => raft?.step(input)).toThrow(/is leader but lacks the committed entry 9@1/);
  });

  it('brings its own configuration, and undoes changes from the discarded log (openraft 1808)', () => {
    const raft = followerWith([1, 1], 2, 2);
    const bytes = encodeConfiguration(createVoterConfiguration([1, 2, 3, 4, 5]), ENTRY_HEADER_BYTES);
    const entry = sealEntry(bytes, 'configuration', 1, 3);
    deliverMessage(raft, appendOf(2, 1, [entry], 2));
    expect(members(raft.core.configurations.current)).toEqual([1, 2, 3, 4, 5]);
    const effects = receive(raft, 3, 2);
    expect(members(raft.core.configurations.current)).toEqual([1, 2, 3]);
    expect(effects.configuration).toEqual(createVoterConfiguration([1, 2, 3]));
  });

  it('keeps a later membership change if the log matches', () => {
    const raft = followerWith([1, 1, 1], 1, 1);
    const bytes = encodeConfiguration(createVoterConfiguration([1, 2, 3, 4, 5]), ENTRY_HEADER_BYTES);
    const entry = sealEntry(bytes, 'configuration', 1, 4);
    deliverMessage(raft, appendOf(3, 1, [entry]));
    receive(raft, 3, 1);
    expect(members(raft.core.configurations.current)).toEqual([1, 2, 3, 4, 5]);
  });
});

describe('after a snapshot is installed, a stale input', () => {
  /** A follower that has installed a snapshot at 4@3, and also has entry 5@3. */
  function installed(): Raft {
    const raft = followerWith([1, 1, 2, 2, 2, 2], 4, 2);
    receive(raft, 4, 3);
    deliverMessage(raft, appendOf(4, 3, [entryOf(3, 5)], 4, 4));
    return raft;
  }

  it('matches before the start of the log without a term check (openraft 511)', () => {
    const raft = installed();
    const old = appendOf(1, 1, [entryOf(1, 2), entryOf(2, 3)], 4, 2);
    const effects = deliverMessage(raft, old);
    expect(effects).toMatchObject({ append: [] });
    expect(acknowledgements(effects)).toEqual([4]);
    expect(raft.core.log).toMatchObject({ snapshotIndex: 4, lastIndex: 5, commitIndex: 4 });
  });

  it('does not truncate the log if its entries overlap the snapshot (openraft 9540c904)', () => {
    const raft = installed();
    const old = appendOf(2, 1, [entryOf(3, 3), entryOf(3, 4)], 4, 4);
    const effects = deliverMessage(raft, old);
    expect(effects).toMatchObject({ append: [] });
    expect(raft.core.log).toMatchObject({ lastIndex: 5, commitIndex: 4 });
  });

  it('is ignored if it completes a write from before the log was reset (ra 637)', () => {
    const raft = followerWith([1, 1], 2, 2);
    deliverMessage(raft, appendOf(2, 1, [entryOf(1, 3), entryOf(1, 4), entryOf(1, 5)], 2));
    receive(raft, 4, 2);
    stepAlone(raft, { kind: 'persisted', term: 1, index: 5, hardState: null });
    expect(raft.core.log).toMatchObject({ persistedIndex: 4, lastIndex: 4 });
  });

  it('does not move the applied index backward', () => {
    const raft = installed();
    stepAlone(raft, { kind: 'applied', index: 2 });
    expect(raft.core.log.appliedIndex).toBe(4);
  });

  it('commits nothing if it refers to a missing entry or one with a different term (§3.5)', () => {
    const raft = installed();
    for (const index of [2, 3, 5, 9]) {
      const message: Message = { kind: 'commit', from: 1, to: 3, term: 4, index, indexTerm: 2, commitIndex: 9 };
      deliverMessage(raft, message);
      expect(raft.core.log.commitIndex).toBe(4);
    }
  });
});

describe('a restart', () => {
  it('recovers the snapshot and the log entries before and after it', () => {
    const cluster = withOneBehind(6);
    cluster.snapshot(1, 4);
    write(cluster, 2);
    cluster.crash(1);
    cluster.start(1);
    expect(coreOf(cluster, 1)).toMatchObject({
      snapshot: { index: 6, term: 1 },
      log: { snapshotIndex: 4, snapshotTerm: 1, appliedIndex: 6, commitIndex: 6, lastIndex: 8 },
    });
    elect(cluster, 2);
    write(cluster, 1, 2);
    expect(coreOf(cluster, 1).log).toMatchObject({ snapshotIndex: 4, lastIndex: 10, commitIndex: 10 });
  });

  it('recovers from a received snapshot even if the log was not reset yet (RedisRaft 43)', () => {
    for (const told of [false, true]) {
      const cluster = withOneBehind(6);
      cluster.snapshot(1, 6);
      restart(cluster, 3);
      stabilizeWithoutTransfers(cluster);
      cluster.advanceTransfer(3);
      cluster.advanceTransfer(3);
      if (told) cluster.advanceTransfer(3);
      expect(cluster.node(3).disk).toMatchObject({ snapshot: { index: 6 }, start: { index: 0 } });
      crash(cluster, 3);
      cluster.wire = [];
      restart(cluster, 3);
      expect(coreOf(cluster, 3).log).toMatchObject({ snapshotIndex: 6, appliedIndex: 6, lastIndex: 6 });
      stabilize(cluster);
      write(cluster, 1);
      expect(coreOf(cluster, 3).log).toMatchObject({ lastIndex: 7, commitIndex: 7 });
    }
  });

  it('of all nodes with fully compacted logs loses no committed entries', () => {
    const cluster = withOneBehind(6);
    restart(cluster, 3);
    stabilize(cluster);
    for (const id of [1, 2, 3]) {
      cluster.snapshot(id, 6);
      cluster.crash(id);
      cluster.start(id);
    }
    elect(cluster, 3);
    write(cluster, 1, 3);
    for (const id of [1, 2, 3]) {
      expect(coreOf(cluster, id).log).toMatchObject({ snapshotIndex: 6, lastIndex: 8, commitIndex: 8 });
    }
  });
});
