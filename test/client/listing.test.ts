import { describe, expect, it, onTestFinished } from 'vitest';
import { connectPatiently, newClient, serveStore } from '../support/client-port.ts';
import { converse } from '../support/text-client.ts';
import { answers, clientOf, fakeNode } from './fake-node.ts';
import { collect } from './support.ts';

async function newStore() {
  const { port } = await serveStore();
  const store = connectPatiently({ nodes: [`127.0.0.1:${port}`] });
  onTestFinished(() => store.close());
  const other = await newClient(port);
  return {
    store,
    /** Stores an item with a binary key, as other clients can. */
    async setBytes(key: string) {
      other.send(`ms ${Buffer.from(key, 'latin1').toString('base64')} 1 b\r\nx\r\n`);
      await other.reply('HD\r\n');
    },
  };
}

describe('a list of items', () => {
  it('returns them in key order, with all their metadata', async () => {
    const { store, setBytes } = await newStore();
    await Promise.all(['b', 'a:ü', 'a:*', 'a:1'].map((key) => store.set(key, `value of ${key}`, { flags: 7 })));
    await setBytes('a:\xff');
    const items = await store.list('a:');
    expect([...items.keys()]).toEqual(['a:*', 'a:1', 'a:ü']);
    expect(items.get('a:1')).toEqual(await store.getItem('a:1'));
    expect([...(await store.list('')).keys()]).toEqual(['a:*', 'a:1', 'a:ü', 'b']);
    expect(await store.list('c')).toEqual(new Map());
  });

  it('has every item up to its limit, however many pages that takes', async () => {
    const { store, setBytes } = await newStore();
    const keys = Array.from({ length: 2_100 }, (_, i) => `a:${`${i}`.padStart(4, '0')}`);
    await Promise.all([...keys, 'b'].map((key) => store.set(key, '1')));
    await setBytes('a:0001\xff');
    expect([...(await store.listJson('a:')).keys()]).toEqual(keys);
    for (const limit of [3, 1_000, 1_001, 5_000])
      expect([...(await store.list('a:', { limit })).keys()]).toEqual(keys.slice(0, limit));
    expect([...(await store.list('a:', { after: 'a:0099' })).keys()]).toEqual(keys.slice(100));
  });

  it('has every item up to its limit, however large the values are', async () => {
    const { store } = await newStore();
    const keys = [...'abcdefgh'];
    for (const key of keys) await store.set(key, Buffer.alloc(600_000));
    expect([...(await store.list('')).keys()]).toEqual(keys);
    expect([...(await store.list('', { limit: 5 })).keys()]).toEqual(keys.slice(0, 5));
  });

  it('is one request, and so one snapshot, if it fits a page', async () => {
    const node = await fakeNode(answers('HD kYQ== c1 b\r\nEN m'));
    expect((await clientOf([node]).list('', { limit: 1 })).size).toBe(1);
    expect(node.requests).toEqual(['list * v f t b L1\r\n']);
  });

  it('does not block other reads', async () => {
    const { store } = await newStore();
    await store.get('a');
    const ended: string[] = [];
    const listed = store.list('').then(() => ended.push('list'));
    await store.get('a').then(() => ended.push('get'));
    await listed;
    expect(ended).toEqual(['get', 'list']);
  });

  it('downloads no more items than its limit', async () => {
    const { port } = await serveStore();
    await converse(port, ['a', 'b', 'c'].map((key) => `set ${key} 0 0 1\r\n1\r\n`).join(''));
    expect(await converse(port, 'list * L2\r\n')).toMatch(/^HD ka c\d+\r\nHD kb c\d+\r\nEN m\r\n$/);
    for (const request of ['list * L0', 'list * L', 'list * L1 L2', 'follow * L1'])
      expect(await converse(port, `${request}\r\n`)).toMatch(/^CLIENT_ERROR/);
  });

  it('leaves no connection open when its client is closed', async () => {
    const node = await fakeNode(answers('EN'));
    const client = clientOf([node]);
    expect(await client.list('')).toEqual(new Map());
    client.close();
    await node.connected(0);
  });

  it('resumes after a key, and skips binary keys', async () => {
    const { store, setBytes } = await newStore();
    await Promise.all(['a', 'b', 'd'].map((key) => store.set(key, 'x')));
    await setBytes('c\xff');
    const pages: string[][] = [];
    for (let after = '', page = await store.list('', { limit: 2 }); page.size > 0; ) {
      pages.push([...page.keys()]);
      after = [...page.keys()].at(-1) ?? '';
      page = await store.list('', { after, limit: 2 });
    }
    expect(pages).toEqual([['a', 'b'], ['d']]);
  });

  it('can resume after each key that it returns', async () => {
    const { store, setBytes } = await newStore();
    const keys = ['a\0', 'a\n', 'a b', `a b${' '.repeat(247)}`, 'a*', 'b c d'];
    for (const key of keys) await setBytes(key);
    const found: string[] = [];
    for (let page = await store.list('', { limit: 1 }); page.size > 0; ) {
      found.push(...page.keys());
      page = await store.list('', { after: found.at(-1) ?? '', limit: 1 });
    }
    expect(found).toEqual(keys);
    expect([...(await store.list('a b')).keys()]).toEqual(keys.slice(2, 4));
    expect((await store.follow('a b', { exact: true })).items.size).toBe(1);
  });
});

