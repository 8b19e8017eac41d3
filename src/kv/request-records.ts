import { crc32 } from 'node:zlib';
import { NewValue } from './items/new-value.ts';
import { RecentChanges } from './items/recent-changes.ts';
import { accountedBytesOf, STORE_BYTES_CEILING, Store } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { Cas, RequestRejection, Result, ResultCode } from './operations/operations.ts';
import { EPOCH_OFFSET, FINGERPRINT_BYTES, ID_BYTES } from './operations/request-id.ts';

/** The shortest epoch. A node may lag this far without rejecting writes, which is twice the default request timeout. */
const EPOCH_MS = 20_000;
/**
 * How many epochs a record lives. It may be created at the end of the first, copies arrive for thirty more, the last of
 * them may run in the next, and a jump of the clocks may shorten one.
 */
const RECORD_EPOCHS = 34;
/** Records may take this fraction of the store limit, in addition to the items. */
export const RECORDS_FRACTION_MAX = 0.5;

/** What operators see of the records. */
export interface RequestIdsSummary {
  readonly count: number;
  readonly bytes: number;
  /** See `RequestRecords.usage`. */
  readonly usage: number;
}

/** Nobody subscribes to records. */
class IgnoredChanges extends RecentChanges {
  override add(): void {}
}

const scratchValue = new NewValue();

/**
 * The results of recent writes that had a request ID (docs/internals/design/request-ids.md). Its constants affect how
 * the log is applied, so changing one requires a new cluster level.
 *
 * Its time is counted in *epochs*, and each starts at the first log entry at least `EPOCH_MS` after the last one did.
 * An outage or a jump of the clocks therefore counts as one epoch, and cannot make all records expire at once.
 *
 * A node can hold a copy of a request for any length of time, such as during a partition. If that copy ran after the
 * record was gone, the write would take effect twice. So a copy carries an epoch from before it arrived, and runs only
 * in that epoch or the next.
 *
 * Records are items of a second store, which no request can read. A record's key is the id, its flags identify its
 * user, its expiration time is an epoch, its CAS value is that of the write, and its value is the fingerprint followed
 * by the result as text.
 */
export class RequestRecords {
  readonly store = new Store();
  epoch = 0;
  /** In cluster time. */
  epochStartMs = 0;
  readonly #bytesByUser = new Map<number, number>();

  constructor() {
    this.store.changes = new IgnoredChanges();
  }

  /** The cluster time at which the table needs a log entry, to start an epoch or to remove records. */
  get nextEventMs(): number {
    if (this.store.items === 0) return Number.POSITIVE_INFINITY;
    return this.#hasExpiredRecords ? this.epochStartMs : this.epochStartMs + EPOCH_MS;
  }

