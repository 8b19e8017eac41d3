import { setTimeout as pause } from 'node:timers/promises';
import { RaftkvError } from '../../../base/errors.ts';
import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../../../kv/items/store.ts';
import { encodeKey } from '../../../memcached/items.ts';
import { ITEM_OVERHEAD_BYTES } from '../../../requests/request.ts';
import { decodeKey, isUnsupported } from '../../admin/listing.ts';
import { listOnServer } from '../../admin/listing-pages.ts';
import { connectServer, readStats, requestLine, type ServerAccess } from '../../admin/text-connection.ts';
import type { LineFile } from '../../files/line-file.ts';

/** Lists the keys of the source of `raftkv copy`, and spools them to a temporary file. */

/** An item's metadata from the key listing. */
export interface ListedItem {
  /** A latin1 string (one character per byte). */
  readonly key: string;
  /** Unix time in seconds on the source's clock; null if the item never expires. */
  readonly expiresAt: number | null;
  /** The size of the key and value plus `ITEM_OVERHEAD_BYTES`, and up to `LISTED_EXTRA_BYTES_MAX` more. */
  readonly itemBytes: number;
}

/** The most by which a listed size can overstate an item. The exact amount depends on the memcached version. */
export const LISTED_EXTRA_BYTES_MAX = 24;

/**
 * Arguments for `lru_crawler metadump`, in order of preference. `hash` (memcached 1.6.9 and later) visits each item
 * exactly once. `all` may miss items that clients are accessing.
 */
const METADUMP_SCOPES = ['hash', 'all'] as const;
const HASH_SCOPE_MEMCACHED_VERSION_MIN = '1.6.9';
/** Replies meaning that the server is busy with another listing, an expiry crawl, or growing its hash table. */
const BUSY_REPLY_PATTERN = /^(BUSY|ERROR locked)/;
const BUSY_RETRY_MS = 1_000;
/** How long to retry a busy source. Enough for one expiry crawl; each request postpones the next crawl by a minute. */
const BUSY_MS_MAX = 300_000;
const PROGRESS_INTERVAL_ITEMS = 10_000;

const REMEDIES_BY_REPLY: readonly (readonly [RegExp, string])[] = [
  [/lru crawler disabled/, 'Send it the command `lru_crawler enable`, then try again.'],
  [/permission denied/, 'Pass --prefix with a prefix that this user may read, or use another --from-auth-file.'],
  [
    /not allowed/,
    'It was started with -X (--disable-dumping). Listing its keys requires a restart without that option.',
  ],
];
const DEFAULT_REMEDY =
  'The source must support `lru_crawler metadump all`. raftkv and memcached 1.5.7 or later do; proxies do not.';

/** The inputs shared by the listing and copying stages. */
export interface CopyJob {
  readonly source: ServerAccess;
  /** Only keys that start with this latin1 string are copied. */
  readonly prefix: string;
  /** Receives one line per item, in the format that `parseListedItem` reads. */
  readonly file: LineFile;
  /** The largest item that the target accepts: key, value and `ITEM_OVERHEAD_BYTES`. */
  readonly itemBytesMax: number;
  /** Stops the run once the in-flight items are done. */
  readonly signal: AbortSignal;
}

interface ListingJob extends CopyJob {
  onProgress(what: string): void;
}

/**
 * Writes the source's key listing to the job's file. Returns a lower bound on how much of the target's `storeBytesMax`
 * the items need, excluding oversized ones.
 *
 * Nothing is copied meanwhile, because the listing must be read as fast as memcached produces it. During a listing,
 * memcached does not reclaim expired items; up to 1.6.18 it holds a lock that its clients need; and up to 1.6.43 it
 * overflows a buffer if the reader stalls for a second.
 * @throws RaftkvError REQUEST_REFUSED, or any error of `TextConnection.send`
 */
export async function listItems(job: ListingJob): Promise<number> {
  const { file, signal, onProgress } = job;
  const prefixBytes = job.prefix === '' ? null : await listPrefix(job);
  if (prefixBytes !== null) return prefixBytes;
  const scopes = await supportedScopes(job.source);
  let scope = 0;
  let waitedMs = 0;
  while (!signal.aborted) {
    file.clear();
    const { lastLine, storeBytes } = await listOnce(job, scopes[scope] ?? 'all');
    if (lastLine === 'END' || lastLine.startsWith('NOTSTARTED')) return storeBytes;
    if (BUSY_REPLY_PATTERN.test(lastLine) && waitedMs < BUSY_MS_MAX) {
      onProgress(`waiting for the source, which replied "${lastLine}"`);
      await pause(BUSY_RETRY_MS);
      waitedMs += BUSY_RETRY_MS;
    } else if (scope + 1 < scopes.length) {
      scope++;
    } else if (!signal.aborted) {
      throw listingError(lastLine);
    }
  }
  return 0;
}

