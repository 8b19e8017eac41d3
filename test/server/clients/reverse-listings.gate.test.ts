/** Keys are latin1 strings, and so compare as bytes do. */
import { isUtf8 } from 'node:buffer';
import { randomUUID } from 'node:crypto';
import { describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { lockIdOf } from '../../../src/base/lock-id.ts';
import { KEY_BYTES_MAX } from '../../../src/kv/operations/batch.ts';
import { encodeKey } from '../../../src/memcached/items.ts';
import { SEARCHED_KEYS_MAX } from '../../../src/server/requests/listing-survey.ts';
import { collect } from '../../client/support.ts';
import { connectPatiently, serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask } from '../../support/http-client.ts';
import { createManualClock } from '../../support/manual-clock.ts';
import { hasPython, runPython } from '../../support/python.ts';
import { Random } from '../../support/random.ts';
import { SEED } from '../../support/seed.ts';
import { converse } from '../../support/text-client.ts';

const TEXT_PARTS = ['a', 'b', ':', ':', ';', '/', '\0', '\x01', '+', '\xc3\xa9'];

const range = (length: number) => Array.from({ length }, (_, i) => i);
const bytesOf = (key: string) => Buffer.from(key, 'latin1');
const toBase64 = (key: string) => bytesOf(key).toString('base64');
const fromBase64 = (text: string) => Buffer.from(text, 'base64').toString('latin1');
const toText = (key: string) => bytesOf(key).toString();
const fromText = (text: string) => Buffer.from(text).toString('latin1');
const isText = (key: string) => isUtf8(bytesOf(key));
const descending = (keys: readonly string[]) => [...new Set(keys)].sort().reverse();

interface HttpPage {
  readonly items?: readonly { key?: string; keyBase64?: string }[];
  readonly locks?: HttpPage['items'];
  readonly prefixes?: readonly string[];
  readonly prefixesBase64?: readonly string[];
  readonly next: string | null;
}

async function serve() {
  const time = createManualClock();
  const readDataPage = () => Buffer.from('<!doctype html>');
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [], readDataPage };
  const clock = { ...systemClock, wallMs: time.clock.wallMs };
  const { server, port } = await serveStore({}, new FakeReplica({ clock }), { http, clock });
  const httpPort = server.httpPort ?? 0;
  const store = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
  onTestFinished(() => store.close());

  async function write(op: 'set' | 'delete', keys: readonly string[], fields: object = {}): Promise<void> {
    const all = keys.map((key) => ({ op, keyBase64: toBase64(key), ...(op === 'set' && { value: '1' }), ...fields }));
    while (all.length > 0) {
      const body = JSON.stringify({ operations: all.splice(0, 1000) });
      expect((await ask(httpPort, 'POST /transactions', { body })).body).toContain('"results"');
    }
  }

  /** Ends TTLs of a second. The write advances the cluster's time, but removes only a few of the expired items. */
  async function expire(): Promise<void> {
    time.advance(2_000);
    await write('delete', ['missing']);
  }

  /** Returns the keys and folders of all pages. */
  async function listOverHttp(firstPath: string): Promise<string[]> {
    const entries: string[] = [];
    for (let path: string | null = firstPath; path !== null; ) {
      const page: HttpPage = JSON.parse((await ask(httpPort, `GET ${path}`)).body);
      const keys = (page.items ?? page.locks ?? []).map(({ key, keyBase64 = '' }) => key ?? fromBase64(keyBase64));
      const lists = [keys, page.prefixes ?? [], (page.prefixesBase64 ?? []).map(fromBase64)];
      expect(lists).toEqual(lists.map(descending));
      entries.push(...descending(lists.flat()));
      path = page.next;
    }
    return entries;
  }

  async function listOverText(prefix: string, after: string, flags: string): Promise<string[]> {
    const keys: string[] = [];
    for (let isLast = false; !isLast; ) {
      const cursor = toBase64(keys.at(-1) ?? after);
      const reply = await converse(port, `list ${toBase64(prefix) || '*'} r b ${flags}${cursor && ` A${cursor}`}\r\n`);
      keys.push(...Array.from(reply.matchAll(/^HD k(\S+)/gm), ([, key = '']) => fromBase64(key)));
      expect(reply).toMatch(/^EN( m)?\r\n$/m);
      isLast = reply.endsWith('EN\r\n');
    }
    return keys;
  }

  return { port, httpPort, store, write, expire, listOverHttp, listOverText };
}

/** Maps the keys of a store to the entries that a listing of it has, in any order. */
type Model = (keys: readonly string[]) => string[];

