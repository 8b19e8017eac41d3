import { ITEM_OVERHEAD_BYTES } from '../../requests/request.ts';
import { LOGIN_KEY } from '../admin/text-connection.ts';
import { type ItemReader, openItemReader, type RequestedItem, type SourceItem } from './item-reader.ts';
import { type CopyJob, LISTED_EXTRA_BYTES_MAX, parseListed } from './listing.ts';
import type { Outcome, Target } from './target.ts';

export interface Logins {
  /** Each `user password` that the command knows. Clients of versions 0.1.0 and 0.2.0 may have stored it as an item. */
  readonly logins: readonly string[];
}

/** What became of the items of a listing. */
export interface Counts extends Record<Outcome, number> {
  /** They have expired, or were evicted or removed, since they were listed, or are placeholders without a value. */
  gone: number;
  /** The target does not accept items of this size. */
  tooLarge: number;
  /** No request of the text protocol can contain their keys. */
  unreadable: number;
  /** Stored logins, which are not copied. */
  passwords: number;
  /** Keys and values that were stored. */
  bytes: number;
  /** Some of the keys that are too large or unreadable, one character per byte. */
  readonly leftOut: string[];
}

/** Connections to the source, which share the work. One would wait while the target stores what it has read. */
const READERS = 4;
/** Enough to fill the write batches of a node. More would only delay the writes of other clients. */
const BATCH_ITEMS_MAX = 250;
const BATCH_BYTES_MAX = 256 * 1024;
const SKIPPED_KEYS_SHOWN_MAX = 10;

export function newCounts(): Counts {
  const outcomes = { added: 0, replaced: 0, unchanged: 0, kept: 0 };
  return { ...outcomes, gone: 0, tooLarge: 0, unreadable: 0, passwords: 0, bytes: 0, leftOut: [] };
}

/** Copies all listed items. @throws what reading or storing throws, when all else that was under way has ended */
export async function copyItems(
  { source, file, itemBytesMax, logins, signal }: CopyJob & Logins,
  target: Target,
  counts: Counts,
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
      // There are no more items, or this reader has failed.
      isFinished = true;
      reader?.close();
    }
  };
  await settleAll(Array.from({ length: READERS }, copyBatches));
}

/** Returns the next items to read; none at the end. */
function nextBatch(
  reader: ItemReader,
  lines: Iterator<string, void>,
  itemBytesMax: number,
  counts: Counts,
): RequestedItem[] {
  const batch: RequestedItem[] = [];
  let bytes = 0;
  while (batch.length < BATCH_ITEMS_MAX && bytes < BATCH_BYTES_MAX) {
    const { value: line, done } = lines.next();
    if (done) break;
    const listed = parseListed(line);
    const name = reader.encodeKey(listed.key);
    // memcached can have values of a gigabyte. So such an item is not even read.
    if (listed.itemBytes - LISTED_EXTRA_BYTES_MAX > itemBytesMax) skipItem(counts, 'tooLarge', listed.key);
    else if (name === null) skipItem(counts, 'unreadable', listed.key);
    else {
      batch.push({ ...listed, name });
      bytes += listed.itemBytes;
    }
  }
  return batch;
}

function skipItem(counts: Counts, reason: 'tooLarge' | 'unreadable', key: string): void {
  counts[reason]++;
  if (counts.leftOut.length < SKIPPED_KEYS_SHOWN_MAX) counts.leftOut.push(key);
}

/** Waits for all of them, and then throws the first failure. */
async function settleAll(tasks: readonly Promise<void>[]): Promise<void> {
  const results = await Promise.allSettled(tasks);
  const failure = results.find((result) => result.status === 'rejected');
  if (failure !== undefined) throw failure.reason;
}
