import { describe, expect, it } from 'vitest';
import { COUNTER_VALUE_MAX } from '../../../src/base/uint64.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import type { EntryKind } from '../../../src/raft/state/types.ts';
import type { PeerMessage, Proposal } from '../../../src/replica/peers/messages.ts';
import { checkProposal, ENTRY_BYTES_MAX, PeerGuard } from '../../../src/replica/peers/peer-guard.ts';
import { encodeMessage } from '../../../src/replica/peers/wire.ts';
import { Cluster } from '../cluster.ts';
import { coreOf, raftOf } from '../cores.ts';
import { batchOf, contextOf } from '../support.ts';

const INVALID = expect.objectContaining({ code: 'MESSAGE_INVALID' });
const FOREIGN_CLUSTER_ID = 'f'.repeat(32);

/** What a hostile sender knows about its target. */
interface Target {
  readonly term: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
}

type Forgery = (target: Target) => PeerMessage;

function entryOf(kind: EntryKind, payload: Buffer, term: number, index: number) {
  return sealEntry(Buffer.concat([Buffer.alloc(ENTRY_HEADER_BYTES), payload]), kind, term, index);
}

/** Creates an append with one entry that it claims is committed. */
function appendOf(to: number, kind: EntryKind, payload: Buffer): Forgery {
  return ({ term, lastIndex: prevIndex }) => {
    const entries = [entryOf(kind, payload, term, prevIndex + 1)];
    return { kind: 'append', from: 0, to, term, prevIndex, prevTerm: term, commitIndex: prevIndex + 1, entries };
  };
}

const speaker = { directoryId: 1, cannotVote: false, diskFull: false };
const heartbeat = {
  kind: 'heartbeat',
  from: 0,
  to: 0,
  commitIndex: 0,
  directoryId: 0,
  round: 1,
  clusterFull: false,
} as const;

/** From node 3 to the leader, node 1. */
const TO_LEADER: Readonly<Record<string, Forgery>> = {
  'a heartbeat of the term in which the receiver leads': ({ term }) => ({ ...heartbeat, term }),
  'an acknowledgement of an entry that the log does not have': ({ term, lastIndex }) => ({
    ...{ kind: 'appendReply', from: 3, to: 1, term, success: true, index: lastIndex + 1, hintIndex: 0, hintTerm: 0 },
    ...speaker,
  }),
  'an answer to a round that has not begun': ({ term }) => ({
    ...{ kind: 'heartbeatReply', from: 3, to: 1, term, round: COUNTER_VALUE_MAX, wallMs: 0, wantsCommits: false },
    ...speaker,
  }),
  'a batch of another node': ({ term }) => ({
    ...{ kind: 'proposal', term, bytes: batchOf('k', 'forged', { proposer: 2 }) },
  }),
};

/** From node 1, the leader, to node 3. */
const TO_FOLLOWER: Readonly<Record<string, Forgery>> = {
  'an entry that is no batch': appendOf(3, 'data', Buffer.from('not a batch')),
  'an entry with an unknown command': appendOf(3, 'data', withUnknownCommand()),
  'a configuration that is no JSON': appendOf(3, 'configuration', Buffer.from('{')),
  'a configuration without members': appendOf(3, 'configuration', Buffer.from('{}')),
  'a configuration of another history': appendOf(
    3,
    'configuration',
    encodeConfiguration(createVoterConfiguration([1, 2, 3], [], FOREIGN_CLUSTER_ID), 0),
  ),
  'an entry that is too long for the log file': appendOf(3, 'noop', Buffer.alloc(ENTRY_BYTES_MAX)),
  'an entry of an earlier term than the one before it': ({ term, commitIndex }) => {
    const entries = [
      entryOf('noop', Buffer.alloc(0), 0, commitIndex),
      entryOf('noop', Buffer.alloc(0), 0, commitIndex + 1),
    ];
    return { kind: 'append', from: 1, to: 3, term, prevIndex: commitIndex - 1, prevTerm: 0, commitIndex, entries };
  },
  'the last term of all': () => ({ ...heartbeat, term: COUNTER_VALUE_MAX }),
  'a term that no elections can have reached': ({ term }) => ({ ...heartbeat, term: term + 2 ** 32 + 1 }),
  'a snapshot of more entries than can have been written': ({ term }) => ({
    ...{ kind: 'snapshotOffer', from: 1, to: 3, term, snapshotIndex: 2 ** 51, snapshotTerm: term },
  }),
  'a snapshot of a later term': ({ term, lastIndex }) => ({
    ...{ kind: 'snapshotOffer', from: 1, to: 3, term, snapshotIndex: lastIndex + 9, snapshotTerm: term + 1 },
  }),
  'members of another history': () => ({
    ...{ kind: 'membersNews', index: 1e6, configuration: createVoterConfiguration([9], [], FOREIGN_CLUSTER_ID) },
  }),
};