/** Fills a store with random keys. The `changing` ones are written and deleted during each listing. */
async function serveRandomKeys(random: Random, parts: readonly string[], count: number, hasWriter: boolean) {
  const node = await serve();
  const textOf = (length: number) => Array.from({ length }, () => random.pick(parts)).join('');
  const keys = [...new Set(range(count).map(() => textOf(1 + random.below(7))))];
  const take = (share: number) => keys.splice(0, Math.floor(keys.length * share));
  const [expired, changing, locks] = [take(0.3), take(hasWriter ? 0.3 : 0), take(0.3)];
  await node.write('set', keys);
  await node.write('set', locks, { value: lockIdOf(randomUUID()), ttl: 60 });
  await node.write('set', expired, { ttl: 1 });
  await node.expire();

  async function check(query: string, list: () => Promise<string[]>, model: Model): Promise<void> {
    // A generator of its own, because the number of writes depends on timing.
    const writerRandom = new Random(random.below(2 ** 30));
    let isListing = true;
    async function keepWriting(): Promise<void> {
      while (hasWriter && isListing) {
        const some = new Set(range(50).map(() => writerRandom.pick(changing)));
        await node.write(writerRandom.pick(['set', 'delete'] as const), [...some]);
      }
    }
    const stopWriting = () => {
      isListing = false;
    };
    const [listed] = await Promise.all([list().finally(stopWriting), keepWriting()]);
    const isListed = new Set(listed);
    const expected = [...model([...keys, ...locks]), ...model(changing).filter((entry) => isListed.has(entry))];
    expect(listed, JSON.stringify(query)).toEqual(descending(expected));
  }

  function randomQuery() {
    const prefix = textOf(random.below(3));
    const start = random.pick(['', '', textOf(1 + random.below(3)), prefix + textOf(1), random.pick(keys)]);
    return { prefix, start, limit: random.pick(count > 1000 ? [70, 5_000] : [1, 3, 50]) };
  }

  return { ...node, locks: new Set(locks), textOf, check, randomQuery };
}

describe.each([
  { run: 0, count: 300, hasWriter: false },
  { run: 1, count: 300, hasWriter: true },
  { run: 2, count: 6_000, hasWriter: false },
  { run: 3, count: 6_000, hasWriter: true },
])('descending listings of $count keys agree with a model (concurrent writes: $hasWriter)', (scene) => {
  async function start(parts = [...TEXT_PARTS, '\xff']) {
    const random = new Random(SEED, scene.run);
    return { random, ...(await serveRandomKeys(random, parts, scene.count, scene.hasWriter)) };
  }
  const below = (prefix: string, after: string) => (keys: readonly string[]) =>
    keys.filter((key) => key.startsWith(prefix) && (after === '' || key < after));

  it('in the memcached protocol', async () => {
    const { locks, check, randomQuery, listOverText } = await start();
    for (const _ of range(15)) {
      const { prefix, start: after, limit } = randomQuery();
      const model = below(prefix, after);
      await check(`${prefix} A${after}`, () => listOverText(prefix, after, `L${limit}`), model);
      const lockModel: Model = (keys) => model(keys).filter((key) => locks.has(key));
      await check(`${prefix} l A${after}`, () => listOverText(prefix, after, `l L${limit}`), lockModel);
    }
  });

  it('over HTTP, also as trees, searches and locks', async () => {
    const { random, locks, textOf, check, randomQuery, listOverHttp } = await start();
    for (const _ of range(15)) {
      const { prefix, start: from, limit } = randomQuery();
      const checkPath = (route: string, more: string, model: Model) => {
        const path = `${route}?prefix=${encodeKey(prefix)}&from=${encodeKey(from)}&reverse=true&limit=${limit}${more}`;
        const isInRange = (key: string) => key.startsWith(prefix) && (from === '' || key <= from);
        const rangeModel: Model = (keys) => model(keys.filter(isInRange));
        return check(path, () => listOverHttp(path), rangeModel);
      };
      await checkPath('/items', '', (keys) => [...keys]);
      await checkPath('/locks', '', (keys) => keys.filter((key) => locks.has(key)));

      const separator = random.pick([':', '/', '::', '\0', '\xff']);
      const entryOf = (key: string) => {
        const at = key.indexOf(separator, prefix.length);
        return at === -1 ? key : key.slice(0, at + separator.length);
      };
      await checkPath('/items', `&separator=${encodeKey(separator)}`, (keys) => keys.map(entryOf));

      const match = Array.from({ length: 1 + random.below(4) }, () => textOf(random.below(2))).join('*') || '*';
      const pattern = new RegExp(`^${match.replaceAll('+', '\\+').replaceAll('*', '.*')}$`, 's');
      await checkPath('/items', `&match=${encodeKey(match)}`, (keys) => keys.filter((key) => pattern.test(key)));
    }
  });

  it('in the library, which omits binary keys', async () => {
    const { store, check, randomQuery } = await start();
    for (const _ of range(15)) {
      const { prefix, start: after, limit } = randomQuery();
      if (!isText(prefix) || !isText(after)) continue;
      const options = { reverse: true, after: toText(after) || undefined };
      const inPages = async () => {
        const keys: string[] = [];
        for (;;) {
          const page = await store.list(toText(prefix), { ...options, after: keys.at(-1) ?? options.after, limit });
          expect(page.size).toBeLessThanOrEqual(limit);
          if (page.size === 0) return keys;
          keys.push(...page.keys());
        }
      };
      const methods = {
        list: inPages,
        entries: async () => (await collect(store.entries(toText(prefix), options))).map(([key]) => key),
        keys: () => collect(store.keys(toText(prefix), options)),
      };
      const model: Model = (keys) => below(prefix, after)(keys).filter(isText);
      for (const [name, list] of Object.entries(methods))
        await check(`${name} ${prefix} ${after}`, async () => (await list()).map(fromText), model);
    }
  });

  it.runIf(hasPython)('in the Python client', async () => {
    const { httpPort, textOf, check } = await start(TEXT_PARTS);
    for (const prefix of ['', textOf(1)]) {
      const code = `import json, raftkv
store = raftkv.Store(['127.0.0.1:${httpPort}'], timeout=600)
print(json.dumps(list(store.keys(bytes.fromhex('${bytesOf(prefix).toString('hex')}').decode(), reverse=True))))`;
      const list = async () => JSON.parse((await runPython(code, import.meta.dirname)).stdout).map(fromText);
      await check(prefix, list, below(prefix, ''));
    }
  });
});

