import { settleAll } from '../../../base/abort.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../../../kv/items/store.ts';
import type { LineFile } from '../../files/line-file.ts';
import { formatContents, type PackedItem, parseContents, valueBytesOf } from './packed-item.ts';
import type { ExistingItem, ImportTarget } from './target.ts';

/** The two passes of `raftkv import` over the cluster: planning, which changes nothing, and writing. */

export type Outcome =
  | 'added'
  | 'replaced'
  /** The key already had this value, flags and expiration time. */
  | 'unchanged'
  /** The key has different contents, and was left alone. */
  | 'kept'
  | 'expired'
  /** The write was sent, but not confirmed. */
  | 'unknown';

const SAMPLE_KEYS_MAX = 10;

/** The number of items by outcome, with the first few keys of each. */
export class OutcomeTally {
  readonly counts: Record<Outcome, number> = { added: 0, replaced: 0, unchanged: 0, kept: 0, expired: 0, unknown: 0 };
  readonly samples = new Map<Outcome, string[]>();
  total = 0;

  add(outcome: Outcome, key: string): void {
    this.total++;
    if (++this.counts[outcome] <= SAMPLE_KEYS_MAX)
      this.samples.set(outcome, [...(this.samples.get(outcome) ?? []), key]);
  }
}

export interface ImportJob {
  readonly target: ImportTarget;
  readonly shouldOverwrite: boolean;
  /** Returns the time by which items count as expired. */
  nowMs(): number;
  /** The planned writes. Each line has the key, the CAS value to replace or `NO_CAS`, and the contents. */
  readonly writes: LineFile;
  /** The items whose outcome is final. */
  readonly tally: OutcomeTally;
}

const NO_CAS = '-';
/** Enough to fill a node's write batches, and few enough to name their keys in one transaction. */
const BATCH_ITEMS_MAX = 250;
const BATCH_BYTES_MAX = 1024 * 1024;
/** The next batch waits in the sender, so that the nodes are not idle while it is prepared. */
const WRITE_BATCHES_MAX = 2;
/** How often `--overwrite` tries to replace an item that clients keep changing. */
const OVERWRITE_ATTEMPTS_MAX = 10;

/**
 * Compares the items with the cluster, and checks the user's permissions. Returns the store's growth in bytes.
 * @param planned receives the outcomes that the writes should have
 * @throws RaftkvError see `ImportTarget`
 */
export async function planImport(
  { target, shouldOverwrite, nowMs, writes, tally }: ImportJob,
  items: Iterable<PackedItem>,
  planned: OutcomeTally,
  onProgress: () => void,
): Promise<number> {
  let growthBytes = 0;
  for (const batch of batchesOf(items)) {
    const found = await target.find(batch.filter((item) => item.expiresAtMs > nowMs()));
    const writtenKeys: string[] = [];
    for (const item of batch) {
      const existing = found.get(item.key) ?? null;
      const outcome = item.expiresAtMs <= nowMs() ? 'expired' : plannedOutcomeOf(existing, shouldOverwrite);
      planned.add(outcome, item.key);
      if (outcome !== 'added' && outcome !== 'replaced') {
        tally.add(outcome, item.key);
        continue;
      }
      writtenKeys.push(item.key);
      writes.add(`${btoa(item.key)}\t${existing?.cas ?? NO_CAS}\t${formatContents(item)}`);
      growthBytes +=
        valueBytesOf(item) + (existing ? -existing.valueBytes : item.key.length + STORE_OVERHEAD_BYTES_PER_ITEM);
    }
    await target.checkWritable(writtenKeys);
    onProgress();
  }
  return growthBytes;
}

function plannedOutcomeOf(existing: ExistingItem | null, shouldOverwrite: boolean): Outcome {
  if (existing === null) return 'added';
  if (existing.isIdentical) return 'unchanged';
  return shouldOverwrite ? 'replaced' : 'kept';
}

interface PlannedWrite extends PackedItem {
  readonly cas: string | null;
}

/**
 * Performs the planned writes, until `signal` is aborted.
 * @throws the first error, once every write in flight has been counted
 */
export async function writeItems(job: ImportJob, signal: AbortSignal, onProgress: () => void): Promise<void> {
  const batches = batchesOf(readWrites(job.writes));
  // A loop that ends early closes the generator, which ends the others after their current batch.
  const writeBatches = async (): Promise<void> => {
    for (const batch of batches) {
      if (signal.aborted) return;
      await settleAll(batch.map((write) => writeItem(job, write)));
      onProgress();
    }
  };
  await settleAll(Array.from({ length: WRITE_BATCHES_MAX }, writeBatches));
}

function* readWrites(writes: LineFile): Generator<PlannedWrite, void> {
  for (const line of writes.read()) {
    const [key = '', cas = NO_CAS, contents = ''] = line.split('\t');
    yield Object.assign(parseContents(atob(key), contents), { cas: cas === NO_CAS ? null : cas });
  }
}

async function writeItem({ target, shouldOverwrite, nowMs, tally }: ImportJob, item: PlannedWrite): Promise<void> {
  const countAs = (outcome: Outcome) => tally.add(outcome, item.key);
  const rethrowAsUnknown = (error: unknown): never => {
    countAs('unknown');
    throw error;
  };
  let { cas } = item;
  for (let attempt = 0; attempt < OVERWRITE_ATTEMPTS_MAX; attempt++) {
    if (item.expiresAtMs <= nowMs()) return countAs('expired');
    const written = cas === null ? 'added' : 'replaced';
    const isStored = await target.write(item, cas).catch((error: unknown) => {
      if (error instanceof RaftkvError && error.code === 'OUTCOME_UNKNOWN') countAs('unknown');
      throw error;
    });
    if (isStored) return countAs(written);
    // A client or another import has written the key.
    const existing = (await target.find([item]).catch(rethrowAsUnknown)).get(item.key) ?? null;
    if (existing?.isIdentical) return countAs(written);
    if (existing !== null && !shouldOverwrite) break;
    cas = existing?.cas ?? null;
  }
  countAs('kept');
}

function* batchesOf<T extends PackedItem>(items: Iterable<T>): Generator<T[], void> {
  let batch: T[] = [];
  let bytes = 0;
  for (const item of items) {
    batch.push(item);
    bytes += valueBytesOf(item);
    if (batch.length < BATCH_ITEMS_MAX && bytes < BATCH_BYTES_MAX) continue;
    yield batch;
    batch = [];
    bytes = 0;
  }
  if (batch.length > 0) yield batch;
}
