import { KEY_BYTES_MAX } from '../operations/batch.ts';
import type { ChangeOffset } from './recent-changes.ts';
import type { Store } from './store.ts';
import type { StoredItem } from './stored-item.ts';

/** The items that a listing or a copy has: one, or all whose keys begin in the same way. */
export interface Selection {
  readonly key: Buffer;
  /** Only the item with exactly this key. */
  readonly isExact: boolean;
}

/** Receives the items of a copy. What was written before is replaced. */
export interface CopyWriter {
  /** Nothing more is to be written in this step. */
  readonly isFull: boolean;
  /** The size of a step. The changed keys that are waiting to be written may use as much memory. */
  readonly bytesMax: number;
  /** Something was looked at in vain: that takes time, too. */
  passed(): void;
  item(item: StoredItem): void;
  /** The item with this key has changed, or was removed (null). Changes come before all other items of a step. */
  changed(key: string, item: StoredItem | null): void;
  /** All that was written so far is void, because the store no longer knows what has changed since. */
  restart(): void;
}

const FIRST_KEY = Buffer.alloc(0);
const keyBytes = Buffer.alloc(KEY_BYTES_MAX);

/** The number of change records that one step scans, which takes about a millisecond. */
export const CHANGES_PER_STEP = 16 * 1024;
/** The approximate memory of a string in a set, apart from its characters. */
const PENDING_KEY_OVERHEAD_BYTES = 64;

/**
 * A copy of some items, somewhere else, that follows the store. It is two places: one in the sequence of changes, up to
 * which the copy has them, and one in the order of the keys, up to which it has the items at all. So its memory is
 * bounded however far it is behind.
 *
 * ```
 *  keys in order:   a  b  c  d │ e  f  g           changes:  ── b ── f ── c ──│── a ── e ── b
 *          all changes count ──┴── not copied yet                   known ──┘    to be written: a, b
 * ```
 */
export class Copy {
  readonly selection: Selection;
  /** The changes before it are in the copy, or pending. */
  at: ChangeOffset;
  /** The items with lower keys are in the copy; null: all are. */
  #next: Buffer | null;
  /** Keys whose changes were scanned but not yet written, oldest first. Empty whenever the copy is complete. */
  readonly #pending = new Set<string>();
  #pendingBytes = 0;

  /** @param since the changes that the copy lacks; null if it is still empty */
  constructor(selection: Selection, store: Store, since: ChangeOffset | null) {
    this.selection = selection;
    this.at = since ?? store.changes.end;
    this.#next = since === null ? FIRST_KEY : null;
  }

  /** Whether any item may have been written. Before that, all keys may have to be put in order, which takes a while. */
  get isBegun(): boolean {
    return this.#next === null || this.#next.length > 0;
  }

