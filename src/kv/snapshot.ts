import { RaftkvError } from '../base/errors.ts';
import { readUint64 } from '../base/uint64.ts';
import { FIRST_LEVEL, REQUEST_ID_LEVEL } from '../base/versions.ts';
import { decodeAuthor, decodeClientSessions } from './client-sessions/encoding.ts';
import { ClientSessions, LARGE_TABLE_LEVEL } from './client-sessions/table.ts';
import { INLINE_VALUE_BYTES_MAX, NewValue } from './items/new-value.ts';
import { ITEM_BYTES_CEILING, STORE_OVERHEAD_BYTES_PER_ITEM, Store } from './items/store.ts';
import type { MachineState } from './machine-state.ts';
import {
  CLOCK_BATCH_PROPOSER_ID,
  COMMAND_BYTES_MAX,
  INCARNATION_LIMIT,
  KEY_BYTES_MAX,
  TIME_MS_MAX,
} from './operations/batch.ts';
import { casFromHalves, RECACHE_WON_FLAG, STALE_FLAG } from './operations/meta.ts';
import { LargeValue } from './records/large-value.ts';
import { RequestRecords } from './request-records.ts';
import { ProposerSessions } from './sessions.ts';
import {
  CHECKSUM_BYTES,
  HEADER_BYTES,
  ITEM_HEADER_BYTES,
  levelForSnapshotVersion,
  RECORDS_HEADER_BYTES,
  REQUEST_RECORD_KIND,
  SESSION_BYTES,
  SESSION_COUNT_BYTES,
  type SnapshotIterator,
} from './snapshot-iterator.ts';
import { StateMachine } from './state-machine.ts';

/**
 * Loads a state machine from the chunks of a snapshot, rejecting any contents that a valid state could not have. The
 * format and the encoder are in snapshot-iterator.ts.
 *
 * ```
 *  stateMachine.beginSnapshot() ─▶ SnapshotIterator.next ─▶ chunks ─▶ SnapshotLoader.push … finish ─▶ a StateMachine
 *        │                          ▲ items as they were when the snapshot began (store.ts)                       │
 *        └─ continues to apply ─────┘                                          stateMachine.adopt ◀───────────────┘
 * ```
 */
export type { SnapshotIterator };

/** The fields of the first chunk, except the sessions. */
interface Header
  extends Omit<MachineState, 'store' | 'sessions' | 'clientSessions' | 'requestRecords' | 'flushAuthor'> {
  readonly items: number;
  readonly itemBytes: number;
}

const NO_BYTES = Buffer.alloc(0);

/** Builds a state machine from the chunks of a snapshot. */
export class SnapshotLoader {
  readonly #store = new Store();
  readonly #sessions = new ProposerSessions();
  readonly #clientSessions = new ClientSessions();
  /** How many client sessions the snapshot has. Null until the second chunk has been loaded. */
  #clientSessionCount: number | null = null;
  readonly #requestRecords = new RequestRecords();
  /** How many request records the snapshot has. */
  #requestRecordCount = 0;
  #flushAuthor = '';
  #header: Header | null = null;
  readonly #value = new NewValue();
  /**
   * For an item whose value continues in the next chunk: its header and key, the buffer for its value, and how much of
   * that buffer is filled.
   */
  #splitItemHeaderAndKey: Buffer | null = null;
  #splitValue = NO_BYTES;
  #splitValueFilledBytes = 0;

  /** The number of items loaded so far. */
  get items(): number {
    return this.#store.items;
  }

