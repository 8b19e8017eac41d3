import { crc32 } from 'node:zlib';
import { cachedViewOf, copyBytes } from '../base/bytes.ts';
import { RaftkvError } from '../base/errors.ts';
import { writeUint64 } from '../base/uint64.ts';
import { assertLevelSupported, FIRST_LEVEL, REQUEST_ID_LEVEL } from '../base/versions.ts';
import { encodeAuthor, encodeClientSessions } from './client-sessions/encoding.ts';
import { LARGE_TABLE_LEVEL, type SessionsView } from './client-sessions/table.ts';
import type { StoreIterator } from './items/store-iterator.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { MachineState } from './machine-state.ts';
import { KEY_BYTES_MAX } from './operations/batch.ts';
import { WordField } from './records/segment.ts';
import type { UnfinishedCommand } from './sessions.ts';

/**
 * Encodes the state machine as a snapshot, which is a sequence of chunks. All fields are little-endian. The enclosing
 * file has a checksum for each chunk, seeded with the previous chunk's checksum (storage/snapshots/format.ts). In
 * version 2, each chunk also starts with such a checksum, which only the first release verifies. From version 5 on,
 * that field is 0.
 *
 * ```
 * the first chunk:
 *  0  u32 crc           CRC-32 of the rest of the chunk
 *  4  u32 version       2 at the first cluster level; otherwise the cluster level (docs/internals/formats.md)
 *  8  f64 timeMs        cluster time
 * 16  f64 flushAtMs     when the pending delayed flush is due; Infinity for none
 * 24  u64 casCounter    the most recently generated CAS value
 * 32  u64 totalItems    number of times that an item was stored
 * 40  u64 items         number of items in the chunks that follow
 * 48  u64 itemBytes     bytes of their keys and values together
 * 56  u32 sessions      number of proposer sessions
 * 60  u32 zero
 * 64  sessions, each:
 *      0  u32 proposer
 *      4  u32 zero
 *      8  u64 sessionId
 *     16  u64 incarnation
 *     24  u64 lastSequence
 *
 * from version 5 on, the second chunk:
 *  0  u32 zero
 *  4  from version 6 on, the author of the pending delayed flush: u16 length (0: none), user name
 *  …  from version 7 on, u32 number of client sessions. Before, the client sessions themselves, each:
 *      0  u64 id
 *      8  u64 epoch
 *     16  u64 last
 *     24  f64 lastUsedMs
 *     32  u32 count         number of cached results; they are stored oldest first and end with write `last`
 *     36  from version 6 on, the owner: u16 length (0: none), user name
 *      …  cached results, each: u8 code (0: none), u8 length of the text, text
 *  …  from version 10 on: u32 number of request records, u32 epoch, f64 epochStartMs (request-records.ts)
 *
 * from version 7 on, as many chunks as the client sessions need:
 *  0  u32 zero
 *  4  whole client sessions as above, but the texts are packed: byte 128 + n stands for the two digits of n, and
 *     byte 228 repeats the text from the last comma on
 *
 * all remaining chunks:
 *  0  u32 crc           CRC-32 of the rest of the chunk, seeded with the previous chunk's crc
 *  4  if the previous chunk ended in the middle of a value: the continuation of that value
 *  …  items, in no particular order, each:
 *      0  u8  keyLength
 *      1  u8  tokens             STALE and WON (meta.ts)
 *      2  u16 kind               0 for an item; from version 10 on, 1 for a request record
 *      4  u32 flags
 *      8  u32 valueLength
 *     12  u32 casHigh
 *     16  u32 casLow
 *     20  f64 expiresAtMs        Infinity for never
 *     28  f64 accessedAtSeconds  at the node that wrote the snapshot (operations/operations.ts)
 *     36  key, value: a chunk may end within the value, but not within the key
 *  From version 5 on, an item without a key is an unfinished multi-part command (operations/batch.ts). Its value is
 *  the bytes received so far, `flags` is the proposer, `casHigh` is the total length, and all other fields are zero.
 * ```
 */
