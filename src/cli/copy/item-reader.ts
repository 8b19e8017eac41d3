import { RaftkvError } from '../../base/errors.ts';
import {
  connectServer,
  readStats,
  requestLine,
  type ServerAccess,
  type TextConnection,
} from '../admin/text-connection.ts';
import type { ListedItem } from './listing.ts';

/** A key as a request has it: the word, and the flag that says that it is encoded. */
export interface WireKey {
  readonly word: string;
  readonly flag: '' | ' b';
}

/** What is asked for. */
export interface RequestedItem extends ListedItem {
  readonly name: WireKey;
}

export interface SourceItem extends RequestedItem {
  readonly value: Buffer;
  readonly flags: number;
  /** The seconds until the item expires; null if it never does. */
  readonly ttlSeconds: number | null;
  /** It was invalidated with `md … I`: clients get the value, and one of them the task to renew it. */
  readonly isStale: boolean;
}

export interface ItemReader {
  /** Returns null if no request can contain the key. Clients of the binary protocol can write such items. */
  encodeKey(key: string): WireKey | null;
  /** Returns the items that are still there. @throws RaftkvError as `TextServer.ask` */
  read(items: readonly RequestedItem[]): Promise<SourceItem[]>;
  close(): void;
}

/** Servers compare it with the length of the encoded key. */
const WORD_BYTES_MAX = 250;
/** What ends a word of a request, or may do so in some version. */
const NEEDS_ENCODING = /[\0-\x20\x7f]/;
/** A key that no client has. */
const PROBE_KEY = toBase64('raftkv copy');

/** @throws RaftkvError as `TextServer.ask` */
export async function openItemReader(access: ServerAccess): Promise<ItemReader> {
  const server = await connectServer(access);
  if ((await requestLine(server, 'mn')) !== 'MN') {
    const time = (await readStats(server, 'stats')).get('time') ?? nowSeconds();
    return classicReader(server, Number(time) - nowSeconds());
  }
  // memcached decodes keys from 1.6.10 on.
  return metaReader(server, (await requestLine(server, `mg ${PROBE_KEY} b s u`)) === 'EN');
}

/**
 * With the flag u, memcached does not count the read as a use of the item, so it evicts the same items as without this
 * command. Whoever is the first to read an item that was invalidated gets the task to renew it (`W`). It is given back,
 * so that a client of the source gets it.
 */
function metaReader(server: TextConnection, decodesKeys: boolean): ItemReader {
  return {
    encodeKey(key) {
      if (!NEEDS_ENCODING.test(key)) return { word: key, flag: '' };
      const word = toBase64(key);
      return decodesKeys && word.length <= WORD_BYTES_MAX ? { word, flag: ' b' } : null;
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
        // With 0, it would be stored for ever.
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

/** For memcached before 1.6. @param clockOffsetSeconds how much the clock of the source is ahead of this one */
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

function toBase64(key: string): string {
  return Buffer.from(key, 'latin1').toString('base64');
}

function nowSeconds(): number {
  return Math.floor(Date.now() / 1000);
}

function readError(line: string): RaftkvError {
  return new RaftkvError('REQUEST_REFUSED', `the source does not give its items: it answers "${line}"`);
}
