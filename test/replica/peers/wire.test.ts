import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { NODE_ID_MAX } from '../../../src/base/node-names.ts';
import { COUNTER_VALUE_MAX, writeUint64 } from '../../../src/base/uint64.ts';
import { createVoterConfiguration, DIRECTORY_UNKNOWN } from '../../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import type { Entry, EntryKind, Message } from '../../../src/raft/state/types.ts';
import { LOCK_STEPS, type PeerMessage } from '../../../src/replica/peers/messages.ts';
import { decodeMessage, encodeMessage } from '../../../src/replica/peers/wire.ts';
import { toRights } from '../../../src/replica/rights.ts';
import { isPeerProtocolError } from '../../../src/transport/peer-socket.ts';

const FROM = 2;
const TO = 3;

const number = fc.oneof(
  fc.nat(),
  fc.maxSafeNat().map((any) => any % (COUNTER_VALUE_MAX + 1)),
);
const directoryId = fc.integer({ min: 0, max: DIRECTORY_UNKNOWN - 1 });
const envelope = { from: fc.constant(FROM), to: fc.constant(TO), term: number };

/** Generates entries that follow `prevIndex`, with terms between `prevTerm` and `term`. */
function entriesAfter(prevIndex: number, prevTerm: number, term: number): fc.Arbitrary<Entry[]> {
  const kind = fc.constantFrom<EntryKind>('noop', 'data', 'configuration');
  const one = fc.record({ kind, payload: fc.uint8Array({ maxLength: 40 }), rise: fc.nat({ max: 3 }) });
  return fc.array(one, { maxLength: 5 }).map((ones) => {
    let entryTerm = prevTerm;
    return ones.map(({ kind, payload, rise }, i) => {
      entryTerm = Math.min(term, entryTerm + rise);
      const bytes = Buffer.concat([Buffer.alloc(ENTRY_HEADER_BYTES), payload]);
      return sealEntry(bytes, kind, entryTerm, prevIndex + i + 1);
    });
  });
}

const append = fc
  .record({ prevIndex: fc.nat(), terms: fc.tuple(fc.nat(), fc.nat()), commitIndex: number })
  .chain(({ prevIndex, terms, commitIndex }) => {
    const [prevTerm, term] = terms.sort((a, b) => a - b) as [number, number];
    return entriesAfter(prevIndex, prevTerm, term).map(
      (entries): Message => ({ kind: 'append', from: FROM, to: TO, term, prevIndex, prevTerm, commitIndex, entries }),
    );
  });

const bytes = fc.uint8Array({ maxLength: 80 }).map((all) => Buffer.from(all));

type Arbitraries = { [Kind in PeerMessage['kind']]: fc.Arbitrary<Extract<PeerMessage, { kind: Kind }>> };

const configuration = fc
  .uniqueArray(fc.integer({ min: 1, max: 64 }), { minLength: 1, maxLength: 7 })
  .map((voters) => createVoterConfiguration(voters, [], '0123456789abcdef'.repeat(2)));

const digest = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }).map((bits) => bits.toString(16).padStart(16, '0'));

const access = {
  term: number,
  rights: fc.array(fc.string({ unit: 'binary' })).map(toRights),
  reference: fc.record({ term: number, sequence: number, ids: fc.array(fc.integer({ min: 1, max: 64 })) }),
};

