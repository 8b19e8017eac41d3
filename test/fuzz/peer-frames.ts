import { createVoterConfiguration, encodeConfiguration } from '../../src/raft/state/configuration.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../src/raft/state/entry.ts';
import type { EntryKind } from '../../src/raft/state/types.ts';
import type { PeerMessage } from '../../src/replica/peers/messages.ts';
import { MESSAGE_KIND_CODES } from '../../src/replica/peers/wire.ts';
import { batchOf } from '../replica/support.ts';
import type { Random } from '../support/random.ts';

/**
 * Generates frames that a hostile peer could send: every kind of message, boundary values for each field, and payloads
 * that are valid, nearly valid or random.
 *
 * Without authentication, a sender that claims to be the leader of a later term is trusted and can write anything.
 * Frames that only a leader sends therefore never use a term that a real leader could have. Everything else is random.
 */
export interface Target {
  readonly term: number;
  readonly lastIndex: number;
  readonly commitIndex: number;
  readonly clusterId: string;
  /** Whether the sender impersonates the leader of the current term, or would be accepted as that leader. */
  readonly isFromLeader: boolean;
}

interface Shape {
  /** The number of fields that `encodeMessage` writes. */
  readonly fields: number;
  readonly isLeaders?: true;
  readonly payload?: 'entries' | 'batch' | 'configuration' | 'rights';
}

const SHAPES: Readonly<Record<PeerMessage['kind'], Shape>> = {
  preVote: { fields: 2 },
  preVoteReply: { fields: 1 },
  vote: { fields: 2 },
  voteReply: { fields: 1 },
  append: { fields: 3, isLeaders: true, payload: 'entries' },
  appendReply: { fields: 4 },
  heartbeat: { fields: 3, isLeaders: true },
  heartbeatReply: { fields: 3 },
  commit: { fields: 3, isLeaders: true },
  timeoutNow: { fields: 0, isLeaders: true },
  readIndex: { fields: 2 },
  readIndexReply: { fields: 2 },
  proposal: { fields: 0, payload: 'batch' },
  snapshotOffer: { fields: 2, isLeaders: true },
  recovering: { fields: 1 },
  lifecycle: { fields: 3, payload: 'configuration' },
  membersNews: { fields: 1, payload: 'configuration' },
  stateDigest: { fields: 3 },
  latencyProbe: { fields: 1 },
  latencyReply: { fields: 5 },
  lock: { fields: 6 },
  accessReport: { fields: 0, payload: 'rights' },
  accessAgreement: { fields: 0, payload: 'rights' },
  sampleRequest: { fields: 0 },
  sampleReply: { fields: 0, payload: 'configuration' },
};
const KINDS = Object.keys(MESSAGE_KIND_CODES) as PeerMessage['kind'][];
const UNKNOWN_CODES = [0, 1 + Math.max(...Object.values(MESSAGE_KIND_CODES)), 255];
const UNKNOWN: Shape = { fields: 2 };

/**
 * Values from 2^32 up, where high bits could be lost, and around the largest accepted and the largest exact integer.
 */
const EDGES: readonly bigint[] = [31n, 32n, 48n, 52n, 53n, 63n, 64n].flatMap((bits) => [
  2n ** bits - 2n,
  2n ** bits - 1n,
  ...(bits === 64n ? [] : [2n ** bits, 2n ** bits + 1n]),
]);
const ENTRY_KINDS: readonly EntryKind[] = ['noop', 'data', 'configuration'];
/** Elections can't have advanced the term by more than this; see `PeerGuard`. */
const TERMS_AHEAD_MAX = 2 ** 32;

export class PeerFrames {
  readonly #random: Random;

  constructor(random: Random) {
    this.#random = random;
  }

