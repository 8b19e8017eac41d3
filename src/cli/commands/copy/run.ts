import { settleAll } from '../../../base/abort.ts';
import { ITEM_OVERHEAD_BYTES } from '../../../requests/request.ts';
import { LOGIN_KEY } from '../../admin/text-connection.ts';
import { type ItemReader, openItemReader, type RequestedItem, type SourceItem } from './item-reader.ts';
import { type CopyJob, LISTED_EXTRA_BYTES_MAX, parseListedItem } from './listing.ts';
import type { CopyTarget, Outcome } from './target.ts';

/**
 * The copying stage of `raftkv copy`: reads the listed items from the source in batches and stores them in the target.
 */

export interface Logins {
  /** Every `user password` pair known to the command. Clients of 0.1.0 and 0.2.0 may have stored one as an item. */
  readonly logins: readonly string[];
}

/** The number of listed items by outcome. */
export interface CopyCounts extends Record<Outcome, number> {
  /** Items that expired or were evicted or deleted after the listing, and placeholders without a value. */
  gone: number;
  /** Items that exceed the target's size limit. */
  tooLarge: number;
  /** Items whose keys cannot be expressed in the text protocol. */
  unreadable: number;
  /** Stored logins, which are not copied. */
  passwords: number;
  /** The total size of the keys and values stored. */
  bytes: number;
  /** Sample keys of items skipped as too large or unreadable, as latin1 strings. */
  readonly leftOut: string[];
}

/** Parallel connections to the source. A single one would sit idle while the target stores its batch. */
const SOURCE_CONNECTION_COUNT = 4;
/** Enough to fill a node's write batches. Larger batches would only delay other clients' writes. */
const BATCH_ITEMS_MAX = 250;
const BATCH_BYTES_MAX = 256 * 1024;
const SKIPPED_KEYS_SHOWN_MAX = 10;

export function newCounts(): CopyCounts {
  const outcomes = { added: 0, replaced: 0, unchanged: 0, kept: 0 };
  return { ...outcomes, gone: 0, tooLarge: 0, unreadable: 0, passwords: 0, bytes: 0, leftOut: [] };
}

/** Copies all listed items. @throws the first read or store error, after all in-flight work has finished */
export async function copyItems(
  { source, file, itemBytesMax, logins, signal }: CopyJob & Logins,
  target: CopyTarget,
  counts: CopyCounts,
  onProgress: () => void,
): Promise<void> {
  const lines = file.read();
  let isFinished = false;
  const storeItem = async (item: SourceItem) => {
    const { key, value } = item;
    if (key === LOGIN_KEY && logins.includes(value.toString())) {
      counts.passwords++;
      return;
    }
    if (key.length + value.length + ITEM_OVERHEAD_BYTES > itemBytesMax) {
      skipItem(counts, 'tooLarge', key);
      return;
    }
    const outcome = await target.store(item);
    counts[outcome]++;
    if (outcome === 'added' || outcome === 'replaced') counts.bytes += key.length + value.length;
  };
  const copyBatches = async () => {
    let reader: ItemReader | undefined;
    try {
      reader = await openItemReader(source);
      while (!signal.aborted && !isFinished) {
        const batch = nextBatch(reader, lines, itemBytesMax, counts);
        if (batch.length === 0) return;
        const items = await reader.read(batch);
        counts.gone += batch.length - items.length;
        await settleAll(items.map(storeItem));
        onProgress();
      }
    } finally {
      // Either the items are exhausted or this reader failed; in both cases the other readers should stop.
      isFinished = true;
      reader?.close();
    }
  };
  await settleAll(Array.from({ length: SOURCE_CONNECTION_COUNT }, copyBatches));
}

/** Returns the next batch of items to read, or an empty batch at the end of the listing. */
function nextBatch(
  reader: ItemReader,
  lines: Iterator<string, void>,
  itemBytesMax: number,
  counts: CopyCounts,
): RequestedItem[] {
  const batch: RequestedItem[] = [];
  let bytes = 0;
  while (batch.length < BATCH_ITEMS_MAX && bytes < BATCH_BYTES_MAX) {
    const { value: line, done } = lines.next();
    if (done) break;
    const listed = parseListedItem(line);
    const name = reader.encodeKey(listed.key);
    // Skip oversized items without reading them, since memcached values can be as large as a gigabyte.
    if (listed.itemBytes - LISTED_EXTRA_BYTES_MAX > itemBytesMax) skipItem(counts, 'tooLarge', listed.key);
    else if (name === null) skipItem(counts, 'unreadable', listed.key);
    else {
      batch.push({ ...listed, name });
      bytes += listed.itemBytes;
    }
  }
  return batch;
}

function skipItem(counts: CopyCounts, reason: 'tooLarge' | 'unreadable', key: string): void {
  counts[reason]++;
  if (counts.leftOut.length < SKIPPED_KEYS_SHOWN_MAX) counts.leftOut.push(key);
}