  /** The memory that the pending keys use. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /**
   * Writes what has changed, and then more of the items that were never written, until `writer` is full. Returns true
   * if the copy is now equal to the store, but for items that are due at `timeMs`. To be called between two entries.
   */
  step(store: Store, timeMs: number, writer: CopyWriter): boolean {
    const { changes } = store;
    if (!changes.has(this.at)) {
      writer.restart();
      this.at = changes.end;
      this.#next = FIRST_KEY;
      this.#pending.clear();
      this.#pendingBytes = 0;
    }
    this.#scanChanges(store, writer.bytesMax);
    // Nothing is written until the scan has caught up. Otherwise a slow reader would never get a complete copy: while
    // it reads the items of one partial scan, they change again and the backlog grows by more than a scan covers.
    if (this.at < changes.end && this.#pendingBytes < writer.bytesMax) return false;
    this.#writePending(store, timeMs, writer);
    if (this.at < changes.end || this.#pending.size > 0) return false;
    if (this.#next !== null && isOrdered(store, this.selection)) {
      this.#next = writeItems(store, this.selection, this.#next, timeMs, writer);
    }
    return this.#next === null;
  }

  /** A change says only which item it was, so the state of each is written once, however often it has changed. */
  #scanChanges(store: Store, pendingBytesMax: number): void {
    let remaining = CHANGES_PER_STEP;
    this.at = store.changes.read(this.at, (block, start, end) => {
      if (remaining-- === 0 || this.#pendingBytes >= pendingBytesMax) return false;
      if (!this.#isCopied(block, start, end)) return true;
      const key = block.toString('latin1', start, end);
      if (!this.#pending.has(key)) this.#pendingBytes += key.length + PENDING_KEY_OVERHEAD_BYTES;
      this.#pending.add(key);
      return true;
    });
  }

  #writePending(store: Store, timeMs: number, writer: CopyWriter): void {
    for (const key of this.#pending) {
      if (writer.isFull) return;
      this.#pending.delete(key);
      this.#pendingBytes -= key.length + PENDING_KEY_OVERHEAD_BYTES;
      const item = store.find(keyBytes, 0, keyBytes.write(key, 'latin1'));
      writer.changed(key, item === undefined || item.expiresAtMs <= timeMs ? null : item);
    }
  }

  #isCopied(block: Buffer, start: number, end: number): boolean {
    if (!isSelected(this.selection, block, start, end)) return false;
    return this.#next === null || this.#next.compare(block, start, end) > 0;
  }
}

/** So many records are put in order in one step: some 0.3 ms. */
const INDEXED_RECORDS_PER_STEP = 256;

/**
 * Whether `writeItems` may be called. If not, a part of what it needs was done, and the rest is to be asked for later.
 */
export function isOrdered(store: Store, selection: Selection): boolean {
  return selection.isExact || store.order(INDEXED_RECORDS_PER_STEP);
}

/**
 * Writes the selected items from the key `from` on, in the order of their keys, until `writer` is full. Returns the key
 * to go on with, or null if there are no more.
 */
export function writeItems(
  store: Store,
  selection: Selection,
  from: Buffer,
  timeMs: number,
  writer: CopyWriter,
): Buffer | null {
  const { key, isExact } = selection;
  if (isExact) {
    const item = from.compare(key) > 0 ? undefined : store.find(key, 0, key.length);
    if (item !== undefined && item.expiresAtMs > timeMs) writer.item(item);
    return null;
  }
  let next: Buffer | null = null;
  store.forEachInKeyOrder(from.compare(key) > 0 ? from : key, (item) => {
    const { segment, keyAt, valueAt } = item;
    if (!isSelected(selection, segment.bytes, keyAt, valueAt)) return false;
    if (writer.isFull) {
      next = Buffer.from(segment.bytes.subarray(keyAt, valueAt));
      return false;
    }
    if (item.expiresAtMs > timeMs) writer.item(item);
    else writer.passed();
    return true;
  });
  return next;
}

/** A search has found no item before the key `next`, when the changes ended at `at`. */
export interface Passed {
  readonly next: Buffer;
  readonly at: ChangeOffset;
}

/**
 * Returns the key from which a search that began at `from` goes on, so that it finds the same as if it began again:
 * that is `next`, unless an item has come before it since.
 */
export function goOnBehind(
  store: Store,
  selection: Selection,
  from: Buffer,
  timeMs: number,
  { next, at }: Passed,
): Buffer {
  if (!store.changes.has(at)) return from;
  let first = next;
  store.changes.read(at, (block, start, end) => {
    const wasScanned = first.compare(block, start, end) > 0 && from.compare(block, start, end) <= 0;
    if (!wasScanned || !isSelected(selection, block, start, end)) return true;
    const item = store.find(block, start, end);
    if (item !== undefined && item.expiresAtMs > timeMs) first = Buffer.from(block.subarray(start, end));
    return true;
  });
  return first;
}

function isSelected({ key, isExact }: Selection, bytes: Uint8Array, start: number, end: number): boolean {
  const length = end - start;
  if (isExact ? length !== key.length : length < key.length) return false;
  for (let i = 0; i < key.length; i++) if (bytes[start + i] !== key[i]) return false;
  return true;
}
