import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { createCredentials } from '../../../../src/server/access/credentials.ts';
import { newClient, type ServedStore, serveStore } from '../../../support/client-port.ts';
import { closedPort } from '../../../support/closed-port.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { FakeReplica } from '../../../support/fake-replica.ts';
import { credentialsOf, passwordOf } from '../../../support/users.ts';
import { serveScript } from './scripted-server.ts';

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-copy-'));
});
afterAll(() => rmSync(folder, { recursive: true }));

const HOST = '127.0.0.1';

const serveNode: typeof serveStore = (limits, replica, options) =>
  serveStore(limits, replica, { cluster: 'shop', ...options });

/** Runs `raftkv copy --json` against a single-node target cluster. */
async function copy(from: number, target: ServedStore, ...flags: string[]) {
  const config = join(folder, `${target.port}.json`);
  const node = { id: 1, host: HOST, clientPort: target.port, peerPort: closedPort(), adminPort: closedPort(1) };
  writeFileSync(config, JSON.stringify({ cluster: 'shop', nodes: [node] }));
  const args = ['copy', '--config', config, '--from', `${HOST}:${from}`, '--json', ...flags];
  const { code, stdout, stderr } = await runCommandInProcess(args);
  return { code, stderr, result: stdout === '' ? null : JSON.parse(stdout) };
}

/** Sends requests and returns all replies. */
async function sendRequests({ port }: ServedStore, ...requests: string[]): Promise<string> {
  const client = await newClient(port);
  client.send(`${requests.join('\r\n')}\r\nmn\r\n`);
  return (await client.reply('MN\r\n')).slice(0, -'MN\r\n'.length);
}

const BINARY_KEY = Buffer.from('a b\r\n\0').toString('base64');
const READS = [
  'mg text v f t',
  'mg bytes v f t',
  'mg k\xe4\xa0y v f t',
  `mg ${BINARY_KEY} b v f t`,
  'mg counter v f t',
  'mg empty v f t',
  'mg long s t',
  'mg stale v f t',
];

async function fillSource(source: ServedStore): Promise<void> {
  await sendRequests(
    source,
    'ms text 5 T3500 F4294967295\r\nhello',
    'ms bytes 6\r\n\0\r\nEN\xff',
    'ms k\xe4\xa0y 1 F1\r\nx',
    `ms ${BINARY_KEY} 1 b\r\ny`,
    'ms counter 20\r\n18446744073709551615',
    'ms empty 0 T2591500\r\n',
    `ms long 900000\r\n${'x'.repeat(900_000)}`,
    'ms stale 3 T5500\r\nold',
    'md stale I',
  );
}