  /** Generates a frame for the main connection. */
  next(target: Target): Buffer {
    const random = this.#random;
    const kind = random.chance(0.9) ? random.pick(KINDS) : null;
    const shape = kind === null ? UNKNOWN : SHAPES[kind];
    const code = kind === null ? random.pick(UNKNOWN_CODES) : MESSAGE_KIND_CODES[kind];
    const term = this.#term(shape, target);
    const fields = Array.from({ length: shape.fields }, () => this.#number(target));
    const payload = this.#payload(shape, target, Number(fields[0] ?? 0n), Number(term));
    const head = headOf(code, random.chance(0.8) ? random.below(8) : random.below(256), [term, ...fields]);
    const frame = Buffer.concat([head, payload]);
    // Keep the kind and the term, or the mutation could produce a valid leader's frame.
    if (random.chance(0.1) && frame.length > 12) frame[12 + random.below(frame.length - 12)] = random.below(256);
    return random.chance(0.05) ? frame.subarray(0, random.below(frame.length)) : frame;
  }

  /** Generates a frame for the snapshot connection. */
  nextBulk(target: Target): Buffer {
    const random = this.#random;
    const numbers = Array.from({ length: 4 }, () => this.#number(target));
    const bytes = Buffer.alloc(4 + 8 * numbers.length + (random.chance(0.5) ? random.below(300) : 0));
    bytes.writeUInt32LE(random.below(5), 0);
    for (const [i, number] of numbers.entries()) bytes.writeBigUInt64LE(number, 4 + 8 * i);
    return random.chance(0.05) ? bytes.subarray(0, random.below(bytes.length)) : bytes;
  }

  /** The fields of a message about access come with its rights, because the first is their length. */
  #rights(target: Target): Buffer {
    const json = Buffer.from(this.#random.pick(['[]', '[""]', '["b","a","ab"]', '[1]', '{}', '["a"']));
    const fields = Buffer.alloc(4 * 8);
    for (const [i, field] of [BigInt(json.length), this.#number(target), this.#number(target)].entries())
      fields.writeBigUInt64LE(field, 8 * i);
    return Buffer.concat([fields, json]);
  }

  #number({ term, lastIndex, commitIndex }: Target): bigint {
    const random = this.#random;
    if (random.chance(0.3)) return random.pick(EDGES);
    const near = random.pick([0, 1, term, lastIndex, commitIndex]) + random.below(5) - 2;
    return BigInt(Math.max(0, near));
  }

  #term({ isLeaders }: Shape, target: Target): bigint {
    const { term, isFromLeader } = target;
    const drawn = this.#random.chance(0.9) ? BigInt(Math.max(0, term - this.#random.below(3))) : this.#number(target);
    const isPossible = drawn >= term && drawn <= term + 2 * TERMS_AHEAD_MAX;
    if (!isPossible) return drawn;
    if (isLeaders === true) return BigInt(isFromLeader ? Math.max(0, term - 1) : term);
    // This causes elections. Large term jumps have their own test.
    return BigInt(term + this.#random.below(2));
  }

  #payload({ payload }: Shape, target: Target, first: number, term: number): Buffer {
    const random = this.#random;
    if (payload === undefined) return random.chance(0.95) ? Buffer.alloc(0) : this.#noise();
    if (payload === 'configuration') return this.#configuration(target);
    if (payload === 'rights') return this.#rights(target);
    if (payload === 'batch') return this.#batch(ENTRY_HEADER_BYTES, target);
    const entries = Array.from({ length: random.below(4) }, (_, i) => {
      const kind = random.pick(ENTRY_KINDS);
      const bytes = kind === 'configuration' ? this.#configuration(target) : this.#batch(0, target);
      const place = Number.isSafeInteger(first + i + 1) ? first + i + 1 : 1;
      return sealEntry(
        Buffer.concat([Buffer.alloc(ENTRY_HEADER_BYTES), bytes]),
        kind,
        Math.min(term, target.term),
        place,
      );
    });
    return Buffer.concat(entries.map(({ bytes }) => bytes));
  }

  #batch(headroomBytes: number, target: Target): Buffer {
    const random = this.#random;
    if (random.chance(0.2)) return this.#noise();
    const sessionId = Math.min(Number(this.#number(target)), Number.MAX_SAFE_INTEGER);
    const numbers = { proposer: random.below(4), sessionId, sequence: random.below(5) };
    const batch = batchOf('forged', 'forged', numbers).subarray(ENTRY_HEADER_BYTES - headroomBytes);
    if (random.chance(0.5)) batch[random.below(batch.length)] = random.below(256);
    return batch;
  }

  #configuration({ clusterId }: Target): Buffer {
    const random = this.#random;
    const voters = Array.from({ length: 1 + random.below(4) }, (_, i) => i + 1);
    const text = encodeConfiguration(
      createVoterConfiguration(voters, [], random.chance(0.5) ? clusterId : 'f'.repeat(32)),
      0,
    );
    if (random.chance(0.5)) text[random.below(text.length)] = random.pick([...'{}[]",:0123456789-ex']).charCodeAt(0);
    return random.chance(0.1) ? this.#noise() : text;
  }

  #noise(): Buffer {
    return Buffer.from(Array.from({ length: this.#random.below(100) }, () => this.#random.below(256)));
  }
}

function headOf(code: number, flags: number, numbers: readonly bigint[]): Buffer {
  const head = Buffer.alloc(4 + 8 * numbers.length);
  head.writeUInt32LE(code | (flags << 8), 0);
  for (const [i, number] of numbers.entries()) head.writeBigUInt64LE(number, 4 + 8 * i);
  return head;
}