  /**
   * Loads the next chunk, whose file checksum must already be verified. The caller may reuse the buffer afterward.
   * @throws RaftkvError SNAPSHOT_DAMAGED or FORMAT_UNSUPPORTED, after which the loader must not be used
   */
  push(chunk: Buffer): void {
    if (chunk.length < CHECKSUM_BYTES) throw corruptError('has a chunk that is too short');
    if (this.#header === null) {
      this.#header = this.#readHeader(chunk);
      if (this.#header.level === FIRST_LEVEL) this.#clientSessionCount = 0;
    } else if (this.#clientSessionCount === null) {
      this.#clientSessionCount = this.#readSecondChunk(chunk, this.#header);
    } else if (this.#clientSessions.size < this.#clientSessionCount) {
      this.#readClientSessions(chunk, CHECKSUM_BYTES, this.#header.level);
    } else {
      this.#readItems(chunk);
    }
  }

  /**
   * Returns the loaded state machine, with `index` as its applied index. Call this after the last chunk.
   * @throws RaftkvError SNAPSHOT_DAMAGED if the snapshot is incomplete
   */
  finish(index = 0): StateMachine {
    const header = this.#header;
    const clientSessions = this.#clientSessions;
    if (header === null || this.#clientSessionCount === null) throw corruptError('is empty');
    if (clientSessions.size !== this.#clientSessionCount)
      throw corruptError(`should have ${this.#clientSessionCount} client sessions but has ${clientSessions.size}`);
    const recordCount = this.#requestRecords.store.items;
    if (recordCount !== this.#requestRecordCount)
      throw corruptError(`should have ${this.#requestRecordCount} request records but has ${recordCount}`);
    const { items, itemBytes, ...scalars } = header;
    const loadedBytes = this.#store.bytes - this.items * STORE_OVERHEAD_BYTES_PER_ITEM;
    if (this.items !== items || loadedBytes !== itemBytes || this.#splitItemHeaderAndKey !== null) {
      throw corruptError(`should have ${items} items of ${itemBytes} bytes but has ${this.items} of ${loadedBytes}`);
    }
    return new StateMachine(
      {
        store: this.#store,
        sessions: this.#sessions,
        flushAuthor: this.#flushAuthor,
        requestRecords: this.#requestRecords,
        clientSessions,
        ...scalars,
      },
      index,
    );
  }

  #readHeader(chunk: Buffer): Header {
    if (chunk.length < HEADER_BYTES) throw corruptError('has a truncated header');
    const level = levelForSnapshotVersion(chunk.readUInt32LE(4));
    const timeMs = chunk.readDoubleLE(8);
    const flushAtMs = chunk.readDoubleLE(16);
    if (!(timeMs >= 0 && timeMs <= TIME_MS_MAX)) throw corruptError('has an invalid time');
    if (!(flushAtMs > timeMs)) throw corruptError('has a delayed flush in the past');
    const [casCounter = 0, totalItems = 0, items = 0, itemBytes = 0] = [24, 32, 40, 48].map((at) => {
      const number = readUint64(chunk, at);
      if (!Number.isSafeInteger(number)) throw corruptError('has a number out of range');
      return number;
    });
    this.#readSessions(chunk);
    return { level, timeMs, flushAtMs, casCounter, totalItems, items, itemBytes };
  }

  #readSessions(chunk: Buffer): void {
    const count = chunk.readUInt32LE(56);
    if (chunk.readUInt32LE(60) !== 0) throw corruptError('has reserved bits set');
    if (chunk.length !== HEADER_BYTES + count * SESSION_BYTES) throw corruptError('has a header of the wrong length');
    for (let at = HEADER_BYTES; at < chunk.length; at += SESSION_BYTES) {
      const proposer = chunk.readUInt32LE(at);
      const sessionId = readUint64(chunk, at + 8);
      const incarnation = readUint64(chunk, at + 16);
      const lastSequence = readUint64(chunk, at + 24);
      const isValid =
        proposer !== CLOCK_BATCH_PROPOSER_ID && sessionId > 0 && incarnation > 0 && incarnation < INCARNATION_LIMIT;
      if (!isValid || !Number.isSafeInteger(sessionId) || !Number.isSafeInteger(lastSequence)) {
        throw corruptError('has an invalid session');
      }
      if (chunk.readUInt32LE(at + 4) !== 0) throw corruptError('has reserved bits set');
      this.#sessions.load(proposer, { sessionId, incarnation, lastSequence });
    }
    if (this.#sessions.size !== count) throw corruptError('has two sessions for the same node');
  }

  /** Returns the number of client sessions in the snapshot. */
  #readSecondChunk(chunk: Buffer, { level, timeMs, flushAtMs }: Header): number {
    const flush = decodeAuthor(chunk, CHECKSUM_BYTES, level);
    if (flush === null || (flush.author !== '' && flushAtMs === Number.POSITIVE_INFINITY))
      throw corruptError('has an invalid author of a delayed flush');
    this.#flushAuthor = flush.author;
    if (level < LARGE_TABLE_LEVEL) {
      this.#readClientSessions(chunk, flush.end, level);
      return this.#clientSessions.size;
    }
    const recordsAt = flush.end + SESSION_COUNT_BYTES;
    if (chunk.length !== recordsAt + (level < REQUEST_ID_LEVEL ? 0 : RECORDS_HEADER_BYTES))
      throw corruptError('has an invalid client session count');
    if (level >= REQUEST_ID_LEVEL) this.#readRecordsHeader(chunk, recordsAt, timeMs);
    return chunk.readUInt32LE(flush.end);
  }

  #readRecordsHeader(chunk: Buffer, at: number, timeMs: number): void {
    const epochStartMs = chunk.readDoubleLE(at + 8);
    if (!(epochStartMs >= 0 && epochStartMs <= timeMs)) throw corruptError('has an invalid epoch of request records');
    this.#requestRecordCount = chunk.readUInt32LE(at);
    this.#requestRecords.epoch = chunk.readUInt32LE(at + 4);
    this.#requestRecords.epochStartMs = epochStartMs;
  }

  #readClientSessions(chunk: Buffer, at: number, level: number): void {
    if (!decodeClientSessions(chunk, at, level, this.#clientSessions))
      throw corruptError('has an invalid client session');
  }

  #readItems(chunk: Buffer): void {
    let at = CHECKSUM_BYTES;
    if (this.#splitItemHeaderAndKey !== null) at = this.#readSplitValue(chunk, this.#splitItemHeaderAndKey, at);
    while (at < chunk.length) {
      if (at + ITEM_HEADER_BYTES > chunk.length) throw corruptError('has a truncated item');
      const valueAt = at + ITEM_HEADER_BYTES + chunk.readUInt8(at);
      const valueLength = chunk.readUInt32LE(at + 8);
      if (valueLength > ITEM_BYTES_CEILING) throw corruptError('has an item with an invalid value length');
      if (valueAt > chunk.length) throw corruptError('has an item whose key is truncated');
      if (valueAt + valueLength > chunk.length) {
        this.#splitItemHeaderAndKey = Buffer.from(chunk.subarray(at, valueAt));
        this.#splitValue = Buffer.allocUnsafeSlow(valueLength);
        this.#splitValueFilledBytes = 0;
        at = this.#readSplitValue(chunk, this.#splitItemHeaderAndKey, valueAt);
      } else {
        this.#loadItem(chunk, at, this.#value.setToBytes(chunk, valueAt, valueAt + valueLength));
        at = valueAt + valueLength;
      }
    }
  }

  /** Continues reading a value that spans chunks, and loads `item` once it is complete. Returns the end offset. */
  #readSplitValue(chunk: Buffer, item: Buffer, at: number): number {
    const value = this.#splitValue;
    const copied = chunk.copy(value, this.#splitValueFilledBytes, at);
    this.#splitValueFilledBytes += copied;
    if (this.#splitValueFilledBytes < value.length) return at + copied;
    const isLarge = value.length > INLINE_VALUE_BYTES_MAX;
    this.#loadItem(
      item,
      0,
      isLarge ? this.#value.setToLargeValue(LargeValue.of(value)) : this.#value.setToBytes(value, 0, value.length),
    );
    this.#splitValue = NO_BYTES;
    this.#splitItemHeaderAndKey = null;
    return at + copied;
  }

  /** Inserts the item whose header and key start at offset `at` of `bytes`. */
  #loadItem(bytes: Buffer, at: number, value: NewValue): void {
    const keyAt = at + ITEM_HEADER_BYTES;
    const head = bytes.readUInt32LE(at);
    if (head === 0 && this.#header?.level !== FIRST_LEVEL) {
      this.#loadUnfinishedCommand(bytes.readUInt32LE(at + 4), bytes.readUInt32LE(at + 12), value);
      return;
    }
    const keyLength = head & 0xff;
    const isRecord = head >>> 16 === REQUEST_RECORD_KIND && this.#requestRecordCount > 0;
    const store = isRecord ? this.#requestRecords.store : this.#store;
    const tokens = isRecord ? (head >>> 8) & 0xff : head >>> 8;
    const cas = casFromHalves(bytes.readUInt32LE(at + 12), bytes.readUInt32LE(at + 16));
    const expiresAtMs = bytes.readDoubleLE(at + 20);
    const accessedAtSeconds = bytes.readDoubleLE(at + 28);
    // An item's `tokens` includes its kind, so this also rejects an unknown kind.
    if (tokens > (STALE_FLAG | RECACHE_WON_FLAG)) throw corruptError('has an item with unknown tokens');
    if (keyLength === 0 || keyLength > KEY_BYTES_MAX) throw corruptError('has an item with an invalid key length');
    // Expired items are removed lazily, so a snapshot may contain expiration times in the past.
    if (!(expiresAtMs > 0)) throw corruptError('has an item with an invalid expiration time');
    if (!Number.isFinite(accessedAtSeconds)) throw corruptError('has an item with an invalid access time');
    const keyEnd = keyAt + keyLength;
    if (store.find(bytes, keyAt, keyEnd) !== undefined) throw corruptError('has two items with the same key');
    const flags = bytes.readUInt32LE(at + 4);
    const item = store.insert(bytes, keyAt, keyEnd, value, flags, expiresAtMs, cas, 0);
    if (isRecord) this.#requestRecords.onInserted(item);
    item.tokens = tokens;
    item.accessedAtSeconds = accessedAtSeconds;
  }

  #loadUnfinishedCommand(proposer: number, totalBytes: number, { bytes, start, end }: NewValue): void {
    const isExpected = this.#sessions.get(proposer) !== undefined && !this.#sessions.hasUnfinishedCommand(proposer);
    if (!isExpected || end - start >= totalBytes || totalBytes > COMMAND_BYTES_MAX)
      throw corruptError('has an invalid unfinished command');
    this.#sessions.addPart(proposer, totalBytes, 0, bytes, start, end);
  }
}

function corruptError(problem: string): RaftkvError {
  const remedy = 'The state was not changed. Use another snapshot, or let the node fetch one from its peers.';
  return new RaftkvError('SNAPSHOT_DAMAGED', `the snapshot ${problem}`, remedy);
}