const OLDEST_SNAPSHOT_VERSION = 2;

/** The snapshot version follows the cluster level, so a binary that does not support the level rejects the snapshot. */
function snapshotVersionForLevel(level: number): number {
  return level === FIRST_LEVEL ? OLDEST_SNAPSHOT_VERSION : level;
}

/**
 * Returns the cluster level that corresponds to a snapshot version.
 * @throws RaftkvError FORMAT_UNSUPPORTED if this binary does not support the version
 */
export function levelForSnapshotVersion(version: number): number {
  if (version === OLDEST_SNAPSHOT_VERSION) return FIRST_LEVEL;
  if (version <= FIRST_LEVEL)
    throw new RaftkvError('FORMAT_UNSUPPORTED', `no release writes snapshots of version ${version}`);
  assertLevelSupported(version, 'the snapshot');
  return version;
}

export const CHECKSUM_BYTES = 4;
export const HEADER_BYTES = 64;
export const SESSION_BYTES = 32;
export const SESSION_COUNT_BYTES = 4;
export const RECORDS_HEADER_BYTES = 16;
export const ITEM_HEADER_BYTES = 36;
export const REQUEST_RECORD_KIND = 1;
/** The free space that a chunk needs to start another item: an item header and the longest key. */
const ITEM_HEADER_AND_KEY_BYTES_MAX = ITEM_HEADER_BYTES + KEY_BYTES_MAX;

/**
 * The maximum number of records that one call to `next` examines. Dead records and items that were already returned are
 * skipped, so without this limit a call could run for a long time and still produce a nearly empty chunk.
 */
const RECORDS_PER_CHUNK_MAX = 4096;
const NO_BYTES = Buffer.alloc(0);
/** The smallest chunk size that `next` accepts. A smaller chunk could not hold the start of an item. */
const CHUNK_BYTES_MIN = CHECKSUM_BYTES + ITEM_HEADER_AND_KEY_BYTES_MAX;

/** Encodes a point-in-time view of the state, chunk by chunk, while the state machine keeps changing. */
export class SnapshotIterator {
  /** The number of items in the whole snapshot. */
  readonly items: number;
  readonly #iterator: StoreIterator;
  readonly #requestRecords: StoreIterator;
  readonly #unfinishedCommands: UnfinishedCommand[];
  readonly #clientSessions: SessionsView;
  readonly #level: number;
  /** The next header chunk to return before the items; null once all have been returned. */
  #nextHeaderChunk: Buffer | null;
  #secondChunk: Buffer | null;
  /** The end of a value that did not fit into the previous chunk. The next chunk starts with it. */
  #valueRemainder: Buffer = NO_BYTES;
  /** The checksum of the previous chunk; null if this snapshot version has no checksums of its own. */
  #previousChunkCrc: number | null;
  /**
   * One buffer is reused for all chunks. Allocating one per chunk would trigger several full garbage collections during
   * a large snapshot, each of which stalls the node.
   */
  #chunk = Buffer.alloc(0);
  #stage: 'open' | 'ended' | 'closed' = 'open';

  /** @throws RaftkvError INVARIANT_BROKEN if another snapshot is open */
  constructor(state: MachineState) {
    this.#iterator = state.store.beginSnapshot();
    this.items = this.#iterator.itemsLeft;
    this.#requestRecords = state.requestRecords.store.beginSnapshot();
    this.#unfinishedCommands = state.sessions.unfinished();
    this.#clientSessions = state.clientSessions.beginView();
    this.#level = state.level;
    this.#nextHeaderChunk = encodeHeaderChunk(state, this.#iterator);
    this.#previousChunkCrc = state.level === FIRST_LEVEL ? 0 : null;
    this.#secondChunk = state.level === FIRST_LEVEL ? null : secondChunkOf(state, this.#clientSessions);
  }

  /** True until `next` returns null or `close` is called. */
  get isOpen(): boolean {
    return this.#stage === 'open';
  }