const MESSAGES: Arbitraries = {
  accessReport: fc.record({ kind: fc.constant('accessReport'), ...access }),
  accessAgreement: fc.record({ kind: fc.constant('accessAgreement'), ...access }),
  stateDigest: fc.record({
    kind: fc.constant('stateDigest'),
    index: number,
    digest: fc.oneof(digest, fc.constant('')),
  }),
  latencyProbe: fc.record({ kind: fc.constant('latencyProbe'), sentAtMs: number }),
  latencyReply: fc.record({
    kind: fc.constant('latencyReply'),
    sentAtMs: number,
    isBusy: fc.boolean(),
    declinesLeadership: fc.boolean(),
    roundTripsMs: fc.array(fc.tuple(fc.integer({ min: 1, max: 64 }), number)).map((pairs) => new Map(pairs)),
  }),
  lock: fc.record({
    kind: fc.constant('lock'),
    step: fc.constantFrom(...LOCK_STEPS),
    key: bytes.map((key) => key.toString('latin1')),
    ...{ id: number, waitedMs: number, turnMs: number, length: number },
    hasLostTurn: fc.boolean(),
  }),
  sampleRequest: fc.record({ kind: fc.constant('sampleRequest') }),
  sampleReply: fc.record({ kind: fc.constant('sampleReply'), bytes }),
  preVote: fc.record({ kind: fc.constant('preVote'), ...envelope, lastIndex: number, lastTerm: number }),
  preVoteReply: fc.record({
    kind: fc.constant('preVoteReply'),
    ...envelope,
    granted: fc.boolean(),
    directoryId: number,
    cannotVote: fc.boolean(),
  }),
  vote: fc.record({
    kind: fc.constant('vote'),
    ...envelope,
    lastIndex: number,
    lastTerm: number,
    transfer: fc.boolean(),
  }),
  voteReply: fc.record({
    kind: fc.constant('voteReply'),
    ...envelope,
    granted: fc.boolean(),
    directoryId: number,
    cannotVote: fc.boolean(),
  }),
  append: append as Arbitraries['append'],
  appendReply: fc.record({
    kind: fc.constant('appendReply'),
    ...envelope,
    success: fc.boolean(),
    index: number,
    hintIndex: number,
    hintTerm: number,
    directoryId: number,
    cannotVote: fc.boolean(),
    diskFull: fc.boolean(),
  }),
  heartbeat: fc.record({
    kind: fc.constant('heartbeat'),
    ...envelope,
    commitIndex: number,
    directoryId: number,
    round: number,
    clusterFull: fc.boolean(),
  }),
  heartbeatReply: fc.record({
    kind: fc.constant('heartbeatReply'),
    ...envelope,
    round: number,
    directoryId: number,
    cannotVote: fc.boolean(),
    diskFull: fc.boolean(),
    wallMs: number,
    wantsCommits: fc.boolean(),
  }),
  commit: fc.record({
    kind: fc.constant('commit'),
    ...envelope,
    index: number,
    indexTerm: number,
    commitIndex: number,
  }),
  timeoutNow: fc.record({ kind: fc.constant('timeoutNow'), ...envelope }),
  readIndex: fc.record({
    kind: fc.constant('readIndex'),
    ...envelope,
    id: number,
    directoryId: number,
    cannotVote: fc.boolean(),
  }),
  readIndexReply: fc.record({
    kind: fc.constant('readIndexReply'),
    ...envelope,
    id: number,
    index: fc.oneof(fc.constant(-1), fc.nat()),
  }),
  proposal: fc.record({ kind: fc.constant('proposal'), term: number, bytes }),
  snapshotOffer: fc.record({
    kind: fc.constant('snapshotOffer'),
    ...envelope,
    snapshotIndex: number,
    snapshotTerm: number,
  }),
  recovering: fc.record({ kind: fc.constant('recovering'), ...envelope, directoryId }),
  lifecycle: fc.record({
    kind: fc.constant('lifecycle'),
    lifecycle: fc.constantFrom('uninitialized', 'recovering', 'normal'),
    directoryId,
    nodes: fc.array(fc.integer({ min: 1, max: NODE_ID_MAX }), { maxLength: 9 }),
    first: fc.option(configuration, { nil: null }),
  }),
  membersNews: fc.record({
    kind: fc.constant('membersNews'),
    index: number,
    configuration,
  }),
};

const anyMessage: fc.Arbitrary<PeerMessage> = fc.oneof(...Object.values(MESSAGES));

function frameOf(message: PeerMessage): Buffer {
  return Buffer.concat(encodeMessage(message));
}

/** Decodes a frame, and fails the test on any error other than those that only close the connection. */
function decodesOrRefuses(frame: Buffer): void {
  try {
    decodeMessage(frame, FROM, TO);
  } catch (error) {
    if (!isPeerProtocolError(error)) throw error;
  }
}

function refused(frame: Buffer): void {
  expect(() => decodeMessage(frame, FROM, TO)).toThrow(expect.objectContaining({ code: 'MESSAGE_INVALID' }));
}