describe('a descending listing', () => {
  it('stays within the keyPrefix in listJson, and ascends with reverse: false', async () => {
    const { port, write } = await serve();
    await write('set', ['a', 'b:', 'b:1', 'b:2', 'b:3', 'b;']);
    const store = connectPatiently({ nodes: [`127.0.0.1:${port}`], keyPrefix: 'b:' });
    onTestFinished(() => store.close());
    const keysOf = async (options: object) => [...(await store.listJson('', options)).keys()];
    expect(await keysOf({ reverse: true })).toEqual(['3', '2', '1']);
    expect(await keysOf({ reverse: true, after: '3', limit: 1 })).toEqual(['2']);
    expect(await keysOf({ reverse: false })).toEqual(['1', '2', '3']);
  });

  it('pages through the highest and lowest possible keys, and those next to them', async () => {
    const { write, listOverHttp, listOverText } = await serve();
    const full = (start: string, filler: string) => start.padEnd(KEY_BYTES_MAX, filler);
    const keys = descending(
      ['\0', '\x01', 'a', 'b', '\xff'].flatMap((key) => [key, full(key, '\0'), full(key, '\xff')]),
    );
    await write('set', keys);
    expect(await listOverText('', '', 'L1')).toEqual(keys);
    expect(await listOverText('', '\0', 'L1')).toEqual([]);
    expect(await listOverHttp('/items?reverse=true&limit=1')).toEqual(keys);
    expect(await listOverHttp('/items?reverse=true&prefix=a')).toEqual([full('a', '\xff'), full('a', '\0'), 'a']);
    expect((await listOverHttp('/items?reverse=true&separator=%00')).slice(-2)).toEqual(['\x01', '\0']);
  });

  it('of an exact key has it only if it is below the cursor', async () => {
    const { write, listOverText } = await serve();
    await write('set', ['b', 'bb']);
    const listed = await Promise.all(['', 'c', 'b', 'a'].map((after) => listOverText('b', after, 'o')));
    expect(listed).toEqual([['b'], ['b'], [], []]);
  });

  it('passes over several pages of expired items', async () => {
    const { write, expire, listOverText } = await serve();
    await write('set', ['a', 'c']);
    const expired = range(20_000).map((i) => `b${i}`);
    await write('set', expired, { ttl: 1 });
    await expire();
    expect(await listOverText('', '', 'L1')).toEqual(['c', 'a']);
  });

  it('continues a search after a page without a match', async () => {
    const { write, listOverHttp } = await serve();
    await write('set', ['a:cart:1', 'a:cart:2', ...range(SEARCHED_KEYS_MAX).map((i) => `b${i}`)]);
    expect(await listOverHttp('/items?match=*:cart:*&reverse=true')).toEqual(['a:cart:2', 'a:cart:1']);
  });
});

describe('reverse is rejected', () => {
  it('in the memcached protocol for follow, named keys, and with a value', async () => {
    const { port } = await serve();
    const replies = await converse(port, 'follow a r\r\nlist * r Ka\r\nlist a r1\r\nlist a r r\r\n');
    expect(replies.trimEnd().split('\r\n')).toEqual([
      'CLIENT_ERROR invalid flag',
      'CLIENT_ERROR bad command line format',
      'CLIENT_ERROR invalid flag',
      'CLIENT_ERROR duplicate flag',
    ]);
  });

  it.each([
    ['reverse=true', 'text/event-stream'],
    ['reverse=true&key=a', 'application/json'],
    ['reverse=1', 'application/json'],
    ['reverse', 'application/json'],
  ])('over HTTP in %s for %s', async (query, accept) => {
    const response = await ask((await serve()).httpPort, `GET /items?${query}`, { headers: { accept } });
    expect(response).toMatchObject({ status: 400, body: expect.stringContaining('reverse') });
  });

  it.each(['follow', 'followJson'] as const)("by the library's %s", async (method) => {
    const { store } = await serve();
    const options = { exact: false, reverse: true };
    const error = { code: 'REQUEST_INVALID', message: expect.stringContaining('reverse') };
    await expect(store[method]('a', options)).rejects.toMatchObject(error);
  });
});