  get #hasExpiredRecords(): boolean {
    return this.store.earliestExpiryMs <= this.epoch;
  }

  summary(storeBytesMax: number): RequestIdsSummary {
    return { count: this.store.items, bytes: this.store.bytes, usage: this.usage(storeBytesMax) };
  }

  /** How close the user with the most records is to being rejected, which happens at 1. */
  usage(storeBytesMax: number): number {
    let largestBytes = 0;
    for (const bytes of this.#bytesByUser.values()) largestBytes = Math.max(largestBytes, bytes);
    return this.#usageOf(largestBytes, storeBytesMax);
  }

  /** A user may hold only as much as remains free, so that one user cannot lock out the others. */
  #usageOf(userBytes: number, storeBytesMax: number): number {
    return (this.store.bytes + userBytes) / (Math.min(storeBytesMax, STORE_BYTES_CEILING) * RECORDS_FRACTION_MAX);
  }

  /** Starts an epoch if that is due, and removes up to `recordsMax` expired records. An empty table never changes. */
  advance(timeMs: number, recordsMax: number): void {
    if (this.store.items === 0) return;
    if (timeMs >= this.epochStartMs + EPOCH_MS) {
      this.epoch++;
      this.epochStartMs = timeMs;
    }
    for (let left = recordsMax; left > 0 && this.#hasExpiredRecords; left--) {
      const record = this.store.firstToExpire();
      this.#charge(record.flags, -accountedBytesOf(record));
      this.store.remove(record);
    }
    this.store.compactStep();
  }

  /**
   * Returns what the copy whose block starts at `at` gets instead of running: the recorded result, or a rejection for
   * its id or its age. Returns null if there is neither.
   */
  find(bytes: Buffer, at: number): Result | null {
    const record = this.store.find(bytes, at, at + ID_BYTES);
    if (record === undefined) return this.epoch > bytes.readUInt32LE(at + EPOCH_OFFSET) + 1 ? LATE : null;
    const { value, cas } = record;
    return value.startsWith(fingerprintAt(bytes, at)) ? decodeResult(value.slice(FINGERPRINT_BYTES), cas) : REUSED;
  }

  /** Like `find`, but also rejects a new id if its user has no space left. A record is never evicted. */
  admit(bytes: Buffer, at: number, author: string, storeBytesMax: number): Result | null {
    const hasSpace = this.#usageOf(this.#bytesByUser.get(crc32(author)) ?? 0, storeBytesMax) < 1;
    return this.find(bytes, at) ?? (hasSpace ? null : FULL);
  }

  /** Records the result of a copy that `admit` has let run. */
  add(bytes: Buffer, at: number, author: string, result: Result, itemCas: Cas): void {
    const value = scratchValue.setToText(fingerprintAt(bytes, at) + encodeResult(result));
    const cas = result.detail?.kind === 'commit' ? result.detail.cas : itemCas;
    const expiryEpoch = this.epoch + RECORD_EPOCHS;
    this.onInserted(this.store.insert(bytes, at, at + ID_BYTES, value, crc32(author), expiryEpoch, cas, 0));
  }

  /** Must be called for each record that is inserted into `store`. */
  onInserted(record: StoredItem): void {
    this.#charge(record.flags, accountedBytesOf(record));
  }

  #charge(user: number, growthBytes: number): void {
    const bytes = (this.#bytesByUser.get(user) ?? 0) + growthBytes;
    if (bytes === 0) this.#bytesByUser.delete(user);
    else this.#bytesByUser.set(user, bytes);
  }
}

const rejection = (code: RequestRejection): Result => ({ code, text: '', detail: null });
const REUSED = rejection('requestIdReused');
const LATE = rejection('requestLate');
const FULL = rejection('tooManyRequestIds');

function fingerprintAt(bytes: Buffer, at: number): string {
  return bytes.toString('latin1', at + ID_BYTES, at + ID_BYTES + FINGERPRINT_BYTES);
}

/** This text is part of snapshots and state digests, so its format must never change. */
function encodeResult({ code, text, detail }: Result): string {
  if (detail?.kind === 'commit') return [code, ...detail.results.map((each) => each.text || each.code)].join(' ');
  if (detail?.kind === 'refusal') return `${code} ${detail.position} ${detail.reason}`;
  return text === '' ? code : `${code} ${text}`;
}

function decodeResult(encoded: string, cas: Cas): Result {
  const [code, ...words] = encoded.split(' ') as [ResultCode, ...string[]];
  if (code === 'committed') {
    const results = words.map(decodeOperationResult);
    return { code, text: '', detail: { kind: 'commit', cas: Number(cas), results, isReplay: true } };
  }
  if (code === 'notCommitted') {
    const reason = words[1] as ResultCode;
    return { code, text: '', detail: { kind: 'refusal', position: Number(words[0]), reason, isReplay: true } };
  }
  return { code, text: words.join(' '), detail: { kind: 'replay', cas } };
}

function decodeOperationResult(word: string): Result {
  return /^\d/.test(word)
    ? { code: 'number', text: word, detail: null }
    : { code: word as ResultCode, text: '', detail: null };
}