describe('raftkv copy', { tags: 'long' }, () => {
  it('copies every kind of item without changing the source', async () => {
    const [source, target] = [await serveNode(), await serveNode()];
    await fillSource(source);
    const before = [...source.replica.view.entries()].map(([key, { accessedAtSeconds }]) => [key, accessedAtSeconds]);
    const { code, result } = await copy(source.port, target);
    expect([code, result]).toMatchObject([0, { from: `${HOST}:${source.port}`, to: 'shop', added: 8, complete: true }]);
    expect([...source.replica.view.entries()].map(([key, { accessedAtSeconds }]) => [key, accessedAtSeconds])).toEqual(
      before,
    );
    // On both servers, the first client wins the right to recache the stale item.
    const replies = await sendRequests(source, ...READS);
    expect(replies).toMatch(/^VA 5 f4294967295 t3\d{3}\r\nhello\r\n/);
    expect(replies).toContain('X W\r\nold');
    // The remaining TTLs differ by the test's run time, which affects at most their last three digits.
    const timeless = (text: string) => text.replace(/ t(\d*)\d{3}/g, ' t$1…');
    expect(timeless(await sendRequests(target, ...READS))).toBe(timeless(replies));
  });

  it('copies only the prefix, in pages, and recognizes the items later without a prefix', {
    tags: 'long',
  }, async () => {
    const [source, target] = [await serveNode(), await serveNode()];
    const sets = Array.from({ length: 1_200 }, (_, i) => `ms a:${i} 1 T3000 q\r\nx`);
    await sendRequests(source, ...sets, 'ms a 1\r\nx', 'ms b:1 1\r\nx');
    expect((await copy(source.port, target, '--prefix', 'a:')).result).toMatchObject({ listed: 1_200, added: 1_200 });
    expect((await copy(source.port, target)).result).toMatchObject({ added: 2, unchanged: 1_200 });
  });

  it('filters the keys of a memcached server by prefix', async () => {
    const port = await serveScript((line) => {
      if (line.startsWith('lru_crawler'))
        return 'key=a%3A1 exp=-1 la=1 size=63\nkey=b%3A1 exp=-1 la=1 size=63\nEND\r\n';
      if (line.startsWith('mg a:1 ')) return 'VA 1 f0 t-1 c1\r\nx\r\n';
      return `${{ version: 'VERSION 1.6.21', stats: 'END', mn: 'MN' }[line] ?? 'EN'}\r\n`;
    });
    expect((await copy(port, await serveNode(), '--prefix', 'a:')).result).toMatchObject({ listed: 1, added: 1 });
  });

  it('needs access to the prefix only, in both clusters', async () => {
    const credentials = credentialsOf({ shop: { write: ['a b'] } });
    const replica = new FakeReplica();
    await sendRequests(await serveNode({}, replica), `ms ${BINARY_KEY} 1 b\r\ny`, 'ms other 1\r\nx');
    const source = await serveNode({}, replica, { credentials });
    const target = await serveNode({}, undefined, { credentials });
    const authFile = join(folder, 'shop-login');
    writeFileSync(authFile, `shop:${passwordOf('shop')}\n`, { mode: 0o600 });
    vi.stubEnv('RAFTKV_AUTH_FILE', authFile);
    onTestFinished(() => void vi.unstubAllEnvs());
    const flags = ['--from-auth-file', authFile, '--prefix', 'a b'];
    expect((await copy(source.port, target, ...flags)).result).toMatchObject({ added: 1, complete: true });
    expect((await copy(source.port, source, ...flags)).stderr).toContain('belongs to cluster shop itself');
  });

  it('skips the placeholder for a value that a client is computing', async () => {
    const [source, target] = [await serveNode(), await serveNode()];
    await sendRequests(source, 'mg pending N100 v', 'ms stale 0\r\n', 'md stale I', 'mg stale v');
    expect((await copy(source.port, target)).result).toMatchObject({ added: 1, gone: 1, complete: true });
    expect(await sendRequests(target, 'mg pending v')).toBe('EN\r\n');
  });

  it('neither stores its password on a source without authentication nor copies it from there', async () => {
    const [source, target] = [await serveNode(), await serveNode()];
    const authFile = join(folder, 'source-login');
    writeFileSync(authFile, 'ada:lovelace\n', { mode: 0o600 });
    const run = async () => (await copy(source.port, target, '--from-auth-file', authFile)).result;
    await run();
    expect(await sendRequests(source, 'mg login v')).toBe('EN\r\n');
    await sendRequests(source, 'set login 0 0 12\r\nada lovelace');
    expect(await run()).toMatchObject({ added: 0, passwords: 1, complete: true });
    expect(await sendRequests(target, 'mg login v')).toBe('EN\r\n');
    await sendRequests(source, 'set login 0 0 4\r\npage');
    expect(await run()).toMatchObject({ added: 1, passwords: 0 });
  });

  it('copies changes from the source, and keeps client writes on the target', async () => {
    const [source, target] = [await serveNode(), await serveNode()];
    await sendRequests(source, ...['a', 'b', 'c', 'd', 'e'].map((key) => `set ${key} 0 0 1\r\n1`));
    await sendRequests(target, 'set a 0 0 1\r\nT');
    expect((await copy(source.port, target)).result).toMatchObject({ added: 4, kept: 1 });

    await sendRequests(source, 'set b 0 0 1\r\n2', 'set c 0 0 1\r\n2', 'touch d 1000', 'set f 0 0 1\r\n2');
    await sendRequests(target, 'set c 0 0 1\r\nT');
    const changes = { added: 1, replaced: 2, unchanged: 1, kept: 2 };
    expect((await copy(source.port, target, '--dry-run')).result).toMatchObject({ ...changes, dryRun: true });
    expect(await sendRequests(target, 'get b')).toContain('1');
    expect((await copy(source.port, target)).result).toMatchObject({ ...changes, dryRun: false });
    expect(await sendRequests(target, ...['a', 'b', 'c', 'd', 'e', 'f'].map((key) => `mg ${key} v`))).toBe(
      ['T', '2', 'T', '1', '1', '2'].map((value) => `VA 1\r\n${value}\r\n`).join(''),
    );

    expect((await copy(source.port, target, '--overwrite')).result).toMatchObject({
      replaced: 2,
      unchanged: 4,
      kept: 0,
    });
    expect((await copy(source.port, target)).result).toMatchObject({ unchanged: 6, bytes: 0 });
  });

  it('rejects a source that is the target itself', async () => {
    const target = await serveNode();
    await sendRequests(target, 'set a 0 0 1\r\n1');
    const { code, stderr } = await copy(target.port, target, '--overwrite');
    expect([code, stderr]).toEqual([2, `raftkv: ${HOST}:${target.port} belongs to cluster shop itself\n`]);
    expect([...target.replica.view.entries()].map(([key]) => key)).toEqual(['a']);
  });

  it('skips and reports oversized items, and fails', async () => {
    const target = await serveNode({ itemBytesMax: 2000 }, new FakeReplica({ itemBytesMax: 2000 }));
    const source = await serveNode();
    // key + value + 59 bytes: the first one fits exactly.
    for (const [key, bytes] of [
      ['a', 1940],
      ['b', 1941],
      ['c', 5000],
    ] as const)
      await sendRequests(source, `set ${key} 0 0 ${bytes}\r\n${'x'.repeat(bytes)}`);
    const { code, result } = await copy(source.port, target);
    expect([code, result]).toMatchObject([1, { added: 1, tooLarge: 2, complete: false }]);
    expect(result.leftOut.toSorted()).toEqual(['b', 'c']);
  });

  it('copies nothing if the target is too small, and stops if it fills up', async () => {
    const source = await serveNode();
    await sendRequests(source, ...Array.from({ length: 100 }, (_, i) => `set ${i} 0 0 800\r\n${'x'.repeat(800)}`));
    const small = await serveNode({}, new FakeReplica({ storeBytesMax: 50_000 }), { storeBytesMax: 50_000 });
    const refused = await copy(source.port, small);
    expect([refused.code, refused.result]).toEqual([1, null]);
    expect(refused.stderr).toContain('nothing was copied');
    const full = await serveNode({}, new FakeReplica({ storeBytesMax: 50_000 }));
    const stopped = await copy(source.port, full);
    expect([stopped.code, stopped.result]).toMatchObject([1, { listed: 100, complete: false }]);
    expect(stopped.result.added).toBeGreaterThan(40);
    expect(stopped.stderr).toContain('the store is full (limits.storeBytesMax)');
  });

  it.each(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGUSR2'] as const)(
    'stops and prints its summary after %s',
    async (signal) => {
      const [source, target] = [await serveNode(), await serveNode()];
      await sendRequests(source, ...Array.from({ length: 3_000 }, (_, i) => `set ${i} 0 0 1\r\nx`));
      // A real signal would also reach the test runner.
      const others = process.listeners(signal);
      const copying = copy(source.port, target);
      while (target.replica.status().items < 2) await setImmediate();
      for (const listener of process.listeners(signal)) if (!others.includes(listener)) listener(signal);
      const { code, result } = await copying;
      expect([code, result]).toMatchObject([1, { added: target.replica.status().items, complete: false }]);
    },
  );

  it('logs in to a source that also admits anonymous clients', async () => {
    const credentials = credentialsOf({ ada: { read: [''] }, anonymous: {} });
    const [source, target] = [await serveNode({}, undefined, { credentials }), await serveNode()];
    const file = join(folder, 'users');
    writeFileSync(file, `ada:${passwordOf('ada')}\n`, { mode: 0o600 });
    expect(await copy(source.port, target, '--from-auth-file', file)).toMatchObject({ code: 0, result: { listed: 0 } });
  });

  it('logs in to the source', async () => {
    const password = 'lövelace';
    const credentials = createCredentials([{ user: 'ada', password: Buffer.from(password).toString('latin1') }]);
    const [source, target] = [await serveNode({}, undefined, { credentials }), await serveNode()];
    const file = join(folder, 'users');
    writeFileSync(file, `ada:${password}\n`, { mode: 0o600 });
    expect(await copy(source.port, target, '--from-auth-file', file)).toMatchObject({ code: 0, result: { listed: 0 } });
    const { code, stderr } = await copy(source.port, target);
    expect([code, stderr]).toEqual([1, expect.stringContaining('--from-auth-file')]);
  });
});

