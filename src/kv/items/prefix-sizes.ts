import { SHARD_COUNT, shardNumberOf } from '../records/key-table.ts';
import { WordField } from '../records/segment.ts';
import { PrefixIndex } from './prefix-index.ts';
import type { StoredItem } from './stored-item.ts';

/** The total size of the items under one prefix, as charged against the store limit. */
export class PrefixSize {
  readonly prefix: Buffer;
  /** Covers only the first `countedShards` shards of the key table, so it is too low until `isCounted`. */
  bytes = 0;
  countedShards = 0;

  constructor(prefix: Buffer) {
    this.prefix = prefix;
  }

  get isCounted(): boolean {
    return this.countedShards === SHARD_COUNT;
  }
}

/**
 * Keeps the sizes of some prefixes up to date, for quotas. They are derived state: no command, snapshot or digest
 * depends on them, so nodes may track different prefixes.
 *
 * A new prefix is counted one shard of the key table at a time, while the store keeps changing. A key never moves to
 * another shard, so each change is counted once: immediately if its shard has been scanned, and otherwise by the scan.
 */
export class PrefixSizes {
  readonly #sizes: readonly PrefixSize[];
  readonly #index: PrefixIndex<PrefixSize>;
  readonly #onInvalidated: () => void;

  /** @param onInvalidated must arrange for `Store.countPrefixSizes` to be called until it is done */
  constructor(sizes: readonly PrefixSize[], onInvalidated: () => void) {
    this.#sizes = sizes;
    this.#index = new PrefixIndex(sizes);
    this.#onInvalidated = onInvalidated;
  }

  /** The next shard to scan; null if all prefixes are counted. */
  get nextShard(): number | null {
    const shard = this.#sizes.reduce((lowest, { countedShards }) => Math.min(lowest, countedShards), SHARD_COUNT);
    return shard === SHARD_COUNT ? null : shard;
  }

  onItemResized(item: StoredItem, growthBytes: number): void {
    if (growthBytes === 0) return;
    const shard = shardNumberOf(item.segment.word(item.recordOffset, WordField.hash));
    for (const size of this.#sizesOf(item)) if (shard < size.countedShards) size.bytes += growthBytes;
  }

  onItemScanned(item: StoredItem, bytes: number, shard: number): void {
    for (const size of this.#sizesOf(item)) if (size.countedShards === shard) size.bytes += bytes;
  }

  onShardScanned(shard: number): void {
    for (const size of this.#sizes) if (size.countedShards === shard) size.countedShards++;
  }

  clear(): void {
    for (const size of this.#sizes) size.bytes = 0;
  }

  /** Starts over, because a snapshot has replaced the store. */
  invalidate(): void {
    this.clear();
    for (const size of this.#sizes) size.countedShards = 0;
    this.#onInvalidated();
  }

  #sizesOf({ segment, keyOffset, valueOffset }: StoredItem): readonly PrefixSize[] {
    return this.#index.matching(segment.bytes, keyOffset, valueOffset);
  }
}
