import { RaftkvError } from '../../../base/errors.ts';
import { isDenial } from '../../../client/nodes/outcomes.ts';
import { base64Key } from '../../../memcached/encoding.ts';
import {
  connectServer,
  readStats,
  requestLine,
  type ServerAccess,
  type TextConnection,
} from '../../admin/text-connection.ts';
import type { ListedItem } from './listing.ts';

/** Reads item values from the source of `raftkv copy`, with meta commands if available and plain `get` otherwise. */

/** A key as it appears in a request: the token, and the flag that marks it as base64-encoded. */
export interface WireKey {
  readonly word: string;
  readonly flag: '' | ' b';
}

/** A listed item together with the wire form of its key. */
export interface RequestedItem extends ListedItem {
  readonly name: WireKey;
}

export interface SourceItem extends RequestedItem {
  readonly value: Buffer;
  readonly flags: number;
  /** The seconds until the item expires; null if it never does. */
  readonly ttlSeconds: number | null;
  /** Whether the item was invalidated with `md … I`. Clients still get its value, and one wins the right to recache. */
  readonly isStale: boolean;
}

export interface ItemReader {
  /** Returns null if the key cannot be expressed in a text request. Binary protocol clients can create such keys. */
  encodeKey(key: string): WireKey | null;
  /** Returns the items that still exist. @throws RaftkvError see `TextConnection.send` */
  read(items: readonly RequestedItem[]): Promise<SourceItem[]>;
  close(): void;
}

/** The maximum key length, which servers apply to the base64-encoded form. */
const WIRE_KEY_BYTES_MAX = 250;
/** Characters that terminate a token in a request, at least in some memcached versions. */
const NEEDS_ENCODING = /[\0-\x20\x7f]/;
/** A base64 key that no client uses, for testing whether the server supports base64 keys. */
const PROBE_KEY = base64Key('raftkv copy');

/** @throws RaftkvError see `TextConnection.send` */
export async function openItemReader(access: ServerAccess): Promise<ItemReader> {
  const server = await connectServer(access);
  if ((await requestLine(server, 'mn')) !== 'MN') {
    const time = (await readStats(server, 'stats')).get('time') ?? nowSeconds();
    return classicReader(server, Number(time) - nowSeconds());
  }
  // memcached supports base64 keys since 1.6.10. Only raftkv denies keys, and it has always supported them.
  const reply = await requestLine(server, `mg ${PROBE_KEY} b s u`);
  return metaReader(server, reply === 'EN' || isDenial(reply));
}

/**
 * Reads items with `mg`, without side effects on the source. The `u` flag keeps the read from bumping the item in the
 * LRU, so eviction is unaffected. The first reader of a stale item wins the right to recache it (`W`); in that case the
 * item is invalidated again, so that one of the source's real clients wins instead.
 */
function metaReader(server: TextConnection, decodesKeys: boolean): ItemReader {
  return {
    encodeKey(key) {
      if (!NEEDS_ENCODING.test(key)) return { word: key, flag: '' };
      const word = base64Key(key);
      return decodesKeys && word.length <= WIRE_KEY_BYTES_MAX ? { word, flag: ' b' } : null;
    },
    async read(items) {
      const found: SourceItem[] = [];
      const invalidations: string[] = [];
      let next = 0;
      const requests = items.map(({ name: { word, flag } }) => `mg ${word}${flag} f t c v u\r\n`);
      await server.send(requests.join(''), (line, value) => {
        const item = items[next++];
        if (item === undefined || value === null) {
          if (line !== 'EN') throw readError(line);
          return next === items.length;
        }
        const [, , flags = '', ttl = '', cas = '', ...replyFlags] = line.split(' ');
        const ttlSeconds = ttl === 't-1' ? null : Number(ttl.slice(1));
        const isStale = replyFlags.includes('X');
        // `mg … N` creates an empty placeholder while a client computes the value. A copy would be an ordinary hit.
        const isPlaceholder = value.length === 0 && replyFlags.includes('Z') && !isStale;
        // Skip items with no time left: a TTL of 0 would store them forever.
        if (ttlSeconds !== 0 && !isPlaceholder)
          found.push({ ...item, value, flags: Number(flags.slice(1)), ttlSeconds, isStale });
        if (replyFlags.includes('W'))
          invalidations.push(`md ${item.name.word}${item.name.flag} I C${cas.slice(1)}\r\n`);
        return next === items.length;
      });
      let pending = invalidations.length;
      if (pending > 0) await server.send(invalidations.join(''), () => --pending === 0);
      return found;
    },
    close: () => server.close(),
  };
}

/**
 * Reads items with `get`, for memcached before 1.6.
 * @param clockOffsetSeconds how far the source's clock is ahead of the local clock
 */
function classicReader(server: TextConnection, clockOffsetSeconds: number): ItemReader {
  return {
    encodeKey: (key) => (NEEDS_ENCODING.test(key) ? null : { word: key, flag: '' }),
    async read(items) {
      const found: SourceItem[] = [];
      let next = 0;
      await server.send(items.map(({ name }) => `get ${name.word}\r\n`).join(''), (line, value) => {
        const item = items[next];
        if (item !== undefined && value !== null) {
          const ttlSeconds = item.expiresAt === null ? null : item.expiresAt - nowSeconds() - clockOffsetSeconds;
          const flags = Number(line.split(' ')[2]);
          if (ttlSeconds === null || ttlSeconds > 0) found.push({ ...item, value, flags, ttlSeconds, isStale: false });
          return false;
        }
        if (line !== 'END') throw readError(line);
        return ++next === items.length;
      });
      return found;
    },
    close: () => server.close(),
  };
}

function nowSeconds(): number {
  return Math.floor(Date.now() / 1000);
}

function readError(line: string): RaftkvError {
  return new RaftkvError('REQUEST_REFUSED', `cannot read items from the source: it replied "${line}"`);
}
