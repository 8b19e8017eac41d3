import { FIRST_LEVEL } from '../base/versions.ts';
import type { StoreIterator } from './items/store-iterator.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { MachineState } from './machine-state.ts';
import { CACHED_RESULTS_MAX, type UnfinishedCommand } from './sessions.ts';

/**
 * Computes a digest of the replicated state, which replicas compare to detect divergence. It covers all items, sessions
 * and counters, but not access times, which differ between replicas. It is computed from the data in memory, so it also
 * detects memory corruption.
 */
const KIND_ITEM = 1;
const KIND_SESSION = 2;
const KIND_COUNTERS = 3;
const KIND_LEVEL = 4;
const KIND_CLIENT_SESSION = 5;
const KIND_UNFINISHED = 6;
const KIND_SESSION_OWNER = 7;
const KIND_FLUSH_AUTHOR = 8;

/** The maximum number of items per call to `next`. This many small items take about as long as `BYTES_PER_SLICE`. */
const STEPS_PER_SLICE = 2048;
/**
 * The value bytes to digest per call to `next`, which keeps a call well under a millisecond. An inline value is never
 * split, so a call may slightly exceed this.
 */
const BYTES_PER_SLICE = 256 * 1024;

/** Computes the digest of the entire state synchronously, in time proportional to its size. */
export function digestOf(state: MachineState): string {
  const digest = new SetDigest();
  addMetadata(digest, state);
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

/** Computes the digest of a point-in-time view of the state in small slices, while the state machine keeps changing. */
export class StateDigest {
  readonly #digest = new SetDigest();
  readonly #iterator: StoreIterator;
  readonly #unfinished: UnfinishedCommand[];
  /**
   * The large value or unfinished command being digested, and the offset reached in it; null between values. These
   * bytes stay valid even if the item changes.
   */
  #value: Buffer | null = null;
  #position = 0;
  #isClosed = false;
  #isDone = false;

  /** @throws RaftkvError INVARIANT_BROKEN if a snapshot or another digest is open */
  constructor(state: MachineState) {
    this.#iterator = state.store.beginSnapshot();
    this.#unfinished = state.sessions.unfinished();
    addMetadata(this.#digest, state);
  }

  /** Whether the digest was aborted, because a snapshot started or the state was replaced. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Digests the next slice. Returns the digest as 16 hexadecimal digits once it is complete, and null until then. */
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

  /** Aborts the digest and frees its preserved items. Has no effect once the digest is complete. */
  close(): void {
    if (this.#isDone) return;
    this.#isClosed = true;
    this.#iterator.close();
  }

  /** Digests an item, leaving a large value for later steps. Returns the number of value bytes digested. */
  #digestItem(item: StoredItem): number {
    const { segment, valueAt, valueLength, largeValue } = item;
    beginItem(this.#digest, item);
    if (largeValue !== null) {
      this.#startValue(largeValue.bytes);
      return 0;
    }
    this.#digest.bytes(segment.bytes, valueAt, valueAt + valueLength).end();
    return valueLength;
  }

  #startValue(value: Buffer): void {
    this.#value = value;
    this.#position = 0;
  }

  /** Digests up to `bytesMax` more bytes of the current value. Returns the number of bytes digested. */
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

/** Digests an item's key and metadata. The caller must add the value next. */
function beginItem(digest: SetDigest, item: StoredItem): void {
  const { segment, keyAt, valueAt, valueLength, flags, expiresAtMs, tokens, cas } = item;
  digest.begin(KIND_ITEM).sizedBytes(segment.bytes, keyAt, valueAt).number(flags).number(expiresAtMs).number(tokens);
  if (typeof cas === 'number') digest.number(cas);
  else digest.text(String(cas));
  digest.number(valueLength);
}

/** Digests the metadata of an unfinished multi-part command. The caller must add its received bytes next. */
function beginUnfinished(digest: SetDigest, { proposer, totalBytes, bytes }: UnfinishedCommand): void {
  digest.begin(KIND_UNFINISHED).number(proposer).number(totalBytes).number(bytes.length);
}

/** Digests everything except items and unfinished commands. */
function addMetadata(digest: SetDigest, state: MachineState): void {
  const { sessions, clientSessions: clients, level, timeMs, flushAtMs, flushAuthor, casCounter, totalItems } = state;
  // Omitted at the first level, where the digest must match that of nodes running the first release.
  if (level > FIRST_LEVEL) digest.begin(KIND_LEVEL).number(level).end();
  // Authors are separate members, so that a state without any has the same digest as in versions that lack them.
  if (flushAuthor !== '') digest.begin(KIND_FLUSH_AUTHOR).text(flushAuthor).end();
  for (const { id, owner, epoch, last, lastUsedMs, cachedResults } of clients.values()) {
    if (owner !== '') digest.begin(KIND_SESSION_OWNER).number(id).text(owner).end();
    digest.begin(KIND_CLIENT_SESSION).number(id).number(epoch).number(last).number(lastUsedMs);
    // Only the latest cached result is digested. Like `last`, all of them are determined by the log.
    const cached = cachedResults[last % CACHED_RESULTS_MAX];
    digest.text(cached === undefined ? '' : cached.code + cached.text).end();
  }
  for (const [proposer, { sessionId, incarnation, lastSequence }] of sessions.entries()) {
    digest.begin(KIND_SESSION).number(proposer).number(sessionId).number(incarnation).number(lastSequence).end();
  }
  digest.begin(KIND_COUNTERS).number(timeMs).number(flushAtMs).number(casCounter).number(totalItems).end();
}

/**
 * An order-independent 64-bit digest of a set: the sum of the digests of its members. It detects accidental differences
 * between replicas, and is not cryptographic.
 */
class SetDigest {
  #sumA = 0;
  #sumB = 0;
  #a = 0;
  #b = 0;

  /**
   * Starts a member of the set. `kind` keeps otherwise equal members of different types from having the same digest.
   */
  begin(kind: number): this {
    this.#a = 0x811c9dc5 ^ kind;
    this.#b = 0x9e3779b9 ^ Math.imul(kind, 0x85ebca6b);
    return this;
  }

  text(text: string): this {
    return this.sizedBytes(Buffer.from(text, 'latin1'), 0, text.length);
  }

  /** Adds a byte range, prefixed with its length. */
  sizedBytes(source: Buffer, from: number, to: number): this {
    this.#mix(to - from);
    return this.bytes(source, from, to);
  }

  /** Adds a byte range without its length, so splitting the bytes across several calls gives the same digest. */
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

  /** Returns the digest as 16 hexadecimal digits. */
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

/** The MurmurHash3 finalizer: flipping any input bit flips about half of the output bits. */
function scramble(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0');
}
