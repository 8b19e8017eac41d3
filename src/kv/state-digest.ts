import { FIRST_LEVEL } from '../base/versions.ts';
import type { StoreIterator } from './items/store-iterator.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { MachineState } from './machine-state.ts';
import { CACHED_RESULTS_MAX, type UnfinishedCommand } from './sessions.ts';

/**
 * The digest of the replicated state: of all items, sessions and counters, but not of access times, which differ
 * between replicas. It is computed from what is in memory, so it also finds an item that memory has corrupted.
 */
const KIND_ITEM = 1;
const KIND_SESSION = 2;
const KIND_COUNTERS = 3;
const LEVEL = 4;
const KIND_CLIENT_SESSION = 5;
const KIND_UNFINISHED = 6;

/** Items that one call of `next` looks at: as many short ones take about as long as `BYTES_PER_SLICE` of one. */
const STEPS_PER_SLICE = 2048;
/**
 * Bytes of values that one call of `next` digests, and the rest of a
 * short one: about a quarter of a millisecond, at 1 ns each.
 */
const BYTES_PER_SLICE = 256 * 1024;

/** The digest of the whole state as it is now. Takes time proportional to its size. */
export function digestOf(state: MachineState): string {
  const digest = new SetDigest();
  addRest(digest, state);
  for (const command of state.sessions.unfinished()) {
    beginUnfinished(digest, command);
    digest.bytes(command.bytes, 0, command.bytes.length).end();
  }
  for (const [, item] of state.store.entries()) {
    beginItem(digest, item);
    digest.bytes(item.bytes, 0, item.valueLength).end();
  }
  return digest.toString();
}

/**
 * Computes the digest of the state as it was at one moment, slice by
 * slice, while the state machine continues to change.
 */
export class StateDigest {
  readonly #digest = new SetDigest();
  readonly #iterator: StoreIterator;
  readonly #unfinished: UnfinishedCommand[];
  /**
   * The long value or unfinished command that is being digested, and how far that is; null between two of them. The
   * item itself may change.
   */
  #value: Buffer | null = null;
  #position = 0;
  #isClosed = false;
  #isDone = false;

