import { KEY_BYTES_MAX } from '../operations/batch.ts';
import { ASCENDING, type Direction } from './direction.ts';
import type { ChangeOffset } from './recent-changes.ts';
import type { Store } from './store.ts';
import type { StoredItem } from './stored-item.ts';

/** Reads selected items in key order and in bounded steps, for listings and for subscribers that mirror the store. */

/** The items covered by a listing or a mirror: a single key, or all keys with a given prefix. */
export interface KeySelection {
  readonly key: Buffer;
  /** Whether `key` must match exactly rather than as a prefix. */
  readonly isExact: boolean;
  /** Whether a prefix selects only locks. Not for mirrors. */
  readonly isLocksOnly?: boolean;
  /** Ascending by default, and always for mirrors. */
  readonly direction?: Direction;
}

/** Receives the items of a listing or a mirror. An item replaces any earlier item with the same key. */
export interface ItemWriter {
  /** Whether the writer has used up its budget for this step. */
  readonly isFull: boolean;
  /** The byte budget of one step. It also limits the memory for changed keys that are waiting to be written. */
  readonly bytesMax: number;
  /** Reports that an expired item was skipped, so that the time spent on it counts against the step's budget. */
  onExpiredItemSkipped(): void;
  item(item: StoredItem): void;
  /** Reports a changed item, or a removed one (null). Within a step, changes come before all other items. */
  changed(key: string, item: StoredItem | null): void;
  /** Discards everything written so far, because the store has dropped changes that the mirror has not yet seen. */
  restart(): void;
}

export type ListingWriter = Pick<ItemWriter, 'isFull' | 'onExpiredItemSkipped' | 'item'>;

const LOWEST_KEY = Buffer.alloc(0);
const keyScratchBuffer = Buffer.alloc(KEY_BYTES_MAX);

/** The number of change records that one step scans, which takes about a millisecond. */
export const CHANGES_PER_STEP = 16 * 1024;
/** The approximate memory overhead of a string in a `Set`, excluding its characters. */
const PENDING_KEY_OVERHEAD_BYTES = 64;

/**
 * Tracks how much of the store a subscriber's mirror has received. It holds two positions: an offset in the sequence of
 * changes, and the next key of the initial scan in key order. Its memory is therefore bounded, no matter how far the
 * subscriber lags.
 *
 * ```
 *  keys in order:   a  b  c  d │ e  f  g           changes:  ── b ── f ── c ──│── a ── e ── b
 *            already scanned ──┴── not scanned yet                written ──┘    still to write: a, b
 * ```
 */
export class MirrorCursor {
  readonly selection: KeySelection;
  /** All changes before this offset have been written to the mirror or are in `#pendingKeys`. */
  changeOffset: ChangeOffset;
  /** The key at which the initial scan resumes; all lower keys are mirrored. Null once the scan is complete. */
  #nextKey: Buffer | null;
  /** Keys whose changes were scanned but not yet written, oldest first. Empty whenever the mirror is up to date. */
  readonly #pendingKeys = new Set<string>();
  #pendingBytes = 0;

  /** @param since the offset of the first change that an existing mirror is missing; null for an empty mirror */
  constructor(selection: KeySelection, store: Store, since: ChangeOffset | null) {
    this.selection = selection;
    this.changeOffset = since ?? store.changes.end;
    this.#nextKey = since === null ? LOWEST_KEY : null;
  }

  /** Whether the initial scan may have written items. Before it can, the key order may have to be built. */
  get hasStarted(): boolean {
    return this.#nextKey === null || this.#nextKey.length > 0;
  }

