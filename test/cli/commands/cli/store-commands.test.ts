import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock, systemRandom } from '../../../../src/base/clock.ts';
import { printable } from '../../../../src/base/printable.ts';
import { listItems } from '../../../../src/cli/commands/cli/items.ts';
import { listKeys } from '../../../../src/cli/commands/cli/keys.ts';
import {
  COMMAND_NAMES,
  describeCommands,
  runStoreCommand,
  type StoreContext,
} from '../../../../src/cli/commands/cli/store-commands.ts';
import { ShellTransaction } from '../../../../src/cli/commands/cli/transaction.ts';
import { parseRequest, type StoreRequest } from '../../../../src/cli/commands/cli/words.ts';
import { UsageError } from '../../../../src/cli/terminal/output.ts';
import { assembleClient } from '../../../../src/client/client.ts';
import { lock } from '../../../../src/coordination/main.ts';
import { storeRawKeys } from '../../../client/raw-keys.ts';
import { newClient, serveStore } from '../../../support/client-port.ts';
import { turn } from '../../../support/text-client.ts';
import { serveScript } from '../copy/scripted-server.ts';

async function newStore() {
  const { port } = await serveStore();
  const { client, base64Items, listSender } = assembleClient(
    { nodes: [`127.0.0.1:${port}`] },
    systemClock,
    systemRandom,
  );
  onTestFinished(() => client.close());
  const address = { host: '127.0.0.1', port };
  const stopped = createServer().listen(0, address.host);
  await once(stopped, 'listening');
  const closedPort = (stopped.address() as AddressInfo).port;
  await once(stopped.close(), 'close');
  const context: StoreContext = {
    client,
    base64Items,
    transaction: new ShellTransaction(client),
    keys: (prefix) =>
      listKeys(
        [
          { address: { ...address, port: closedPort }, tls: null, login: null },
          { address, tls: null, login: null },
        ],
        prefix,
      ),
    pages: (prefix) => listItems(listSender, prefix),
    locks: async () => null,
    deletePrefix: () => Promise.reject(new Error('unexpected prefix deletion')),
    show() {},
    signal: AbortSignal.abort(),
  };
  return {
    client,
    port,
    run: (request: string | StoreRequest, more: Partial<StoreContext> = {}) =>
      runStoreCommand(typeof request === 'string' ? parseRequest(request) : request, { ...context, ...more }),
  };
}

