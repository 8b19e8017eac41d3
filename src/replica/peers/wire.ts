import { cacheSuffixChecksum } from '../../base/checksum.ts';
import { NODE_ID_MAX } from '../../base/node-names.ts';
import { COUNTER_VALUE_MAX, readUint64, writeUint64 } from '../../base/uint64.ts';
import { KEY_BYTES_MAX } from '../../kv/operations/batch.ts';
import {
  DIRECTORY_UNKNOWN,
  decodeConfiguration,
  encodeConfiguration,
  MEMBERS_MAX,
} from '../../raft/state/configuration.ts';
import { readEntry } from '../../raft/state/entry.ts';
import {
  type Entry,
  type LifecycleStatus,
  NO_NODE,
  type NodeId,
  type PreVoteReply,
  type VoteReply,
} from '../../raft/state/types.ts';
import type { ReplicaContext } from '../context.ts';
import { type Rights, toRights } from '../rights.ts';
import { type AccessMessage, invalidMessageError, LOCK_STEPS, type PeerMessage, SAMPLE_BYTES_MAX } from './messages.ts';

/**
 * Encodes and decodes peer messages (`messages.ts`), one per transport frame. All integers are little-endian, and every
 * message starts with:
 *
 * ```
 *  0  u8  code     message kind, see CODECS
 *  1  u8  flags    see the FLAG_ constants
 *  2  u16 zero
 *  4  u64 term     0 for kinds without a term
 * 12  u64 × n      numeric fields, in the order defined by the kind's codec
 * ```
 *
 * Some kinds end with a payload: entries in their on-disk format (`raft/state/entry.ts`), a configuration or a sample.
 */

/** Flag bit for a message's boolean field, such as `granted` or `success`. Each kind's codec defines its meaning. */
const FLAG_BOOLEAN = 1;
/** Flag bit: the sender knows that it is not eligible to vote. */
const FLAG_CANNOT_VOTE = 2;
/** Flag bit: the sender's disk is full or, in a heartbeat, too many disks are full to accept writes. */
const FLAG_DISK_FULL = 4;

const LIFECYCLE_STATUSES: readonly LifecycleStatus[] = ['uninitialized', 'recovering', 'normal'];

/**
 * Maximum number of node ids in a `lifecycle` message: the members plus unknown nodes that tried to connect (see
 * `Bootstrap`).
 */
const LIFECYCLE_NODES_MAX = 2 * MEMBERS_MAX;

const HEADER_BYTES = 12;
const NUMERIC_FIELD_BYTES = 8;

type Kind = PeerMessage['kind'];

/** The encoder and decoder for one kind of message. */
interface Codec<M> {
  readonly code: number;
  /** Returns the buffers that make up the frame. Entries are not copied. */
  encode(message: M): Buffer[];
  /** Decodes the message. Entries and batches in the result share memory with the frame. */
  decode(frame: MessageReader): M;
}