  /**
   * Returns the next chunk, which is valid until the next call, or null after the last chunk. `bytesMax` limits the
   * size of item chunks, and so the work per call. It does not apply to header chunks; the first has `SESSION_BYTES`
   * for each node that has ever proposed a write. A chunk of client sessions may exceed it by one session.
   * @throws RaftkvError INVARIANT_BROKEN if the iterator was closed early, or if `bytesMax` is too small
   */
  next(bytesMax: number): Buffer | null {
    if (bytesMax < CHUNK_BYTES_MIN) throw invariantError(`was asked for a chunk of ${bytesMax} bytes`);
    if (this.#stage === 'closed') throw invariantError('was asked for a chunk after it was closed');
    const header = this.#nextHeaderChunk;
    if (header !== null) {
      this.#nextHeaderChunk = this.#secondChunk;
      this.#secondChunk = null;
      return this.#addChecksum(header);
    }
    if (this.#clientSessions.sessionsLeft > 0)
      return chunkOf(encodeClientSessions(this.#clientSessions, this.#level, bytesMax - CHECKSUM_BYTES));
    const hasItems = this.#requestRecords.isOpen || this.#iterator.isOpen;
    if (this.#valueRemainder.length === 0 && this.#unfinishedCommands.length === 0 && !hasItems) {
      this.#stage = 'ended';
      return null;
    }
    if (this.#chunk.length !== bytesMax) this.#chunk = Buffer.allocUnsafeSlow(bytesMax);
    return this.#addChecksum(this.#chunk.subarray(0, this.#fill(this.#chunk)));
  }

  /** Aborts the snapshot and frees its preserved items. Has no effect after `next` has returned null. */
  close(): void {
    if (this.#stage === 'ended') return;
    this.#stage = 'closed';
    this.#nextHeaderChunk = null;
    this.#valueRemainder = NO_BYTES;
    this.#clientSessions.close();
    this.#iterator.close();
    this.#requestRecords.close();
  }

  /**
   * Fills the chunk with the remainder of the previous value, then unfinished commands, then request records or items.
   * Returns the number of bytes used.
   */
  #fill(chunk: Buffer): number {
    const view = cachedViewOf(chunk);
    const isInRecords = this.#requestRecords.isOpen;
    const iterator = isInRecords ? this.#requestRecords : this.#iterator;
    let at = this.#writeValue(chunk, this.#valueRemainder, CHECKSUM_BYTES);
    while (at + ITEM_HEADER_AND_KEY_BYTES_MAX <= chunk.length) {
      const command = this.#unfinishedCommands.pop();
      if (command === undefined) break;
      chunk.fill(0, at, at + ITEM_HEADER_BYTES);
      view.setUint32(at + 4, command.proposer, true);
      view.setUint32(at + 8, command.bytes.length, true);
      view.setUint32(at + 12, command.totalBytes, true);
      at = this.#writeValue(chunk, command.bytes, at + ITEM_HEADER_BYTES);
    }
    for (
      let steps = 0;
      steps < RECORDS_PER_CHUNK_MAX && iterator.isOpen && at + ITEM_HEADER_AND_KEY_BYTES_MAX <= chunk.length;
      steps++
    ) {
      const item = iterator.step();
      if (item === null) continue;
      writeItemHeader(view, at, item);
      if (isInRecords) view.setUint16(at + 2, REQUEST_RECORD_KIND, true);
      at = this.#writeKeyAndValue(chunk, item, at + ITEM_HEADER_BYTES);
    }
    return at;
  }

  #writeKeyAndValue(chunk: Buffer, item: StoredItem, at: number): number {
    const { segment, keyOffset, valueOffset, valueLength, largeValue } = item;
    const fitsInChunk = largeValue === null && at + valueOffset - keyOffset + valueLength <= chunk.length;
    const end = fitsInChunk ? valueOffset + valueLength : valueOffset;
    copyBytes(segment.bytes, keyOffset, end, chunk, at);
    const keyEnd = at + end - keyOffset;
    // Copy an inline value, because the item may change before the remainder is written to the next chunk.
    return fitsInChunk ? keyEnd : this.#writeValue(chunk, largeValue?.bytes ?? Buffer.from(item.bytes), keyEnd);
  }

  /** Writes as much of the value as fits and saves the remainder for the next chunk. Returns the end offset. */
  #writeValue(chunk: Buffer, value: Buffer, at: number): number {
    const written = value.copy(chunk, at);
    this.#valueRemainder = value.subarray(written);
    return at + written;
  }

  #addChecksum(chunk: Buffer): Buffer {
    if (this.#previousChunkCrc !== null)
      this.#previousChunkCrc = crc32(chunk.subarray(CHECKSUM_BYTES), this.#previousChunkCrc);
    chunk.writeUInt32LE(this.#previousChunkCrc ?? 0, 0);
    return chunk;
  }
}

function encodeHeaderChunk(state: MachineState, iterator: StoreIterator): Buffer {
  const { sessions } = state;
  const bytes = Buffer.alloc(HEADER_BYTES + sessions.size * SESSION_BYTES);
  bytes.writeUInt32LE(snapshotVersionForLevel(state.level), 4);
  bytes.writeDoubleLE(state.timeMs, 8);
  bytes.writeDoubleLE(state.flushAtMs, 16);
  writeUint64(bytes, state.casCounter, 24);
  writeUint64(bytes, state.totalItems, 32);
  writeUint64(bytes, iterator.itemsLeft, 40);
  writeUint64(bytes, iterator.bytesLeft, 48);
  bytes.writeUInt32LE(sessions.size, 56);
  let at = HEADER_BYTES;
  for (const [proposer, { sessionId, incarnation, lastSequence }] of sessions.entries()) {
    bytes.writeUInt32LE(proposer, at);
    writeUint64(bytes, sessionId, at + 8);
    writeUint64(bytes, incarnation, at + 16);
    writeUint64(bytes, lastSequence, at + 24);
    at += SESSION_BYTES;
  }
  return bytes;
}

function secondChunkOf({ flushAuthor, level, requestRecords }: MachineState, sessions: SessionsView): Buffer {
  const author = encodeAuthor(flushAuthor, level);
  if (level < LARGE_TABLE_LEVEL)
    return chunkOf([author, ...encodeClientSessions(sessions, level, Number.POSITIVE_INFINITY)]);
  const count = Buffer.alloc(SESSION_COUNT_BYTES);
  count.writeUInt32LE(sessions.sessionsLeft);
  if (level < REQUEST_ID_LEVEL) return chunkOf([author, count]);
  const records = Buffer.alloc(RECORDS_HEADER_BYTES);
  records.writeUInt32LE(requestRecords.store.items, 0);
  records.writeUInt32LE(requestRecords.epoch, 4);
  records.writeDoubleLE(requestRecords.epochStartMs, 8);
  return chunkOf([author, count, records]);
}

function chunkOf(parts: readonly Uint8Array[]): Buffer {
  return Buffer.concat([Buffer.alloc(CHECKSUM_BYTES), ...parts]);
}

function writeItemHeader(view: DataView, at: number, item: StoredItem): void {
  const { segment, recordOffset } = item;
  view.setUint32(at, item.keyLength | (item.tokens << 8), true);
  view.setUint32(at + 4, item.flags, true);
  view.setUint32(at + 8, item.valueLength, true);
  view.setUint32(at + 12, segment.word(recordOffset, WordField.casHigh), true);
  view.setUint32(at + 16, segment.word(recordOffset, WordField.casLow), true);
  view.setFloat64(at + 20, item.expiresAtMs, true);
  view.setFloat64(at + 28, item.accessedAtSeconds, true);
}

function invariantError(problem: string): RaftkvError {
  return new RaftkvError('INVARIANT_BROKEN', `a snapshot of the state ${problem}`);
}