  /** @throws RaftkvError INVARIANT_BROKEN if a snapshot or another digest is open */
  constructor(state: MachineState) {
    this.#iterator = state.store.beginSnapshot();
    this.#unfinished = state.sessions.unfinished();
    addRest(this.#digest, state);
  }

  /** Whether it was closed before its end, because a snapshot began or another state took the place of this one. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Digests the next slice. Returns the digest, 16 hexadecimal digits, once all is digested; until then null. */
  next(): string | null {
    let bytesLeft = BYTES_PER_SLICE;
    for (let steps = STEPS_PER_SLICE; steps > 0 && bytesLeft > 0; steps--) {
      if (this.#value !== null) {
        bytesLeft -= this.#digestValueChunk(this.#value, bytesLeft);
        continue;
      }
      const command = this.#unfinished.pop();
      if (command !== undefined) {
        beginUnfinished(this.#digest, command);
        this.#startValue(command.bytes);
        continue;
      }
      if (!this.#iterator.isOpen) {
        this.#isDone = true;
        return this.#digest.toString();
      }
      const item = this.#iterator.step();
      if (item !== null) bytesLeft -= this.#digestItem(item);
    }
    return null;
  }

  /** Ends the work and frees what it still needed. No effect after the end. */
  close(): void {
    if (this.#isDone) return;
    this.#isClosed = true;
    this.#iterator.close();
  }

  /** Digests an item, but only begins one with a long value. Returns how many bytes of the value it has digested. */
  #digestItem(item: StoredItem): number {
    const { segment, valueAt, valueLength, longValue } = item;
    beginItem(this.#digest, item);
    if (longValue !== null) {
      this.#startValue(longValue.bytes);
      return 0;
    }
    this.#digest.bytes(segment.bytes, valueAt, valueAt + valueLength).end();
    return valueLength;
  }

  #startValue(value: Buffer): void {
    this.#value = value;
    this.#position = 0;
  }

  /** Digests at most `bytesMax` of the long value. Returns how many. */
  #digestValueChunk(value: Buffer, bytesMax: number): number {
    const from = this.#position;
    this.#position = Math.min(value.length, from + bytesMax);
    this.#digest.bytes(value, from, this.#position);
    if (this.#position === value.length) {
      this.#digest.end();
      this.#value = null;
    }
    return this.#position - from;
  }
}

/** Digests all of an item but its value, which must follow. */
function beginItem(digest: SetDigest, item: StoredItem): void {
  const { segment, keyAt, valueAt, valueLength, flags, expiresAtMs, tokens, cas } = item;
  digest.begin(KIND_ITEM).sizedBytes(segment.bytes, keyAt, valueAt).number(flags).number(expiresAtMs).number(tokens);
  if (typeof cas === 'number') digest.number(cas);
  else digest.text(String(cas));
  digest.number(valueLength);
}

/** Digests all of a command that comes in parts but the bytes that have come, which must follow. */
function beginUnfinished(digest: SetDigest, { proposer, totalBytes: total, bytes }: UnfinishedCommand): void {
  digest.begin(KIND_UNFINISHED).number(proposer).number(total).number(bytes.length);
}

/** Digests all but the items and unfinished commands. */
function addRest(digest: SetDigest, state: MachineState): void {
  const { sessions, clients, level, timeMs, flushAtMs, casCounter, totalItems } = state;
  // The digest of a state of the first level is that of the first release, with which this node compares it.
  if (level > FIRST_LEVEL) digest.begin(LEVEL).number(level).end();
  for (const { id, epoch: way, last, lastUsedMs: usedMs, cachedResults: answers } of clients.values()) {
    digest.begin(KIND_CLIENT_SESSION).number(id).number(way).number(last).number(usedMs);
    // The last answer stands for all: each follows from the log, as `last` does.
    const cached = answers[last % CACHED_RESULTS_MAX];
    digest.text(cached === undefined ? '' : cached.code + cached.text).end();
  }
  for (const [proposer, { sessionId, incarnation, lastSequence }] of sessions.entries()) {
    digest.begin(KIND_SESSION).number(proposer).number(sessionId).number(incarnation).number(lastSequence).end();
  }
  digest.begin(KIND_COUNTERS).number(timeMs).number(flushAtMs).number(casCounter).number(totalItems).end();
}

/**
 * A 64-bit digest of a set, for comparing replicas: the sum of the digests of its members, so their order does not
 * matter. It detects accidental differences; it is not cryptographic.
 */
class SetDigest {
  #sumA = 0;
  #sumB = 0;
  #a = 0;
  #b = 0;

  /** Begins a member of the set. Members of different `kind` have different digests, even if all else is equal. */
  begin(kind: number): this {
    this.#a = 0x811c9dc5 ^ kind;
    this.#b = 0x9e3779b9 ^ Math.imul(kind, 0x85ebca6b);
    return this;
  }

  text(text: string): this {
    return this.sizedBytes(Buffer.from(text, 'latin1'), 0, text.length);
  }

  /** Adds bytes and how many they are. */
  sizedBytes(source: Buffer, from: number, to: number): this {
    this.#mix(to - from);
    return this.bytes(source, from, to);
  }

  /** Adds the bytes between two positions. Bytes in several parts give the same digest as in one. */
  bytes(source: Buffer, from: number, to: number): this {
    let a = this.#a;
    let b = this.#b;
    for (let i = from; i < to; i++) {
      const byte = source[i] ?? 0;
      a = Math.imul(a ^ byte, 0x01000193);
      b = Math.imul((b << 5) ^ (b >>> 27) ^ byte, 0xc2b2ae35);
    }
    this.#a = a;
    this.#b = b;
    return this;
  }

  number(value: number): this {
    doubles[0] = value;
    this.#mix(words[0] ?? 0);
    this.#mix(words[1] ?? 0);
    return this;
  }

  end(): void {
    this.#sumA = (this.#sumA + scramble(this.#a ^ Math.imul(this.#b, 0x27d4eb2f))) | 0;
    this.#sumB = (this.#sumB + scramble(this.#b)) | 0;
  }

  /** 16 hexadecimal digits. */
  toString(): string {
    return hex(this.#sumA) + hex(this.#sumB);
  }

  #mix(word: number): void {
    this.#a = scramble(Math.imul(this.#a ^ word, 0x01000193));
    this.#b = scramble(Math.imul((this.#b << 5) ^ (this.#b >>> 27) ^ word, 0xc2b2ae35));
  }
}

const doubles = new Float64Array(1);
const words = new Uint32Array(doubles.buffer);

/** The finalizer of MurmurHash3: a change of any input bit changes about half of the output bits. */
function scramble(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0');
}