describe('iterating over a prefix', () => {
  it('yields the entries or keys of all pages, in order', async () => {
    const { store, setBytes } = await newStore();
    const keys = Array.from({ length: 2_100 }, (_, i) => `a:${`${i}`.padStart(4, '0')}`);
    await Promise.all([...keys, 'b'].map((key) => store.set(key, key)));
    await setBytes('a:\xff');
    const entries = await collect(store.entries('a:'));
    expect(entries.map(([key, { value }]) => [key, `${value}`])).toEqual(keys.map((key) => [key, key]));
    expect(await collect(store.keys('a:'))).toEqual(keys);
    expect(await collect(store.keys('a:', { after: 'a:2097' }))).toEqual(keys.slice(-2));
  });

  it('requests no values for keys, and no further page after a break', async () => {
    const node = await fakeNode(answers('HD kYQ== c1 b\r\nEN m'));
    for await (const key of clientOf([node]).keys('')) if (key === 'a') break;
    expect(node.requests).toEqual(['list * b\r\n']);
  });
});

describe('listJson', () => {
  it('parses the values, and names the key of one that is not JSON', async () => {
    const { store } = await newStore();
    await Promise.all([store.setJson('a:1', { n: 1 }), store.set('b:1', '{')]);
    expect(await store.listJson('a:')).toEqual(new Map([['a:1', { n: 1 }]]));
    await expect(store.listJson('')).rejects.toThrow('the value of "b:1" is not valid JSON');
  });
});

describe('deleteAll', () => {
  it('removes more than one page, including the longest keys and binary keys, and nothing else', {
    tags: 'long',
  }, async () => {
    const { store, setBytes } = await newStore();
    const keys = Array.from({ length: 2_100 }, (_, i) => `a:${i}`);
    const longest = `a:${'ö'.repeat(124)}`;
    await Promise.all([...keys, longest, 'a', 'b'].map((key) => store.set(key, 'x')));
    await setBytes('a:\xff');
    await setBytes(`a:${'\xff'.repeat(248)}`);
    await setBytes(`a:${' \n'.repeat(124)}`);
    expect(await store.deleteAll('a:')).toBe(2_104);
    expect([...(await store.list('')).keys()]).toEqual(['a', 'b']);
  });

  it('deletes the items that change after it has listed them', async () => {
    const { store } = await newStore();
    const keys = Array.from({ length: 30 }, (_, index) => `count:${index}`);
    await Promise.all(keys.map((key) => store.set(key, '1000000')));
    let isDone = false;
    // A decrease leaves a missing counter missing.
    const writers = keys.map(async (key) => {
      while (!isDone) await store.incr(key, -1);
    });
    const count = await store.deleteAll('count:');
    isDone = true;
    await Promise.all(writers);
    expect({ count, left: await collect(store.keys('count:')) }).toEqual({ count: 30, left: [] });
  });

  it('refuses a number, which could be a limit, unless it is an index with its array', async () => {
    const { store } = await newStore();
    await Promise.all(['log:1', 'log:2'].map((key) => store.set(key, 'x')));
    await expect(Reflect.apply(store.deleteAll, undefined, ['log:', 1])).rejects.toMatchObject({
      code: 'REQUEST_INVALID',
    });
    expect(await Promise.all(['other:', 'log:'].map(store.deleteAll))).toEqual([0, 2]);
  });

  it('refuses a prefix that ends in * only if it selects nothing', async () => {
    const { store } = await newStore();
    await Promise.all(['session:1', 'star:*1'].map((key) => store.set(key, 'x')));
    await expect(store.deleteAll('session:*')).rejects.toMatchObject({ code: 'REQUEST_REFUSED' });
    expect(await store.deleteAll('session:a*b:')).toBe(0);
    expect(await store.deleteAll('star:*')).toBe(1);
    expect([...(await store.list('')).keys()]).toEqual(['session:1']);
  });

  const DISK_FULL = 'SERVER_ERROR disk full: nothing was changed';
  it.each([
    { replies: [DISK_FULL, DISK_FULL], code: 'NOT_DONE' },
    { replies: [DISK_FULL, 'HD'], code: 'OUTCOME_UNKNOWN' },
    { replies: ['HD', 'HD'], code: 'OUTCOME_UNKNOWN' },
    { replies: ['HD', 'CLIENT_ERROR permission denied: user shop lacks write on a2'], code: 'ACCESS_REFUSED' },
    { replies: ['NF', 'NF'], code: 'REQUEST_REFUSED' },
  ])('fails with $code after the deletions $replies and a refused second page', async ({ replies, code }) => {
    const pages = ['HD kYTE= c1 b\r\nHD kYTI= c2 b\r\nEN m', 'SERVER_ERROR out of memory'];
    const deletions = [...replies];
    const node = await fakeNode((socket, text) => {
      for (const line of text.trimEnd().split('\r\n'))
        socket.write(`${(line.startsWith('list') ? pages : deletions).shift()}\r\n`);
    });
    await expect(clientOf([node]).deleteAll('a')).rejects.toMatchObject({ code });
  });
});