const CODECS: { readonly [K in Kind]: Codec<Extract<PeerMessage, { readonly kind: K }>> } = {
  preVote: {
    code: 1,
    encode: ({ term, lastIndex, lastTerm }) => [encodeHeader(0, term, [lastIndex, lastTerm])],
    decode: (frame) => {
      const { from, to, term } = frame;
      return { kind: 'preVote', from, to, term, lastIndex: frame.numericField(0), lastTerm: frame.numericField(1) };
    },
  },
  preVoteReply: voteReplyCodec('preVoteReply', 2),
  vote: {
    code: 3,
    encode: ({ term, transfer, lastIndex, lastTerm }) => [
      encodeHeader(encodeFlags({ yes: transfer }), term, [lastIndex, lastTerm]),
    ],
    decode: (frame) => {
      const { from, to, term, booleanFlag: transfer } = frame;
      return {
        kind: 'vote',
        from,
        to,
        term,
        transfer,
        lastIndex: frame.numericField(0),
        lastTerm: frame.numericField(1),
      };
    },
  },
  voteReply: voteReplyCodec('voteReply', 4),
  append: {
    code: 5,
    encode: ({ term, prevIndex, prevTerm, commitIndex, entries }) => {
      const parts = [encodeHeader(0, term, [prevIndex, prevTerm, commitIndex])];
      for (const entry of entries) parts.push(entry.bytes);
      return parts;
    },
    decode: (frame) => {
      const { from, to, term } = frame;
      const [prevIndex, prevTerm, commitIndex] = [frame.numericField(0), frame.numericField(1), frame.numericField(2)];
      const entries = readEntries(frame, 3, prevIndex, prevTerm);
      return { kind: 'append', from, to, term, prevIndex, prevTerm, commitIndex, entries };
    },
  },
  appendReply: {
    code: 6,
    encode: ({ term, success, cannotVote, diskFull, index, hintIndex, hintTerm, directoryId }) => [
      encodeHeader(encodeFlags({ yes: success, cannotVote, full: diskFull }), term, [
        index,
        hintIndex,
        hintTerm,
        directoryId,
      ]),
    ],
    decode: (frame) => {
      const { from, to, term, booleanFlag: success, cannotVote, diskFullFlag: diskFull } = frame;
      return {
        kind: 'appendReply',
        from,
        to,
        term,
        success,
        index: frame.numericField(0),
        hintIndex: frame.numericField(1),
        hintTerm: frame.numericField(2),
        directoryId: frame.numericField(3),
        cannotVote,
        diskFull,
      };
    },
  },
  heartbeat: {
    code: 7,
    encode: ({ term, clusterFull, commitIndex, directoryId, round }) => [
      encodeHeader(encodeFlags({ full: clusterFull }), term, [commitIndex, directoryId, round]),
    ],
    decode: (frame) => {
      const { from, to, term, diskFullFlag: clusterFull } = frame;
      const [commitIndex, directoryId, round] = [frame.numericField(0), frame.numericField(1), frame.numericField(2)];
      return { kind: 'heartbeat', from, to, term, commitIndex, directoryId, round, clusterFull };
    },
  },
  heartbeatReply: {
    code: 8,
    encode: ({ term, wantsCommits, cannotVote, diskFull, round, directoryId, wallMs }) => [
      encodeHeader(encodeFlags({ yes: wantsCommits, cannotVote, full: diskFull }), term, [round, directoryId, wallMs]),
    ],
    decode: (frame) => {
      const { from, to, term, booleanFlag: wantsCommits, cannotVote, diskFullFlag: diskFull } = frame;
      const [round, directoryId, wallMs] = [frame.numericField(0), frame.numericField(1), frame.numericField(2)];
      return {
        kind: 'heartbeatReply',
        from,
        to,
        term,
        round,
        directoryId,
        cannotVote,
        diskFull,
        wallMs,
        wantsCommits,
      };
    },
  },
  commit: {
    code: 9,
    encode: ({ term, index, indexTerm, commitIndex }) => [encodeHeader(0, term, [index, indexTerm, commitIndex])],
    decode: (frame) => {
      const { from, to, term } = frame;
      const [index, indexTerm, commitIndex] = [frame.numericField(0), frame.numericField(1), frame.numericField(2)];
      return { kind: 'commit', from, to, term, index, indexTerm, commitIndex };
    },
  },
  timeoutNow: {
    code: 10,
    encode: ({ term }) => [encodeHeader(0, term, [])],
    decode: ({ from, to, term }) => ({ kind: 'timeoutNow', from, to, term }),
  },
  readIndex: {
    code: 11,
    encode: ({ term, cannotVote, id, directoryId }) => [
      encodeHeader(encodeFlags({ cannotVote }), term, [id, directoryId]),
    ],
    decode: (frame) => {
      const { from, to, term, cannotVote } = frame;
      return {
        kind: 'readIndex',
        from,
        to,
        term,
        id: frame.numericField(0),
        directoryId: frame.numericField(1),
        cannotVote,
      };
    },
  },
  readIndexReply: {
    code: 12,
    // The index is sent plus one, so that -1 ("not confirmed") is encoded as 0.
    encode: ({ term, id, index }) => [encodeHeader(0, term, [id, index + 1])],
    decode: (frame) => {
      const { from, to, term } = frame;
      return { kind: 'readIndexReply', from, to, term, id: frame.numericField(0), index: frame.numericField(1) - 1 };
    },
  },
  proposal: {
    code: 13,
    encode: ({ term, bytes }) => [encodeHeader(0, term, []), bytes],
    decode: ({ term, bytes }) => ({ kind: 'proposal', term, bytes: bytes.subarray(HEADER_BYTES) }),
  },
  snapshotOffer: {
    code: 14,
    encode: ({ term, snapshotIndex, snapshotTerm }) => [encodeHeader(0, term, [snapshotIndex, snapshotTerm])],
    decode: (frame) => {
      const { from, to, term } = frame;
      return {
        kind: 'snapshotOffer',
        from,
        to,
        term,
        snapshotIndex: frame.numericField(0),
        snapshotTerm: frame.numericField(1),
      };
    },
  },
  recovering: {
    code: 15,
    encode: ({ term, directoryId }) => [encodeHeader(0, term, [directoryId])],
    decode: (frame) => {
      const { from, to, term } = frame;
      return { kind: 'recovering', from, to, term, directoryId: readDirectoryId(frame, 0) };
    },
  },
  lifecycle: {
    code: 16,
    /** `FLAG_BOOLEAN` indicates that the first configuration follows the numeric fields. */
    encode: ({ lifecycle, directoryId, nodes, first }) => {
      const numbers = [LIFECYCLE_STATUSES.indexOf(lifecycle), directoryId, nodes.length, ...nodes];
      const parts = [encodeHeader(encodeFlags({ yes: first !== null }), 0, numbers)];
      if (first !== null) parts.push(encodeConfiguration(first, 0));
      return parts;
    },
    decode: (frame) => {
      const lifecycle = LIFECYCLE_STATUSES[frame.numericField(0)];
      if (lifecycle === undefined) throw invalidMessageError(frame.from, 'has an unknown lifecycle status');
      const nodes = readNodeIds(frame, 2);
      const first = frame.booleanFlag ? decodeConfiguration(frame.bytes, numericFieldOffset(3 + nodes.length)) : null;
      return { kind: 'lifecycle', lifecycle, directoryId: readDirectoryId(frame, 1), nodes, first };
    },
  },
  membersNews: {
    code: 17,
    encode: ({ index, configuration }) => [encodeHeader(0, 0, [index]), encodeConfiguration(configuration, 0)],
    decode: (frame) => {
      const configuration = decodeConfiguration(frame.bytes, numericFieldOffset(1));
      return { kind: 'membersNews', index: frame.numericField(0), configuration };
    },
  },
  stateDigest: {
    code: 18,
    /** `FLAG_BOOLEAN` indicates that a digest is present. It is sent as two 32-bit halves. */
    encode: ({ index, digest }) => {
      const halves = [digest.slice(0, 8), digest.slice(8)].map((hex) => Number.parseInt(hex || '0', 16));
      return [encodeHeader(encodeFlags({ yes: digest !== '' }), 0, [index, ...halves])];
    },
    decode: (frame) => {
      const digest = readDigest(frame);
      return { kind: 'stateDigest', index: frame.numericField(0), digest: frame.booleanFlag ? digest : '' };
    },
  },
  sampleRequest: {
    code: 19,
    encode: () => [encodeHeader(0, 0, [])],
    decode: () => ({ kind: 'sampleRequest' }),
  },
  sampleReply: {
    code: 20,
    encode: ({ bytes }) => [encodeHeader(0, 0, []), bytes],
    decode: ({ from, bytes: all }) => {
      const bytes = all.subarray(HEADER_BYTES);
      if (bytes.length > SAMPLE_BYTES_MAX) throw invalidMessageError(from, `has a sample of ${bytes.length} bytes`);
      return { kind: 'sampleReply', bytes };
    },
  },
  latencyProbe: {
    code: 21,
    encode: ({ sentAtMs }) => [encodeHeader(0, 0, [sentAtMs])],
    decode: (frame) => ({ kind: 'latencyProbe', sentAtMs: frame.numericField(0) }),
  },
  latencyReply: {
    code: 22,
    encode: ({ sentAtMs, isBusy, declinesLeadership, roundTripsMs: times }) => {
      const numbers = [sentAtMs, Number(declinesLeadership), times.size, ...times.keys(), ...times.values()];
      return [encodeHeader(encodeFlags({ yes: isBusy }), 0, numbers)];
    },
    decode: (frame) => {
      const [sentAtMs, declinesLeadership] = [frame.numericField(0), frame.numericField(1) !== 0];
      const peers = readNodeIds(frame, 2);
      const roundTripsMs = new Map(peers.map((id, i) => [id, frame.numericField(3 + peers.length + i)]));
      return { kind: 'latencyReply', sentAtMs, isBusy: frame.booleanFlag, declinesLeadership, roundTripsMs };
    },
  },
  lock: {
    code: 23,
    encode: ({ step, id, waitedMs, turnMs, hasLostTurn, length, key }) => [
      encodeHeader(hasLostTurn ? FLAG_BOOLEAN : 0, 0, [
        LOCK_STEPS.indexOf(step),
        id,
        waitedMs,
        turnMs,
        length,
        key.length,
      ]),
      Buffer.from(key, 'latin1'),
    ],
    decode: (frame) => {
      const field = (index: number) => frame.numericField(index);
      const step = LOCK_STEPS[field(0)];
      const keyEnd = numericFieldOffset(6) + field(5);
      if (step === undefined || field(5) > KEY_BYTES_MAX || keyEnd > frame.bytes.length)
        throw invalidMessageError(frame.from, 'has an invalid step or key for a lock queue');
      const key = frame.bytes.toString('latin1', numericFieldOffset(6), keyEnd);
      const numbers = { id: field(1), waitedMs: field(2), turnMs: field(3), length: field(4) };
      return { kind: 'lock', step, key, hasLostTurn: frame.booleanFlag, ...numbers };
    },
  },
  accessReport: accessCodec('accessReport', 24),
  accessAgreement: accessCodec('accessAgreement', 25),
};