  /** The approximate memory used by the pending keys. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /**
   * Writes changed items, then continues the initial scan, until `writer` is full. Returns true if the mirror now
   * matches the store, apart from items that have expired by `timeMs`. Must be called between log entries.
   */
  step(store: Store, timeMs: number, writer: ItemWriter): boolean {
    const { changes } = store;
    if (!changes.hasChangesFrom(this.changeOffset)) {
      writer.restart();
      this.changeOffset = changes.end;
      this.#nextKey = LOWEST_KEY;
      this.#pendingKeys.clear();
      this.#pendingBytes = 0;
    }
    this.#scanChanges(store, writer.bytesMax);
    // Write nothing until the scan of changes has caught up. Otherwise a slow subscriber would never catch up: while it
    // reads the items of one partial scan, they change again and the backlog grows by more than a scan covers.
    if (this.changeOffset < changes.end && this.#pendingBytes < writer.bytesMax) return false;
    this.#writePendingKeys(store, timeMs, writer);
    if (this.changeOffset < changes.end || this.#pendingKeys.size > 0) return false;
    if (this.#nextKey !== null && ensureKeyOrder(store, this.selection)) {
      this.#nextKey = writeSelectedItems(store, this.selection, this.#nextKey, timeMs, writer);
    }
    return this.#nextKey === null;
  }

  /**
   * For a mirror of one key that is known to have changed: spares the next step its scan. If thousands of mirrored keys
   * change together, each mirror would otherwise scan the changes of all the others.
   */
  markKeyChanged({ changes }: Store): void {
    if (!changes.hasChangesFrom(this.changeOffset)) return;
    this.changeOffset = changes.end;
    this.#addPendingKey(this.selection.key.toString('latin1'));
  }

  #addPendingKey(key: string): void {
    if (!this.#pendingKeys.has(key)) this.#pendingBytes += key.length + PENDING_KEY_OVERHEAD_BYTES;
    this.#pendingKeys.add(key);
  }

  /** Collects changed keys in a set, so that each item is written once no matter how often it has changed. */
  #scanChanges(store: Store, pendingBytesMax: number): void {
    let remaining = CHANGES_PER_STEP;
    this.changeOffset = store.changes.read(this.changeOffset, (block, start, end) => {
      if (remaining-- === 0 || this.#pendingBytes >= pendingBytesMax) return false;
      if (this.#isMirrored(block, start, end)) this.#addPendingKey(block.toString('latin1', start, end));
      return true;
    });
  }

  #writePendingKeys(store: Store, timeMs: number, writer: ItemWriter): void {
    for (const key of this.#pendingKeys) {
      if (writer.isFull) return;
      this.#pendingKeys.delete(key);
      this.#pendingBytes -= key.length + PENDING_KEY_OVERHEAD_BYTES;
      const item = store.find(keyScratchBuffer, 0, keyScratchBuffer.write(key, 'latin1'));
      writer.changed(key, item === undefined || item.expiresAtMs <= timeMs ? null : item);
    }
  }

  #isMirrored(block: Buffer, start: number, end: number): boolean {
    if (!isSelected(this.selection, block, start, end)) return false;
    return this.#nextKey === null || this.#nextKey.compare(block, start, end) > 0;
  }
}

/** The number of records added to the key order in one step, which keeps a step well under a millisecond. */
const INDEXED_RECORDS_PER_STEP = 256;

/**
 * Builds a little more of the key order if `selection` needs it. Returns true once `writeSelectedItems` may be called;
 * until then, call it again in a later step.
 */
export function ensureKeyOrder(store: Store, selection: KeySelection): boolean {
  return selection.isExact || store.buildKeyOrder(INDEXED_RECORDS_PER_STEP, selection.isLocksOnly);
}

/**
 * Writes the selected items in their order, starting at the key `from`, until `writer` is full. Returns the key to
 * resume at, or null if there are no more items.
 */
export function writeSelectedItems(
  store: Store,
  selection: KeySelection,
  from: Buffer,
  timeMs: number,
  writer: ListingWriter,
): Buffer | null {
  const { key, isExact, direction = ASCENDING } = selection;
  const startsAfter = (other: Buffer): boolean => direction.sign * from.compare(other) > 0;
  if (isExact) {
    const item = startsAfter(key) ? undefined : store.find(key, 0, key.length);
    if (item !== undefined && item.expiresAtMs > timeMs) writer.item(item);
    return null;
  }
  let next: Buffer | null = null;
  const visit = (item: StoredItem): boolean => {
    const { segment, keyOffset, valueOffset } = item;
    if (!isSelected(selection, segment.bytes, keyOffset, valueOffset)) return false;
    if (writer.isFull) {
      next = Buffer.from(segment.bytes.subarray(keyOffset, valueOffset));
      return false;
    }
    if (item.expiresAtMs > timeMs) writer.item(item);
    else writer.onExpiredItemSkipped();
    return true;
  };
  const first = direction.firstKeyWith(key);
  store.forEachInKeyOrder(startsAfter(first) ? from : first, visit, selection.isLocksOnly, direction);
  return next;
}

/** The progress of an interrupted scan: as of change offset `at`, there was no matching item before key `next`. */
export interface ScanProgress {
  readonly nextKey: Buffer;
  readonly changeOffset: ChangeOffset;
}

/**
 * Returns the key at which an interrupted scan should resume to give the same result as restarting at `from`. That is
 * `next`, unless a matching item with an earlier key has been written in the meantime.
 */
export function findResumeKey(
  store: Store,
  selection: KeySelection,
  from: Buffer,
  timeMs: number,
  { nextKey: next, changeOffset }: ScanProgress,
): Buffer {
  if (!store.changes.hasChangesFrom(changeOffset)) return from;
  const { sign } = selection.direction ?? ASCENDING;
  let first = next;
  store.changes.read(changeOffset, (block, start, end) => {
    const wasScanned = sign * first.compare(block, start, end) > 0 && sign * from.compare(block, start, end) <= 0;
    if (!wasScanned || !isSelected(selection, block, start, end)) return true;
    const item = store.find(block, start, end);
    if (item !== undefined && item.expiresAtMs > timeMs) first = Buffer.from(block.subarray(start, end));
    return true;
  });
  return first;
}

function isSelected({ key, isExact }: KeySelection, bytes: Uint8Array, start: number, end: number): boolean {
  const length = end - start;
  if (isExact ? length !== key.length : length < key.length) return false;
  for (let i = 0; i < key.length; i++) if (bytes[start + i] !== key[i]) return false;
  return true;
}