function withUnknownCommand(): Buffer {
  const batch = batchOf('k', 'v').subarray(ENTRY_HEADER_BYTES);
  batch.writeUInt8(0xee, 44);
  return batch;
}

async function expectRefused(forgeries: Readonly<Record<string, Forgery>>, from: number, to: number): Promise<void> {
  const cluster = await Cluster.start();
  await write(cluster, 'before');
  const { replica, fatal } = cluster.node(to);
  for (const [what, forgery] of Object.entries(forgeries)) {
    const { term, lastLogIndex: lastIndex, commitIndex } = replica.status();
    const frame = Buffer.concat(encodeMessage(forgery({ term, lastIndex, commitIndex })));
    expect(() => replica.peerEvents.onFrame(from, frame), what).toThrow(INVALID);
    expect(fatal, what).toEqual([]);
    expect(replica.status(), what).toMatchObject({ term, lastLogIndex: lastIndex, commitIndex });
  }
  await write(cluster, 'after');
}

/** Writes through every node and reads the value back from every node. */
async function write(cluster: Cluster, value: string): Promise<void> {
  const writes = cluster.ids.map((id) => cluster.set(id, `${id}`, value));
  await cluster.run(1000);
  expect(writes.map(({ outcomes }) => outcomes)).toEqual(writes.map(() => ['stored']));
  for (const id of cluster.ids)
    expect(cluster.ids.map((key) => cluster.value(id, `${key}`))).toEqual(writes.map(() => value));
}

describe('a peer message', () => {
  it('that is impossible closes the connection without affecting the leader', () => expectRefused(TO_LEADER, 3, 1));

  it('that is impossible closes the connection without affecting a follower', () => expectRefused(TO_FOLLOWER, 1, 3));

  it('does not make a follower change its leader within a term', async () => {
    const cluster = await Cluster.start();
    const { replica } = cluster.node(3);
    const frame = Buffer.concat(encodeMessage({ ...heartbeat, term: replica.status().term }));
    expect(() => replica.peerEvents.onFrame(2, frame)).toThrow(INVALID);
    expect(replica.status().leader).toBe(1);
  });

  it('may be ahead by as many terms as a node could miss in years, but no more', () => {
    const core = coreOf(1, { term: 7 });
    const guard = new PeerGuard(contextOf({ meta: { clusterId: '' } }), core);
    const hear = (term: number) => guard.decode(2, Buffer.concat(encodeMessage({ ...heartbeat, term })));
    expect(hear(7 + 2 ** 32)).toMatchObject({ term: 7 + 2 ** 32 });
    expect(() => hear(8 + 2 ** 32)).toThrow(INVALID);
  });

  it('is rejected if its sender has too many pending reads', () => {
    const raft = raftOf(1, { configuration: createVoterConfiguration([1]) });
    const { core } = raft;
    while (core.role !== 'candidate') raft.step({ kind: 'tick' });
    raft.step({ kind: 'persisted', term: 0, index: 0, hardState: core.emitted });
    const guard = new PeerGuard(contextOf({ meta: { clusterId: '' } }), core);
    const question = {
      kind: 'readIndex',
      to: 0,
      term: core.term,
      id: 1,
      directoryId: 0,
      cannotVote: false,
    } as const;
    const ask = (from: number) => guard.decode(from, Buffer.concat(encodeMessage({ ...question, from })));
    for (let id = 0; id < 1024; id++) core.leading?.reads.push({ id, from: 2, directoryId: 0, round: 0, index: 0 });
    expect(() => ask(2)).toThrow(INVALID);
    ask(3);
  });
});

describe('a proposal', () => {
  it('must be a batch proposed by its sender', () => {
    const bytes = batchOf('k', 'v', { proposer: 3, sessionId: 2, sequence: 9 });
    const proposal: Proposal = { kind: 'proposal', term: 4, bytes };
    expect(() => checkProposal(3, proposal)).not.toThrow();
    for (const [from, wrong] of [
      [1, proposal],
      [3, { ...proposal, bytes: bytes.subarray(0, -1) }],
      [3, { ...proposal, bytes: Buffer.alloc(0) }],
      [3, { ...proposal, bytes: Buffer.alloc(ENTRY_BYTES_MAX + 1) }],
    ] as const) {
      expect(() => checkProposal(from, wrong)).toThrow(INVALID);
    }
  });
});