/**
 * Never request `hash` from memcached 1.6.8 or older: while rejecting it, the server unlocks a mutex it does not hold.
 */
async function supportedScopes(source: ServerAccess): Promise<readonly string[]> {
  const server = await connectServer(source);
  try {
    const [, version = '0'] = /^VERSION (\d+\.\d+\.\d+)/.exec(await requestLine(server, 'version')) ?? [];
    return version.localeCompare(HASH_SCOPE_MEMCACHED_VERSION_MIN, 'en', { numeric: true }) >= 0
      ? METADUMP_SCOPES
      : ['all'];
  } finally {
    server.close();
  }
}

/** Requests one listing. `lastLine` is the final reply line, which shows whether the listing is complete. */
async function listOnce(
  job: ListingJob,
  scope: string,
): Promise<{ readonly lastLine: string; readonly storeBytes: number }> {
  const { source, prefix, signal } = job;
  const server = await connectServer(source);
  let lastLine = '';
  let storeBytes = 0;
  try {
    await server.send(`lru_crawler metadump ${scope}\r\n`, (line) => {
      const [, key, expiresAt, itemBytes] = /^key=([^ ]+) exp=(-?\d+) .* size=(\d+)/.exec(line) ?? [];
      if (key === undefined || signal.aborted) {
        lastLine = line;
        return line !== 'OK';
      }
      if (prefix === '' || decodeKey(key).startsWith(prefix))
        storeBytes += addListedItem(job, key, Number(expiresAt), Number(itemBytes));
      return false;
    });
  } finally {
    server.close();
  }
  return { lastLine, storeBytes };
}

/**
 * Lists a prefix with `list`, which skips all other keys and needs no permission for them. Returns like `listItems`, or
 * null unless the source is raftkv 0.3.0 or later.
 */
async function listPrefix(job: ListingJob): Promise<number | null> {
  const server = await connectServer(job.source);
  try {
    if (!(await readStats(server, 'stats')).has('raftkv_version')) return null;
    let storeBytes = 0;
    for await (const { entries, lastLine } of listOnServer(server, { prefix: job.prefix, flags: 's e' })) {
      if (isUnsupported(lastLine)) return null;
      if (!lastLine.startsWith('EN')) throw listingError(lastLine);
      for (const { key, valueBytes, expiresAtMs } of entries) {
        // These are the numbers of `metadump`, so that copies with and without a prefix recognize each other's items.
        const expiresAt = Number.isFinite(expiresAtMs) ? Math.floor(expiresAtMs / 1000) : -1;
        storeBytes += addListedItem(job, encodeKey(key), expiresAt, key.length + valueBytes + ITEM_OVERHEAD_BYTES);
      }
      if (job.signal.aborted) break;
    }
    return storeBytes;
  } finally {
    server.close();
  }
}

/** Adds an item to the job's file, and returns a lower bound on the space that it needs in the target. */
function addListedItem(
  { file, itemBytesMax, onProgress }: ListingJob,
  encodedKey: string,
  expiresAt: number,
  itemBytes: number,
): number {
  file.add(`${encodedKey} ${expiresAt} ${itemBytes}`);
  if (file.lineCount % PROGRESS_INTERVAL_ITEMS === 0) onProgress(`listing the items: ${file.lineCount}`);
  const bytes = itemBytes - LISTED_EXTRA_BYTES_MAX;
  return bytes <= itemBytesMax ? bytes - ITEM_OVERHEAD_BYTES + STORE_OVERHEAD_BYTES_PER_ITEM : 0;
}

function listingError(line: string): RaftkvError {
  const [, remedy = DEFAULT_REMEDY] = REMEDIES_BY_REPLY.find(([pattern]) => pattern.test(line)) ?? [];
  return new RaftkvError('REQUEST_REFUSED', `cannot list the source's keys: it replied "${line}"`, remedy);
}

/** Parses a line written by `listItems`. */
export function parseListedItem(line: string): ListedItem {
  const [key = '', expiresAt, itemBytes] = line.split(' ');
  return {
    key: decodeKey(key),
    expiresAt: expiresAt === '-1' ? null : Number(expiresAt),
    itemBytes: Number(itemBytes),
  };
}
