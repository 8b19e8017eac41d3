import { setTimeout as pause } from 'node:timers/promises';
import { RaftkvError } from '../../base/errors.ts';
import { STORE_OVERHEAD_BYTES } from '../../kv/items/store.ts';
import { ITEM_OVERHEAD_BYTES } from '../../requests/request.ts';
import { connectServer, requestLine, type ServerAccess } from '../admin/text-connection.ts';
import type { LineFile } from './line-file.ts';

/** What a listing tells of an item. */
export interface ListedItem {
  /** One character per byte. */
  readonly key: string;
  /** In Unix time by the clock of the source, in seconds; null for never. */
  readonly expiresAt: number | null;
  /** Key, value, `ITEM_OVERHEAD_BYTES`, and up to `LISTED_EXTRA_BYTES_MAX` more. */
  readonly itemBytes: number;
}

/** It depends on the version of memcached. */
export const LISTED_EXTRA_BYTES_MAX = 24;

/**
 * The ways to list all items, best first. `hash`, which memcached has from 1.6.9 on, visits each item once. `all` may
 * miss those that clients are using.
 */
const SCOPES = ['hash', 'all'] as const;
const HASH_VERSION_MIN = '1.6.9';
/** The server is about to list its items for somebody else, to remove expired ones, or to enlarge its hash table. */
const BUSY = /^(BUSY|ERROR locked)/;
const BUSY_RETRY_MS = 1_000;
/** Enough for one search for expired items: each request makes memcached begin no other one for a minute. */
const BUSY_MS_MAX = 300_000;
const PROGRESS_ITEMS = 10_000;

const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/lru crawler disabled/, 'Send it the command `lru_crawler enable`, then try again.'],
  [/not allowed/, 'It was started with -X (--disable-dumping). Without that, it can list its keys.'],
];
const REMEDY = 'It must know `lru_crawler metadump all`, as a raftkv does, or a memcached from 1.5.7 on, but no proxy.';

/** What is listed, and then copied. */
export interface CopyJob {
  readonly source: ServerAccess;
  /** Gets a line for each item, which `parseListed` reads. */
  readonly file: LineFile;
  /** The largest item that the target accepts: key, value and `ITEM_OVERHEAD_BYTES`. */
  readonly itemBytesMax: number;
  /** Ends the run after the items that are under way. */
  readonly signal: AbortSignal;
}

/**
 * Lists the items of a server. Returns what those that are not too large take of the target's `storeBytesMax`, at
 * least. Nothing else is done meanwhile, because memcached must be rid of its listing as fast as it makes it: until
 * then it removes no expired items; up to 1.6.18 it holds a lock that its clients need; and up to 1.6.43 it writes
 * beyond the end of a buffer if the reader stops for a second.
 * @throws RaftkvError REQUEST_REFUSED, and as `TextServer.ask`
 */
export async function listItems(job: CopyJob, onProgress: (what: string) => void): Promise<number> {
  const { file, signal } = job;
  const scopes = await supportedScopes(job.source);
  let scope = 0;
  let waitedMs = 0;
  while (!signal.aborted) {
    file.clear();
    const { lastLine, storeBytes } = await listOnce(job, scopes[scope] ?? 'all', onProgress);
    if (lastLine === 'END' || lastLine.startsWith('NOTSTARTED')) return storeBytes;
    if (BUSY.test(lastLine) && waitedMs < BUSY_MS_MAX) {
      onProgress(`waiting for the source, which answers "${lastLine}"`);
      await pause(BUSY_RETRY_MS);
      waitedMs += BUSY_RETRY_MS;
    } else if (scope + 1 < scopes.length) {
      scope++;
    } else if (!signal.aborted) {
      const [, remedy = REMEDY] = REMEDIES.find(([pattern]) => pattern.test(lastLine)) ?? [];
      throw new RaftkvError('REQUEST_REFUSED', `the source does not list its keys: it answers "${lastLine}"`, remedy);
    }
  }
  return 0;
}

/** memcached up to 1.6.8 must not be asked for `hash`: in rejecting it, it unlocks a mutex that it does not hold. */
async function supportedScopes(source: ServerAccess): Promise<readonly string[]> {
  const server = await connectServer(source);
  try {
    const [, version = '0'] = /^VERSION (\d+\.\d+\.\d+)/.exec(await requestLine(server, 'version')) ?? [];
    return version.localeCompare(HASH_VERSION_MIN, 'en', { numeric: true }) >= 0 ? SCOPES : ['all'];
  } finally {
    server.close();
  }
}

/** `end` is the last line of the answer, which tells whether the listing is complete. */
async function listOnce(
  { source, file, itemBytesMax, signal }: CopyJob,
  scope: string,
  onProgress: (what: string) => void,
): Promise<{ readonly lastLine: string; readonly storeBytes: number }> {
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
      file.add(`${key} ${expiresAt} ${itemBytes}`);
      const bytes = Number(itemBytes) - LISTED_EXTRA_BYTES_MAX;
      if (bytes <= itemBytesMax) storeBytes += bytes - ITEM_OVERHEAD_BYTES + STORE_OVERHEAD_BYTES;
      if (file.count % PROGRESS_ITEMS === 0) onProgress(`listing the items: ${file.count}`);
      return false;
    });
  } finally {
    server.close();
  }
  return { lastLine, storeBytes };
}

/** Returns a key as it is listed with one character per byte. */
export function decodeKey(listed: string): string {
  return listed.replace(/%([0-9A-Fa-f]{2})/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
}

/** Reads a line of `listItems`. */
export function parseListed(line: string): ListedItem {
  const [key = '', expiresAt, itemBytes] = line.split(' ');
  return {
    key: decodeKey(key),
    expiresAt: expiresAt === '-1' ? null : Number(expiresAt),
    itemBytes: Number(itemBytes),
  };
}
