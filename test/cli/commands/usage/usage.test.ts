import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { newClient } from '../../../support/client-port.ts';
import { closedPort } from '../../../support/closed-port.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { textLogin } from '../../../support/users.ts';
import { commandFor, configFor, serveCluster, serveScriptedNode, tempFile } from '../../served-cluster.ts';

const set = (key: string, bytes: number, ttl = 0) => `ms ${btoa(key)} ${bytes} b q T${ttl}\r\n${'x'.repeat(bytes)}`;
const range = (count: number) => Array.from({ length: count }, (_, i) => 1000 + i);

async function serveShop() {
  const cluster = await serveCluster();
  await cluster.send(
    ...range(1_500).map((i) => set(`shop:cart:${i}`, 86, 1_000_000)),
    ...range(500).map((i) => set(`shop:order:${i}`, 85)),
    set('report:big', 399_790),
    set('plain', 0),
  );
  return cluster;
}

describe('raftkv usage', () => {
  it('shows the quotas that cover the prefix, fullest first', async () => {
    const cluster = await serveCluster();
    await cluster.send(set('a:1', 309));
    const run = commandFor(
      [await cluster.withUsers({ ops: { read: [''] } }, { '': 2048, 'a:': 1024, 'é %': 0 })],
      'ops',
    );
    expect((await run('usage')).stdout).toMatch(
      /QUOTA +USED +SIZE +LIMIT\né % +full .*\na: +50% .*\n\(all keys\) +25% .*\n\n/,
    );
    expect(JSON.parse((await run('usage', 'a', '--json')).stdout).quotas).toEqual([
      { prefix: 'a:', bytes: 512, bytesMax: 1024, enforce: true },
      { prefix: '', bytes: 512, bytesMax: 2048, enforce: true },
    ]);
  });

  it("adds up each user's connections, and tells a user who has none left", async () => {
    const cluster = await serveCluster();
    const users = { ops: { read: [''] }, batch: { read: [''], connectionsMax: 1 } };
    const ports = [await cluster.withUsers(users), await cluster.withUsers(users)];
    for (const port of ports) {
      const client = await newClient(port);
      client.send(textLogin('batch'));
      await client.reply('STORED\r\n');
    }
    const { stdout } = await commandFor([...ports, await closedPort()], 'ops')('usage', '--json');
    expect(JSON.parse(stdout).users).toContainEqual({
      user: 'batch',
      connections: 2,
      busiestNodeConnections: 1,
      connectionsMax: 1,
      subscriptions: 0,
    });
    const { stderr } = await commandFor(ports, 'batch')('usage');
    expect(stderr).toMatch(/too many connections: user batch may have 1 per node.*raise connectionsMax/s);
  });

  it('shows the prefixes as a tree, and the largest items', async () => {
    expect((await (await serveShop()).run('usage', '--top', '2')).stdout).toBe(
      `Cluster shop holds 2,002 items, using 977 KiB of 1 GiB (<1%).

PREFIX                                   SHARE     SIZE  ITEMS  NEVER EXPIRES
(all keys)         ████████████████████   100%  977 KiB  2,002            55%
├─ shop:           ████████████            59%  586 KiB  2,000            25%
│  ├─ shop:cart:   █████████               44%  439 KiB  1,500             0%
│  └─ shop:order:  ███                     14%  146 KiB    500           100%
├─ report:         ████████                39%  391 KiB      1           100%
└─ (other)                                 <1%    205 B      1           100%

LARGEST ITEMS      SIZE     EXPIRES
report:big      391 KiB       never
shop:cart:1000    300 B  in 11 days
`,
    );
  });

  it("adds up to the store's own size, and transfers no values", async () => {
    const cluster = await serveShop();
    const usage = JSON.parse((await cluster.run('usage', '--json')).stdout);
    expect(usage).toMatchObject({ bytes: cluster.replica.machine.storeBytes, items: 2_002, neverExpiringItems: 502 });
    expect(usage.largest[0]).toEqual({ key: 'report:big', bytes: 400_000, ttlSeconds: null });
    expect(Number(/bytes_written (\d+)/.exec(await cluster.send('stats'))?.[1])).toBeLessThan(200_000);
  });

  it('needs read access to the prefix only, except for sampling', async () => {
    const run = commandFor([await (await serveShop()).withUsers({ app: { read: ['shop:'] } })], 'app');
    const { children } = JSON.parse((await run('usage', 'shop:', '--json')).stdout);
    expect(children).toMatchObject([{ prefix: 'shop:cart:' }, { prefix: 'shop:order:' }]);
    expect((await run('usage', 'shop:none')).stdout).toContain('No key starts with "shop:none".');
    expect(await run('usage')).toMatchObject({ code: 1, stderr: expect.stringContaining('Name a prefix') });
    expect((await run('usage', 'shop:', '--seconds', '600')).stderr).toContain('--seconds needs read access');
  });

  it('works without a certificate for the admin port, and warns that it cannot look for other members', async () => {
    const port = await (await serveCluster()).withUsers({ ops: { read: [''] } });
    const tls = { ca: 'none.crt', cert: 'none.crt', key: 'none.key', clients: 'plain' };
    const config = tempFile(JSON.stringify({ ...JSON.parse(readFileSync(configFor([port], 'ops'), 'utf8')), tls }));
    expect(await runCommandInProcess(['usage', '--config', config])).toMatchObject({
      code: 0,
      stderr: expect.stringContaining('only the nodes in cluster.json'),
    });
  });

  it('escapes keys for the terminal, and keeps their bytes in JSON', async () => {
    const cluster = await serveCluster();
    await cluster.send(set('\x1b[2J\n:a', 2), set('\xff:b', 1));
    const { stdout } = await cluster.run('usage');
    expect(stdout).toContain('├─ \\u001b[2J\\u000a:');
    expect(stdout).not.toContain('\x1b');
    const { largest } = JSON.parse((await cluster.run('usage', '--json')).stdout);
    expect(largest).toMatchObject([{ key: '\x1b[2J\n:a' }, { keyBase64: btoa('\xff:b') }]);
  });

  it('continues at the next node after the last key that it has counted', async () => {
    const failing = await serveScriptedNode((line) =>
      line === 'stats' ? 'END\r\n' : `HD k${btoa('plain')} c1 b s0 t-1\r\nSERVER_ERROR node is stopping\r\n`,
    );
    const { stdout } = await commandFor([failing, (await serveShop()).port])('usage', '--json');
    expect(JSON.parse(stdout)).toMatchObject({ items: 2_002 });
  });

  it('samples the reads of every node and the writes of the most up-to-date one', async () => {
    const read = (key: string) => `ts=1 gid=1 type=item_get key=${key} status=found clsid=1 cfd=7 size=9`;
    const write =
      'ts=1 gid=2 type=item_store key=a%3Ab%3Ahot status=stored cmd=set ttl=0 clsid=1 cfd=0 size=5 user=j%C3%B6';
    const deletion = 'ts=1 gid=3 type=deleted key=a%3Ac cmd=delete clsid=1 size=9 user=j%C3%B6';
    const serveNode = (appliedIndex: number, writes: readonly string[]) =>
      serveScriptedNode((line, socket) => {
        if (line === 'stats') return `STAT applied_index ${appliedIndex}\r\nEND\r\n`;
        if (!line.startsWith('watch')) return 'EN\r\n';
        // The sample ends once every stream has.
        setImmediate(() => socket.end());
        const lines = [read('a%3Ab%3Ahot'), read('other'), 'skipped=4', ...(line.includes('mutations') ? writes : [])];
        return `OK\r\n${lines.join('\n')}\n`;
      });
    const run = commandFor([await serveNode(1, []), closedPort(), await serveNode(2, [write, write, deletion])]);
    const { activity } = JSON.parse((await run('usage', 'a', '--seconds', '600', '--json')).stdout);
    expect(activity).toMatchObject({
      ...{ reads: 2, writes: 3, writtenBytes: 10, skipped: 8 },
      prefixes: [
        { prefix: 'a:', reads: 2, writes: 3 },
        { prefix: 'a:b:', reads: 2, writes: 2 },
      ],
      keys: [{ key: 'a:b:hot' }, { key: 'a:c', writes: 1, writtenBytes: 0 }],
      users: [
        { user: 'jö', writes: 3 },
        { user: '', reads: 2 },
      ],
    });
    expect(activity.warnings[0]).toContain(`127.0.0.1:${closedPort()} is not responding`);
  });

  it('names the busiest prefix and key of a running server', { tags: 'long' }, async () => {
    const cluster = await serveCluster();
    let isRunning = true;
    const client = await newClient(cluster.port);
    const load = (async () => {
      while (isRunning) {
        client.send('set rate-limit:1 0 0 1\r\nx\r\nget rate-limit:1\r\nmn\r\n');
        await client.reply('MN\r\n');
      }
    })();
    const { stdout } = await cluster.run('usage', '--seconds', '1');
    isRunning = false;
    await load;
    expect(stdout).toMatch(/BUSIEST PREFIXES .*\nrate-limit: +[1-9].*\n\nBUSIEST KEYS .*\nrate-limit:1 +[1-9].*\n$/);
  });
});