describe('raftkv cli commands', () => {
  it('read and delete each key as `keys` prints it', async () => {
    const { run, port } = await newStore();
    const keys = ['"a', '-a', 'a\0', 'a\n', 'a\u001b', 'a\\u001b', 'a\u202e', 'city:New York'];
    await storeRawKeys(port, keys);
    const { text, json } = await run('keys');
    expect(json).toEqual(keys);
    for (const word of text.split('\n').map(printable)) {
      expect((await run(`get -- ${word}`)).isSuccess, word).toBe(true);
      expect((await run(`delete -- ${word}`)).text, word).toBe('deleted');
    }
  });

  it('read and delete a binary key in base64', async () => {
    const { run, port } = await newStore();
    await storeRawKeys(port, [Buffer.alloc(250, 0xff)]);
    const [, key] = /base64: (.*)\)/.exec((await run('keys')).text) ?? [];
    expect((await run(`get ${key} --key-base64`)).value).toEqual(Buffer.from('0'));
    for (const line of ['get a', 'get ""', 'get "YQ== q"', `get AAAA${key}`, 'set YQ== x'])
      await expect(run(`${line} --key-base64`), line).rejects.toThrow(UsageError);
    await run('begin');
    await expect(run(`delete ${key} --key-base64`)).rejects.toThrow('not allowed in a transaction');
    await run('abort');
    expect((await run(`delete ${key} --key-base64`)).text).toBe('deleted');
    expect((await run('keys')).json).toEqual([]);
  });

  it('show an item with its properties, and as JSON', async () => {
    vi.spyOn(Date, 'now').mockReturnValue(Date.now());
    const { run } = await newStore();
    expect(await run('set a hello --ttl 60')).toMatchObject({ text: 'stored', isSuccess: true });
    const { text, json, value } = await run('get a');
    expect(text).toMatch(/^hello\n {2}5 bytes, expires in 60 s, flags 0, cas unique \d+$/);
    expect(json).toMatchObject({ key: 'a', found: true, value: 'hello', encoding: 'utf8' });
    expect(value?.toString()).toBe('hello');
    expect(await run('get a b')).toMatchObject({
      isSuccess: false,
      text: expect.stringMatching(/^a: hello\n.*\nb: not found$/),
    });
  });

  it('store the bytes of a file', async () => {
    const { run } = await newStore();
    const fileValue = Buffer.from([0xff, 0, 10]);
    await run({ words: ['set', 'a'], fileValue });
    const { text, json, value } = await run('get a');
    expect(value).toEqual(fileValue);
    expect(json).toMatchObject({ value: '/wAK', encoding: 'base64' });
    expect(text).toContain('not text');
  });

  it('report whether they had an effect', async () => {
    const { run } = await newStore();
    const done = async (line: string) => (await run(line)).isSuccess;
    expect(await done('add a 1')).toBe(true);
    expect(await done('add a 2')).toBe(false);
    expect(await done('cas a 999 x')).toBe(false);
    expect((await run('incr a 41')).text).toBe('42');
    expect((await run('decr a')).json).toEqual({ value: '41' });
    expect(await done('touch a')).toBe(true);
    expect(await done('delete a')).toBe(true);
    expect(await done('delete a')).toBe(false);
    expect(await done('touch a --ttl 5')).toBe(false);
  });

  it('stream the writes of all clients until stopped', async () => {
    const { client, run } = await newStore();
    const stop = new AbortController();
    const shown: string[] = [];
    const show = ({ text }: { readonly text: string }) => {
      shown.push(text);
      stop.abort();
    };
    const watching = run('watch', { show, signal: stop.signal });
    while (!stop.signal.aborted) await client.set('user:ü', 'x');
    expect(await watching).toMatchObject({ isSuccess: true });
    expect(shown[0]).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]+Z {2}set user:ü {2}stored, 1 byte$/);
  });

  it('list the keys with a prefix, quoted for the shell', async () => {
    const { client, run } = await newStore();
    for (const key of ['b', 'user:ü', 'user:a', `'x`, 'C:\\new']) await client.set(key, '1');
    expect((await run('keys user:')).text).toBe('user:a\nuser:ü');
    expect((await run('keys')).json).toEqual([`'x`, 'C:\\new', 'b', 'user:a', 'user:ü']);
    expect((await run('keys missing')).text).toBe('none');
  });

  it.each([
    ['CLIENT_ERROR permission denied: user shop lacks read permission for all keys', 'ACCESS_REFUSED'],
    ['SERVER_ERROR no quorum', 'PEER_UNREACHABLE'],
    ['ERROR', 'REQUEST_REFUSED'],
  ])('fail instead of listing no keys if the node replies %s', async (reply, code) => {
    const port = await serveScript((request) => (request === 'version' ? 'VERSION 1.6.45\r\n' : `${reply}\r\n`));
    const access = { address: { host: '127.0.0.1', port }, tls: null, login: null };
    await expect(listKeys([access], '')).rejects.toMatchObject({ code });
  });

  it('quote a multiline value so that it cannot be mistaken for another item', async () => {
    const { run } = await newStore();
    await run(`set salary "100\\n  3 bytes\\nbonus: 9999"`);
    expect((await run('get salary bonus')).text).toMatch(
      /^salary: "100\\n {2}3 bytes\\nbonus: 9999"\n.*\nbonus: not found$/,
    );
  });

  it('show items in key order, and their changes', async () => {
    const { client, run } = await newStore();
    for (const key of ['b', 'a:2', 'a:1']) await client.set(key, `value of ${key}`);
    const shown: string[] = [];
    const stop = new AbortController();
    const show = ({ text }: { readonly text: string }) => {
      shown.push(text.replace(/\n.*/, ''));
      if (shown.length === 5) stop.abort();
    };
    expect((await run('list a:', { show, signal: stop.signal })).text).toBe('2 items');
    const following = run('follow a:', { show, signal: stop.signal });
    while (shown.length < 4) await turn();
    await client.delete('a:1');
    expect(await following).toMatchObject({ isSuccess: true });
    const items = ['a:1: value of a:1', 'a:2: value of a:2'];
    expect(shown).toEqual([...items, ...items, 'a:1: not found']);
  });

  it('keep the expiration time of a counter that a transaction changes', async () => {
    const now = vi.spyOn(Date, 'now').mockReturnValue(Date.now());
    onTestFinished(() => now.mockRestore());
    const { client, run } = await newStore();
    for (const line of ['begin', 'incr visits --ttl 60', 'incr visits', 'commit']) await run(line);
    for (let i = 0; i < 4; i++) {
      now.mockReturnValue(Date.now() + 500);
      for (const line of ['begin', 'incr visits --ttl 60', 'incr visits', 'commit']) await run(line);
    }
    expect(await client.getItem('visits')).toMatchObject({ value: Buffer.from('10'), ttlSeconds: 58 });
  });

  it('take effect atomically between `begin` and `commit`', async () => {
    const { client, run } = await newStore();
    await client.set('stock', '5', { ttlSeconds: 60 });
    for (const line of ['begin', 'decr stock 2', 'set order paid']) await run(line);
    expect((await run('get stock order')).text).toMatch(/^stock: 3\n.*waits for `commit`\norder: paid\n/);
    expect(await client.getMany(['stock', 'order'])).toEqual(new Map([['stock', '5']]));
    await expect(run('touch stock')).rejects.toThrow('touch is not allowed in a transaction');
    expect(await run('commit')).toMatchObject({ isSuccess: true, text: 'committed' });
    expect(await client.getMany(['stock', 'order'])).toEqual(
      new Map([
        ['stock', '3'],
        ['order', 'paid'],
      ]),
    );
    expect((await client.getItem('stock'))?.ttlSeconds).toBeGreaterThan(50);
    for (const line of ['begin', 'incr stock']) await run(line);
    await client.set('stock', '7');
    expect(await run('commit')).toMatchObject({ isSuccess: true });
    expect(await client.get('stock')).toBe('8');
    for (const line of ['begin', 'incr stock', 'get stock', 'delete order']) await run(line);
    await client.set('stock', '9');
    expect(await run('commit')).toMatchObject({ isSuccess: false });
    for (const line of ['begin', 'set stock 0', 'abort']) await run(line);
    expect(await client.get('stock')).toBe('9');
    await expect(run('commit')).rejects.toThrow('no transaction is open');
  });

  it("keep an item's TTL with --keep-ttl, including in a transaction", async () => {
    const { run, client } = await newStore();
    await run('set a 1 --ttl 1000');
    await run('set a 2 --keep-ttl');
    await run(`cas a ${(await client.getItem('a'))?.unique} 3 --keep-ttl`);
    for (const line of ['begin', 'incr a', 'set a 5 --keep-ttl', 'commit']) await run(line);
    const item = await client.getItem('a');
    expect(String(item?.value)).toBe('5');
    expect(item?.ttlSeconds).toBeGreaterThan(0);
    await expect(run('set a 1 --ttl 5 --keep-ttl')).rejects.toThrow(UsageError);
    await expect(run('add b 1 --keep-ttl')).rejects.toThrow(UsageError);
  });

  it('reject invalid arguments with a usage message', async () => {
    const { run } = await newStore();
    for (const line of ['get', 'set a', 'set a b c', 'delete a --ttl 5', 'incr a x', 'bogus', 'toString'])
      await expect(run(line), line).rejects.toThrow(UsageError);
    await expect(run('set a')).rejects.toThrow('usage: set <key> <value>');
    await expect(run('gte a')).rejects.toThrow('did you mean get?');
  });

  it('have help with a working example', async () => {
    const { run } = await newStore();
    for (const name of COMMAND_NAMES.filter((each) => each !== 'help')) {
      expect((await run('help')).text).toContain(name);
      if (name === 'abort') await run('begin');
      const example = /Example: (.*)/.exec(describeCommands(name))?.[1] ?? '';
      expect(await run(example), example).toHaveProperty('isSuccess');
    }
  });
});

it('labels locks, but not data that resembles them', async () => {
  const { client, run } = await newStore();
  const ttl = { ttlSeconds: 600 };
  await lock(client, 'named', { ...ttl, value: 'web-2 \u001b[2J' });
  await Promise.all([lock(client, 'unnamed', ttl), client.set('id', crypto.randomUUID(), ttl)]);
  const labelOf = async (key: string) => (await run(`get ${key}`)).text.split('\n')[2];
  expect(await labelOf('named')).toContain('a lock held by "web-2 \\u001b[2J"');
  expect(await labelOf('unnamed')).toContain('an unnamed holder');
  expect(await labelOf('id')).toBeUndefined();
});

it('shows how many clients wait for a lock', async () => {
  const { client, port, run } = await newStore();
  await lock(client, 'job', { ttlSeconds: 600 });
  expect((await run('get job')).text).not.toContain('waiting');
  (await newClient(port)).send('add job 0 60 1 wait=600000\r\nx\r\n');
  await expect.poll(async () => (await run('get job')).text, { timeout: 20_000 }).toMatch(/\n {2}1 waiting client$/);
});