/** The rights follow the numeric fields, as a JSON array. */
function accessCodec<K extends AccessMessage['kind']>(kind: K, code: number) {
  return {
    code,
    encode({ term, rights, reference }: AccessMessage) {
      const json = Buffer.from(JSON.stringify(rights));
      const { ids } = reference;
      return [encodeHeader(0, term, [json.length, reference.term, reference.sequence, ids.length, ...ids]), json];
    },
    decode(frame: MessageReader) {
      const reference = { term: frame.numericField(1), sequence: frame.numericField(2), ids: readNodeIds(frame, 3) };
      const rights = readRights(frame, numericFieldOffset(4 + reference.ids.length), frame.numericField(0));
      return { kind, term: frame.term, rights, reference };
    },
  };
}

function voteReplyCodec<K extends 'preVoteReply' | 'voteReply'>(kind: K, code: number) {
  return {
    code,
    encode({ term, granted, cannotVote, directoryId }: PreVoteReply | VoteReply) {
      return [encodeHeader(encodeFlags({ yes: granted, cannotVote }), term, [directoryId])];
    },
    decode(frame: MessageReader) {
      const { from, to, term, booleanFlag: granted, cannotVote } = frame;
      return { kind, from, to, term, granted, directoryId: frame.numericField(0), cannotVote };
    },
  };
}

