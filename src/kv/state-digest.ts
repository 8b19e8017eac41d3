import { FIRST_LEVEL } from '../base/versions.ts';
import type { ClientSession, SessionsView } from './client-sessions/table.ts';
import type { Store } from './items/store.ts';
import type { StoreIterator } from './items/store-iterator.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { MachineState } from './machine-state.ts';
import type { UnfinishedCommand } from './sessions.ts';

/**
 * Computes a digest of the replicated state, which replicas compare to detect divergence. It covers all items, request
 * records, sessions and counters, but not access times, which differ between replicas. It is computed from the data in
 * memory, so it also detects memory corruption.
 */
const KIND_ITEM = 1;
const KIND_SESSION = 2;
const KIND_COUNTERS = 3;
const KIND_LEVEL = 4;
const KIND_CLIENT_SESSION = 5;
const KIND_UNFINISHED_COMMAND = 6;
const KIND_SESSION_OWNER = 7;
const KIND_FLUSH_AUTHOR = 8;
const KIND_REQUEST_RECORD = 9;
const KIND_EPOCH = 10;

/** The maximum number of items per call to `next`. This many small items take about as long as `BYTES_PER_SLICE`. */
const ITEMS_PER_SLICE = 2048;
/**
 * The value bytes to digest per call to `next`, which keeps a call well under a millisecond. An inline value is never
 * split, so a call may slightly exceed this.
 */
const BYTES_PER_SLICE = 256 * 1024;

/** Computes the digest of the entire state synchronously, in time proportional to its size. */
export function digestOf(state: MachineState): string {
  const digest = new SetDigest();
  addMetadata(digest, state);
  for (const session of state.clientSessions.values()) digestClientSession(digest, session);
  for (const command of state.sessions.unfinished()) {
    digestUnfinishedCommandMetadata(digest, command);
    digest.addBytes(command.bytes, 0, command.bytes.length).endMember();
  }
  digestStore(digest, KIND_REQUEST_RECORD, state.requestRecords.store);
  digestStore(digest, KIND_ITEM, state.store);
  return digest.toString();
}

function digestStore(digest: SetDigest, kind: number, store: Store): void {
  for (const [, item] of store.entries()) {
    digestItemMetadata(digest, kind, item);
    digest.addBytes(item.bytes, 0, item.valueLength).endMember();
  }
}

/** Computes the digest of a point-in-time view of the state in small slices, while the state machine keeps changing. */
export class StateDigest {
  readonly #digest = new SetDigest();
  readonly #iterator: StoreIterator;
  readonly #requestRecords: StoreIterator;
  readonly #unfinishedCommands: UnfinishedCommand[];
  readonly #clientSessions: SessionsView;
  /**
   * The large value or unfinished command being digested, and the offset reached in it; null between values. These
   * bytes stay valid even if the item changes.
   */
  #currentValue: Buffer | null = null;
  #currentValueOffset = 0;
  #isClosed = false;
  #isDone = false;