describe('peer messages', () => {
  it.each(Object.entries(MESSAGES))('survive a round trip: %s', (_, message) => {
    fc.assert(
      fc.property(message as fc.Arbitrary<PeerMessage>, (original) => {
        expect(decodeMessage(frameOf(original), FROM, TO)).toEqual(original);
      }),
    );
  });

  it('carry entries and batches without copying, in both directions', () => {
    const entry = sealEntry(Buffer.alloc(ENTRY_HEADER_BYTES + 8), 'data', 1, 1);
    const place = { from: FROM, to: TO, term: 1, prevIndex: 0, prevTerm: 0, commitIndex: 0 };
    expect(encodeMessage({ kind: 'append', ...place, entries: [entry] })[1]).toBe(entry.bytes);
    const numbers = { term: 1, sessionId: 1, sequence: 1, oldestSequence: 1 };
    expect(encodeMessage({ kind: 'proposal', ...numbers, bytes: entry.bytes })[1]).toBe(entry.bytes);
    const frame = frameOf({ kind: 'append', ...place, entries: [entry] });
    const decoded = decodeMessage(frame, FROM, TO) as Extract<Message, { kind: 'append' }>;
    expect(decoded.entries[0]?.bytes.buffer).toBe(frame.buffer);
  });

  it('are rejected if the bytes are not a message', () => {
    fc.assert(fc.property(fc.uint8Array({ maxLength: 120 }), (bytes) => decodesOrRefuses(Buffer.from(bytes))));
  });

  it('are rejected or decode to another message if bytes are modified', () => {
    const change = fc.record({ at: fc.nat(), byte: fc.nat({ max: 255 }) });
    fc.assert(
      fc.property(anyMessage, fc.array(change, { minLength: 1, maxLength: 4 }), (message, changes) => {
        const frame = frameOf(message);
        for (const { at, byte } of changes) frame[at % frame.length] = byte;
        decodesOrRefuses(frame);
      }),
      { numRuns: 1000 },
    );
  });

  it('are rejected if truncated, except in payloads that are validated separately', () => {
    fc.assert(
      fc.property(anyMessage, fc.nat(), (message, length) => {
        const frame = frameOf(message);
        const truncated = frame.subarray(0, length % frame.length);
        if ('bytes' in message || message.kind === 'append') decodesOrRefuses(truncated);
        else refused(truncated);
      }),
    );
  });

  it('are rejected if a number is too large to be incremented', () => {
    const frame = frameOf({ kind: 'vote', from: FROM, to: TO, term: 1, lastIndex: 1, lastTerm: 1, transfer: false });
    for (const at of [4, 12, 20]) {
      for (const number of [COUNTER_VALUE_MAX + 1, Number.MAX_SAFE_INTEGER, 2 ** 64 - 2 ** 11]) {
        const wrong = Buffer.from(frame);
        writeUint64(wrong, number, at);
        refused(wrong);
      }
    }
  });

  it('are rejected if they would produce a configuration that no node can decode', () => {
    const lifecycle = { kind: 'lifecycle', lifecycle: 'uninitialized', nodes: [1], first: null } as const;
    for (const directoryId of [DIRECTORY_UNKNOWN, 2 ** 49]) {
      refused(frameOf({ kind: 'recovering', from: FROM, to: TO, term: 1, directoryId }));
      refused(frameOf({ ...lifecycle, directoryId }));
    }
    for (const nodes of [[0], [NODE_ID_MAX + 1], Array.from({ length: 129 }, () => 1)])
      refused(frameOf({ ...lifecycle, directoryId: 1, nodes }));
    const tooHigh = createVoterConfiguration([NODE_ID_MAX + 1]);
    refused(frameOf({ kind: 'membersNews', index: 1, configuration: tooHigh }));
  });

  it('are rejected if their entries have a gap or an invalid term', () => {
    const entry = (index: number, term: number) => sealEntry(Buffer.alloc(ENTRY_HEADER_BYTES), 'noop', term, index);
    const place = { kind: 'append', from: FROM, to: TO, term: 5, prevIndex: 7, prevTerm: 3, commitIndex: 0 } as const;
    const good = frameOf({ ...place, entries: [entry(8, 3), entry(9, 5)] });
    expect(() => decodeMessage(good, FROM, TO)).not.toThrow();
    refused(frameOf({ ...place, entries: [entry(9, 3)] }));
    refused(frameOf({ ...place, entries: [entry(8, 3), entry(10, 3)] }));
    refused(frameOf({ ...place, entries: [entry(8, 2)] }));
    refused(frameOf({ ...place, entries: [entry(8, 5), entry(9, 4)] }));
    refused(frameOf({ ...place, entries: [entry(8, 6)] }));
  });
});