/** The code of each message kind, which is the first byte of the message. */
export const MESSAGE_KIND_CODES = Object.fromEntries(
  Object.entries(CODECS).map(([kind, { code }]) => [kind, code]),
) as Readonly<Record<Kind, number>>;

const CODECS_BY_CODE: (Codec<PeerMessage> | undefined)[] = [];
for (const codec of Object.values(CODECS)) CODECS_BY_CODE[codec.code] = codec as Codec<PeerMessage>;

/**
 * Encodes and sends a message. Returns false if it was dropped because the peer is disconnected or its send buffer is
 * full.
 */
export function sendMessage({ transport }: ReplicaContext, to: NodeId, message: PeerMessage): boolean {
  return transport.send(to, encodeMessage(message));
}

export function encodeMessage(message: PeerMessage): Buffer[] {
  // TypeScript cannot infer that the codec matches this message's kind.
  const { code, encode } = CODECS[message.kind] as Codec<PeerMessage>;
  const parts = encode(message);
  parts[0]?.writeUInt8(code);
  return parts;
}

/** @throws RaftkvError MESSAGE_INVALID if the frame is not a valid message */
export function decodeMessage(bytes: Buffer, from: NodeId, to: NodeId): PeerMessage {
  const frame = new MessageReader(bytes, from, to);
  const code = bytes.readUInt8(0);
  const codec = CODECS_BY_CODE[code];
  if (codec === undefined) throw invalidMessageError(from, `has unknown kind ${code}`);
  return codec.decode(frame);
}

function encodeFlags({ yes = false, cannotVote = false, full = false }): number {
  return (yes ? FLAG_BOOLEAN : 0) | (cannotVote ? FLAG_CANNOT_VOTE : 0) | (full ? FLAG_DISK_FULL : 0);
}

/** Encodes a message header, leaving the code byte for `encodeMessage` to fill in. */
function encodeHeader(flags: number, term: number, numbers: readonly number[]): Buffer {
  return encodeNumbers(flags << 8, term, numbers);
}

/**
 * Encodes the header layout shared by peer and snapshot messages: u32 `word`, u64 `first`, then each of `numbers` as
 * u64.
 */