  /** @throws RaftkvError INVARIANT_BROKEN if a snapshot or another digest is open */
  constructor(state: MachineState) {
    this.#iterator = state.store.beginSnapshot();
    this.#requestRecords = state.requestRecords.store.beginSnapshot();
    this.#unfinishedCommands = state.sessions.unfinished();
    this.#clientSessions = state.clientSessions.beginView();
    addMetadata(this.#digest, state);
  }

  /** Whether the digest was aborted, because a snapshot started or the state was replaced. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Digests the next slice. Returns the digest as 16 hexadecimal digits once it is complete, and null until then. */
  next(): string | null {
    let bytesLeft = BYTES_PER_SLICE;
    for (let steps = ITEMS_PER_SLICE; steps > 0 && bytesLeft > 0; steps--) {
      if (this.#currentValue !== null) {
        bytesLeft -= this.#digestValueChunk(this.#currentValue, bytesLeft);
        continue;
      }
      const session = this.#clientSessions.next();
      if (session !== undefined) {
        digestClientSession(this.#digest, session);
        continue;
      }
      const command = this.#unfinishedCommands.pop();
      if (command !== undefined) {
        digestUnfinishedCommandMetadata(this.#digest, command);
        this.#startValue(command.bytes);
        continue;
      }
      const isInRecords = this.#requestRecords.isOpen;
      if (!isInRecords && !this.#iterator.isOpen) {
        this.#isDone = true;
        return this.#digest.toString();
      }
      const item = (isInRecords ? this.#requestRecords : this.#iterator).step();
      if (item !== null) bytesLeft -= this.#digestItem(isInRecords ? KIND_REQUEST_RECORD : KIND_ITEM, item);
    }
    return null;
  }

  /** Aborts the digest and frees its preserved items. Has no effect once the digest is complete. */
  close(): void {
    if (this.#isDone) return;
    this.#isClosed = true;
    this.#clientSessions.close();
    this.#iterator.close();
    this.#requestRecords.close();
  }

  /** Digests an item, leaving a large value for later steps. Returns the number of value bytes digested. */
  #digestItem(kind: number, item: StoredItem): number {
    const { segment, valueOffset, valueLength, largeValue } = item;
    digestItemMetadata(this.#digest, kind, item);
    if (largeValue !== null) {
      this.#startValue(largeValue.bytes);
      return 0;
    }
    this.#digest.addBytes(segment.bytes, valueOffset, valueOffset + valueLength).endMember();
    return valueLength;
  }

  #startValue(value: Buffer): void {
    this.#currentValue = value;
    this.#currentValueOffset = 0;
  }

  /** Digests up to `bytesMax` more bytes of the current value. Returns the number of bytes digested. */
  #digestValueChunk(value: Buffer, bytesMax: number): number {
    const from = this.#currentValueOffset;
    this.#currentValueOffset = Math.min(value.length, from + bytesMax);
    this.#digest.addBytes(value, from, this.#currentValueOffset);
    if (this.#currentValueOffset === value.length) {
      this.#digest.endMember();
      this.#currentValue = null;
    }
    return this.#currentValueOffset - from;
  }
}

/** Digests an item's key and metadata. The caller must add the value next. */
function digestItemMetadata(digest: SetDigest, kind: number, item: StoredItem): void {
  const { segment, keyOffset, valueOffset, valueLength, flags, expiresAtMs, tokens, cas } = item;
  digest
    .beginMember(kind)
    .addLengthPrefixedBytes(segment.bytes, keyOffset, valueOffset)
    .addNumber(flags)
    .addNumber(expiresAtMs)
    .addNumber(tokens);
  if (typeof cas === 'number') digest.addNumber(cas);
  else digest.addText(String(cas));
  digest.addNumber(valueLength);
}

/** Digests the metadata of an unfinished multi-part command. The caller must add its received bytes next. */
function digestUnfinishedCommandMetadata(digest: SetDigest, { proposer, totalBytes, bytes }: UnfinishedCommand): void {
  digest.beginMember(KIND_UNFINISHED_COMMAND).addNumber(proposer).addNumber(totalBytes).addNumber(bytes.length);
}

function digestClientSession(digest: SetDigest, { id, owner, epoch, last, lastUsedMs, results }: ClientSession): void {
  if (owner !== '') digest.beginMember(KIND_SESSION_OWNER).addNumber(id).addText(owner).endMember();
  digest.beginMember(KIND_CLIENT_SESSION).addNumber(id).addNumber(epoch).addNumber(last).addNumber(lastUsedMs);
  // Only the latest cached result is digested. Like `last`, all of them are determined by the log.
  const cached = results.get(0);
  digest.addText(cached === undefined ? '' : cached.code + cached.text).endMember();
}

/** Digests everything except items, request records, client sessions and unfinished commands. */
function addMetadata(digest: SetDigest, state: MachineState): void {
  const { sessions, level, timeMs, flushAtMs, flushAuthor, casCounter, totalItems } = state;
  // Omitted at the first level, where the digest must match that of nodes running the first release.
  if (level > FIRST_LEVEL) digest.beginMember(KIND_LEVEL).addNumber(level).endMember();
  // Authors are separate members, so that a state without any has the same digest as in versions that lack them.
  if (flushAuthor !== '') digest.beginMember(KIND_FLUSH_AUTHOR).addText(flushAuthor).endMember();
  const { epoch, epochStartMs } = state.requestRecords;
  if (epoch > 0) digest.beginMember(KIND_EPOCH).addNumber(epoch).addNumber(epochStartMs).endMember();
  for (const [proposer, { sessionId, incarnation, lastSequence }] of sessions.entries()) {
    digest
      .beginMember(KIND_SESSION)
      .addNumber(proposer)
      .addNumber(sessionId)
      .addNumber(incarnation)
      .addNumber(lastSequence)
      .endMember();
  }
  digest
    .beginMember(KIND_COUNTERS)
    .addNumber(timeMs)
    .addNumber(flushAtMs)
    .addNumber(casCounter)
    .addNumber(totalItems)
    .endMember();
}

/**
 * An order-independent 64-bit digest of a set: the sum of the digests of its members. It detects accidental differences
 * between replicas, and is not cryptographic.
 */
class SetDigest {
  #hashSumA = 0;
  #hashSumB = 0;
  #memberHashA = 0;
  #memberHashB = 0;

  /**
   * Starts a member of the set. `kind` keeps otherwise equal members of different types from having the same digest.
   */
  beginMember(kind: number): this {
    this.#memberHashA = 0x811c9dc5 ^ kind;
    this.#memberHashB = 0x9e3779b9 ^ Math.imul(kind, 0x85ebca6b);
    return this;
  }

  addText(latin1Text: string): this {
    return this.addLengthPrefixedBytes(Buffer.from(latin1Text, 'latin1'), 0, latin1Text.length);
  }

  /** Adds a byte range, prefixed with its length. */
  addLengthPrefixedBytes(source: Buffer, from: number, to: number): this {
    this.#mix(to - from);
    return this.addBytes(source, from, to);
  }

  /** Adds a byte range without its length, so splitting the bytes across several calls gives the same digest. */
  addBytes(source: Buffer, from: number, to: number): this {
    let a = this.#memberHashA;
    let b = this.#memberHashB;
    for (let i = from; i < to; i++) {
      const byte = source[i] ?? 0;
      a = Math.imul(a ^ byte, 0x01000193);
      b = Math.imul((b << 5) ^ (b >>> 27) ^ byte, 0xc2b2ae35);
    }
    this.#memberHashA = a;
    this.#memberHashB = b;
    return this;
  }

  addNumber(value: number): this {
    scratchDouble[0] = value;
    this.#mix(scratchDoubleWords[0] ?? 0);
    this.#mix(scratchDoubleWords[1] ?? 0);
    return this;
  }

  endMember(): void {
    this.#hashSumA =
      (this.#hashSumA + murmur3Finalize(this.#memberHashA ^ Math.imul(this.#memberHashB, 0x27d4eb2f))) | 0;
    this.#hashSumB = (this.#hashSumB + murmur3Finalize(this.#memberHashB)) | 0;
  }

  /** Returns the digest as 16 hexadecimal digits. */
  toString(): string {
    return toHex32(this.#hashSumA) + toHex32(this.#hashSumB);
  }

  #mix(word: number): void {
    this.#memberHashA = murmur3Finalize(Math.imul(this.#memberHashA ^ word, 0x01000193));
    this.#memberHashB = murmur3Finalize(
      Math.imul((this.#memberHashB << 5) ^ (this.#memberHashB >>> 27) ^ word, 0xc2b2ae35),
    );
  }
}

const scratchDouble = new Float64Array(1);
const scratchDoubleWords = new Uint32Array(scratchDouble.buffer);

/** The MurmurHash3 finalizer: flipping any input bit flips about half of the output bits. */
function murmur3Finalize(word: number): number {
  let mixed = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  mixed = Math.imul(mixed ^ (mixed >>> 13), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}

function toHex32(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0');
}
