import { isUtf8 } from 'node:buffer';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { reservePorts } from '../../../../src/library/ports.ts';
import { serveCluster, tempFile } from '../../served-cluster.ts';

const SCRIPT = ['--raw', '--eval', resolve(import.meta.dirname, '../../../../examples/redis-export.lua')];

async function startRedis(options = ['--port', '0']) {
  const cwd = dirname(tempFile(''));
  const args = ['--bind', '127.0.0.1', '--unixsocket', 'socket', ...options];
  const server = spawn('redis-server', args, { cwd, stdio: 'ignore' });
  const exited = once(server, 'exit');
  onTestFinished(async () => {
    server.kill('SIGKILL');
    await exited;
  });
  const redis = (args: string[], input: string | Buffer = '') =>
    execFileSync('redis-cli', ['-s', 'socket', ...args], { cwd, input, stdio: 'pipe' });
  await vi.waitFor(() => redis(['ping']), { timeout: 30_000 });
  return { redis, rdbFile: join(cwd, 'dump.rdb') };
}

/** Gives each primary an equal share of the slots. */
async function startRedisCluster(primaries: number) {
  const block = await reservePorts(2 * primaries);
  onTestFinished(() => block.release());
  const ports = block.ports.map(String);
  const nodes = [];
  for (let i = 0; i < primaries; i++) {
    const [port = '', busPort = ''] = ports.slice(2 * i);
    const { redis } = await startRedis(['--port', port, '--cluster-port', busPort, '--cluster-enabled', 'yes']);
    const slot = (share: number) => Math.floor((16_384 * share) / primaries);
    redis(['cluster', 'addslotsrange', `${slot(i)}`, `${slot(i + 1) - 1}`]);
    if (i > 0) redis(['cluster', 'meet', '127.0.0.1', ...ports.slice(0, 2)]);
    nodes.push(redis);
  }
  for (const redis of nodes)
    await vi.waitFor(() => expect(`${redis(['cluster', 'info'])}`).toContain('cluster_state:ok'), 60_000);
  return nodes;
}

async function importFile(contents: Buffer) {
  const { run, replica } = await serveCluster();
  const { code, stderr } = await run('import', tempFile(contents));
  const values = Object.fromEntries([...replica.view.entries()].map(([key]) => [key, replica.get(key)?.value]));
  return { code, stderr, values, replica };
}

const rejection = (message: string) => ({ code: 1, stderr: expect.stringContaining(message) });
const escaped = (bytes: Buffer) => `"${bytes.toString('hex').replace(/../g, '\\x$&')}"`;

describe.skipIf(spawnSync('redis-server', ['--version']).status !== 0)('the Redis export (needs redis-server)', () => {
  it('has the strings and their expiration times', async () => {
    const { redis, rdbFile } = await startRedis();
    const values = { 's:': '', 's:1': 'ab', 's:all': String.fromCharCode(...Array(256).keys()) };
    for (const [key, value] of Object.entries(values)) redis(['-x', 'set', key], Buffer.from(value, 'latin1'));
    const times = ['2096-02-29T23:59:59Z', '2099-12-31T12:34:56Z', '2100-03-01T00:00:00Z'].map(Date.parse);
    for (const timeMs of times) redis(['set', `s:${timeMs}`, 'x', 'pxat', `${timeMs}`]);
    redis(['hset', 'hash', 'a', '1']);
    redis(['save']);
    expect(await importFile(readFileSync(rdbFile))).toMatchObject(rejection('redis-export.lua'));
    expect(await importFile(redis(SCRIPT))).toMatchObject(
      rejection(`"hash" is a hash; pass a key pattern, or leave out other types by appending: , '*' strings-only`),
    );
    expect(await importFile(redis([...SCRIPT, ',', 'strings-only']))).toMatchObject(rejection('must come first'));
    expect(await importFile(redis([...SCRIPT, ',', 's:1', 's:all']))).toMatchObject(rejection('unknown option'));
    for (const args of [['s:*'], ['*', 'strings-only']]) {
      const result = await importFile(redis([...SCRIPT, ',', ...args]));
      expect(result.values).toMatchObject(values);
      expect(times.map((timeMs) => result.replica.get(`s:${timeMs}`)?.expiresAtMs)).toEqual(times);
      expect(result.replica.get('s:1')?.expiresAtMs).toBe(Number.POSITIVE_INFINITY);
    }
  });

  it('keeps every byte, and uses slow base64 only for data that is not UTF-8', async () => {
    const { redis } = await startRedis();
    const leads = [0x00, 0x22, 0x80, 0xc1, 0xc2, 0xdf, 0xe0, 0xe1, 0xed, 0xef, 0xf0, 0xf1, 0xf4, 0xf5];
    const seconds = [0x0a, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc2];
    const tails = [[], [0x80], [0xbf, 0x80], [0x80, 0xc3, 0xa9], [0xc2, 0x80, 0x80]];
    const samples = [
      ...leads.flatMap((a) => seconds.flatMap((b) => tails.map((tail) => Buffer.from([a, b, ...tail])))),
      Buffer.from(`${String.fromCharCode(...Array(128).keys())}é€🙂\u0800\ud7ff\ufeff\u2028\u{40000}\u{10ffff}`),
    ];
    redis([], samples.map((bytes) => `set ${escaped(bytes)} ${escaped(bytes)}\n`).join(''));
    const output = redis(SCRIPT);
    const expected = samples.map((bytes) => [bytes.toString('latin1'), bytes.toString('latin1')]);
    expect((await importFile(output)).values).toEqual(Object.fromEntries(expected));
    expect(`${output}`.match(/valueBase64/g)?.length).toBe(samples.filter((bytes) => !isUtf8(bytes)).length);
  });

  it('fails on a Redis Cluster, unless each primary is exported as a shard', async () => {
    const nodes = await startRedisCluster(3);
    const values = Object.fromEntries(Array.from({ length: 300 }, (_, i) => [`k${i}`, `v${i}`]));
    // Each node accepts the keys of its own slots.
    for (const redis of nodes)
      redis(
        [],
        Object.entries(values)
          .map(([key, value]) => `set ${key} ${value}\n`)
          .join(''),
      );
    for (const redis of nodes) expect(await importFile(redis(SCRIPT))).toMatchObject(rejection("'*' one-shard"));
    const shards = nodes.map((redis) => redis([...SCRIPT, ',', '*', 'one-shard']));
    expect((await importFile(Buffer.concat(shards))).values).toEqual(values);
    for (const [i, denied] of ['-info', '-cluster'].entries()) {
      nodes[i]?.(['acl', 'setuser', 'default', denied]);
      expect(`${nodes[i]?.(SCRIPT)}`).toContain('one-shard');
    }
  });

  it('has all keys of a Redis Cluster with one shard', async () => {
    for (const redis of await startRedisCluster(1)) {
      redis([], 'set a 1\nset b 2\n');
      expect((await importFile(redis(SCRIPT))).values).toEqual({ a: '1', b: '2' });
    }
  });
});