export function encodeNumbers(word: number, first: number, numbers: readonly number[]): Buffer {
  const buffer = Buffer.allocUnsafe(numericFieldOffset(numbers.length));
  buffer.writeUInt32LE(word, 0);
  writeUint64(buffer, first, 4);
  let at = HEADER_BYTES;
  for (const number of numbers) {
    writeUint64(buffer, number, at);
    at += NUMERIC_FIELD_BYTES;
  }
  return buffer;
}

function numericFieldOffset(position: number): number {
  return HEADER_BYTES + position * NUMERIC_FIELD_BYTES;
}

/** A received message: parses the common header and gives bounds-checked access to the numeric fields. */
class MessageReader {
  readonly bytes: Buffer;
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: number;
  readonly booleanFlag: boolean;
  readonly cannotVote: boolean;
  readonly diskFullFlag: boolean;

  constructor(bytes: Buffer, from: NodeId, to: NodeId) {
    if (bytes.length < HEADER_BYTES) throw invalidMessageError(from, 'is truncated');
    const flags = bytes.readUInt8(1);
    this.bytes = bytes;
    this.from = from;
    this.to = to;
    this.term = readUint64(bytes, 4);
    this.booleanFlag = (flags & FLAG_BOOLEAN) !== 0;
    this.cannotVote = (flags & FLAG_CANNOT_VOTE) !== 0;
    this.diskFullFlag = (flags & FLAG_DISK_FULL) !== 0;
    if (this.term > COUNTER_VALUE_MAX) throw invalidMessageError(from, 'has a term out of range');
  }

  numericField(position: number): number {
    const at = numericFieldOffset(position);
    if (at + NUMERIC_FIELD_BYTES > this.bytes.length) throw invalidMessageError(this.from, 'is truncated');
    const value = readUint64(this.bytes, at);
    if (value > COUNTER_VALUE_MAX) throw invalidMessageError(this.from, 'has a number out of range');
    return value;
  }
}

/**
 * Reads the entries that follow an append's numeric fields, and checks that they continue from `prevIndex` and
 * `prevTerm`.
 */
function readEntries(
  { bytes, from, term }: MessageReader,
  numbers: number,
  prevIndex: number,
  prevTerm: number,
): Entry[] {
  const entries: Entry[] = [];
  let lastTerm = prevTerm;
  for (let at = numericFieldOffset(numbers); at < bytes.length; ) {
    const entry = readEntry(bytes, at);
    if (entry.index !== prevIndex + entries.length + 1)
      throw invalidMessageError(from, 'has a gap between its entries');
    if (entry.term < lastTerm || entry.term > term)
      throw invalidMessageError(from, 'has an entry with an invalid term');
    lastTerm = entry.term;
    entries.push(entry);
    at += entry.bytes.length;
  }
  const last = entries.at(-1);
  if (last !== undefined) cacheSuffixChecksum(last.bytes, bytes);
  return entries;
}

function readRights({ bytes, from }: MessageReader, start: number, length: number): Rights {
  try {
    const rights: unknown = JSON.parse(bytes.toString('utf8', start, start + length));
    if (Array.isArray(rights) && rights.every((right) => typeof right === 'string')) return toRights(rights);
  } catch {
    // Reported below.
  }
  throw invalidMessageError(from, 'has invalid rights');
}

function readDigest(frame: MessageReader): string {
  const halves = [frame.numericField(1), frame.numericField(2)];
  if (halves.some((half) => half >= 2 ** 32)) throw invalidMessageError(frame.from, 'has a digest out of range');
  return halves.map((half) => half.toString(16).padStart(8, '0')).join('');
}

/**
 * Reads a directory id and checks its range, because it may be stored in a configuration that every node must be able
 * to decode.
 */
function readDirectoryId(frame: MessageReader, position: number): number {
  const directoryId = frame.numericField(position);
  if (directoryId >= DIRECTORY_UNKNOWN) throw invalidMessageError(frame.from, 'has a directory id out of range');
  return directoryId;
}

/** Reads a list of node ids, prefixed by its length in the numeric field at `position`. */
function readNodeIds(frame: MessageReader, position: number): NodeId[] {
  const nodes: NodeId[] = [];
  const length = frame.numericField(position);
  if (length > LIFECYCLE_NODES_MAX) throw invalidMessageError(frame.from, `names ${length} nodes`);
  while (nodes.length < length) {
    const id = frame.numericField(position + 1 + nodes.length);
    if (id === NO_NODE || id > NODE_ID_MAX) throw invalidMessageError(frame.from, 'has an invalid node id');
    nodes.push(id);
  }
  return nodes;
}