describe('raftkv copy from other servers', () => {
  const nowSeconds = () => Math.floor(Date.now() / 1000);
  const listed = (key: string, exp: number) => `key=${key} exp=${exp} la=1 cas=1 fetch=no cls=1 size=70\n`;

  it('reads from a memcached without meta commands, using its clock for TTLs', async () => {
    // The offset between the clocks is measured in whole seconds, so it is off by one if a second ends meanwhile.
    vi.spyOn(Date, 'now').mockReturnValue(Date.now());
    const ahead = 5000;
    const source = await serveScript((line) => {
      if (line === 'mn') return 'ERROR\r\n';
      if (line === 'stats') return `STAT pid 1\r\nSTAT time ${nowSeconds() + ahead}\r\nEND\r\n`;
      if (line === 'get a') return 'VALUE a 7 3\r\nabc\r\nEND\r\n';
      if (line === 'get late') return 'VALUE late 0 1\r\nx\r\nEND\r\n';
      if (!line.startsWith('lru')) return 'END\r\n';
      const items = [
        listed('a', nowSeconds() + ahead + 100),
        listed('late', nowSeconds() + ahead),
        listed('b%20c', -1),
      ];
      return `${items.join('')}${listed('gone', -1)}END\r\n`;
    });
    const target = await serveNode();
    expect((await copy(source, target)).result).toMatchObject({ added: 1, gone: 2, unreadable: 1, leftOut: ['b c'] });
    expect(await sendRequests(target, 'mg a v f t')).toBe('VA 3 f7 t100\r\nabc\r\n');
  });

  it('skips binary keys if memcached does not support base64 keys', async () => {
    const source = await serveScript((line) => {
      if (line === 'mn') return 'MN\r\n';
      if (line.startsWith('lru')) return `${listed('a', -1)}${listed('b%20c', -1)}END\r\n`;
      if (line.includes(' b ')) return 'CLIENT_ERROR invalid flag\r\n';
      return line.startsWith('mg a ') ? 'VA 1 f0 t-1 c1\r\nx\r\n' : 'EN\r\n';
    });
    const { code, result } = await copy(source, await serveNode());
    expect([code, result]).toMatchObject([1, { added: 1, unreadable: 1, leftOut: ['b c'] }]);
  });

  it('does not store an item with no time left as one that never expires', async () => {
    const source = await serveScript((line) => {
      if (line === 'mn') return 'MN\r\n';
      if (line.startsWith('mg due ')) return 'VA 1 f0 t0 c1\r\nx\r\n';
      return line.startsWith('lru') ? `${listed('due', nowSeconds())}END\r\n` : 'EN\r\n';
    });
    const target = await serveNode();
    expect((await copy(source, target)).result).toMatchObject({ listed: 1, gone: 1, complete: true });
  });

  it('reports what was copied before the source died', async () => {
    const keys = Array.from({ length: 5000 }, (_, i) => `key${i}`);
    let reads = 0;
    const source = await serveScript((line, socket) => {
      if (line === 'mn') return 'MN\r\n';
      if (line.startsWith('lru')) return `${keys.map((key) => listed(key, -1)).join('')}END\r\n`;
      if (line.startsWith('mg raftkv-copy')) return 'EN\r\n';
      if (++reads > 2000) socket.destroy();
      return 'VA 1 f0 t-1 c1\r\nx\r\n';
    });
    const target = await serveNode();
    const { code, result, stderr } = await copy(source, target);
    expect([code, result.complete]).toEqual([1, false]);
    expect(result.added).toBe(target.replica.machine.items);
    expect(result.added).toBeGreaterThan(0);
    expect(stderr).toContain('(PEER_UNREACHABLE)');
  });
});
