import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { serveCluster, tempFile } from '../../served-cluster.ts';

const root = resolve(import.meta.dirname, '../../../..');
const dump = (name: string) => readFileSync(join(root, `test/fixtures/dumps/${name}.txt`), 'utf8');
const isMissing = (program: string) => spawnSync(program, ['--version']).status !== 0;
const utf16 = (text: string) => Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`, 'utf16le');

/** What was written to Consul and etcd before the dumps were taken, in latin1. */
const NON_ASCII_KEY = Buffer.from('app/größe').toString('latin1');
const VALUES = { 'app/': '', [NON_ASCII_KEY]: 'a "b" ]},', binary: '\0\xff\r\n', port: '8080' };

async function importAs(format: string, contents: string | Buffer) {
  const { run, replica } = await serveCluster();
  const { code, stderr } = await run('import', tempFile(contents), '--format', format);
  const values = Object.fromEntries([...replica.view.entries()].map(([key]) => [key, replica.get(key)?.value]));
  return { code, stderr, values, replica };
}

async function expectRejection(format: string, contents: string | Buffer, message: string): Promise<string> {
  const { code, stderr, values } = await importAs(format, contents);
  expect({ code, stderr, values }).toEqual({ code: 1, stderr: expect.stringContaining(message), values: {} });
  return stderr;
}

describe.each(['consul', 'etcd'])('a dump of %s', (format) => {
  it('is recognized, and has its original values after following the advice', async () => {
    for (const contents of [dump(format), utf16(dump(format)), JSON.stringify(JSON.parse(dump(format)), null, 2)]) {
      expect(await expectRejection('jsonl', contents, `--format ${format}`)).not.toContain('jq');
      const { code, values } = await importAs(format, contents);
      expect([code, values]).toEqual([0, VALUES]);
    }
  });

  it('is rejected if it is missing, truncated or something else', async () => {
    for (const contents of ['', dump(format).slice(0, -3)])
      await expectRejection(format, contents, 'is not one complete JSON document (SyntaxError');
    for (const contents of ['[{"key":"a","value":"true"}]', '[null]'])
      await expectRejection(format, contents, 'is not the output of');
  });

  it('may have no items', async () => {
    expect((await importAs(format, format === 'etcd' ? dump('etcd-empty') : '[]\n')).code).toBe(0);
  });
});

it.each([
  ['only some of the keys', 'etcd', dump('etcd-limit')],
  ['keys but no values', 'etcd', dump('etcd-keys-only')],
  ['1 key with a lease', 'etcd', dump('etcd-http')],
  ['--format consul', 'etcd', dump('consul')],
  ['item 2: "flags" must be', 'consul', dump('consul').replace('42', `${2 ** 32}`)],
  ['must be standard base64', 'consul', dump('consul').replace('ODA4MA==', 'plain text')],
  ['consul kv export', 'jsonl', dump('consul-http')],
  ['--format etcd', 'jsonl', JSON.stringify(JSON.parse(dump('etcd')).kvs[1])],
  ['etcdctl get', 'jsonl', Buffer.from('00000000000000000400000000000000edda0ced02000000', 'hex')],
  ['raftkv copy', 'jsonl', 'add a 0 0 1\r\nx\r\n'],
  ['redis-export.lua', 'jsonl', '*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n'],
])('rejects input that it would misread, and says %j', async (message, format, contents) => {
  await expectRejection(format, contents, message);
});

it('warns about Consul entries that were converted to lines, and leaves their values alone', async () => {
  const line = '{"key":"port","flags":0,"value":"ODA4MA=="}\n';
  const stderr = expect.stringContaining('--format consul');
  expect(await importAs('jsonl', line)).toMatchObject({ code: 0, stderr, values: { port: 'ODA4MA==' } });
  expect((await importAs('jsonl', `{"key":"a","flags":0,"value":"1"}\n${line}`)).stderr).not.toContain('warning');
});

describe.skipIf(isMissing('jq'))('the suggested filters (need jq)', () => {
  async function followAdvice(format: string, input: string) {
    const filters = [...(await importAs(format, input)).stderr.matchAll(/`jq '(.*?)'`/g)];
    return Promise.all(filters.map(([, filter = '']) => importAs(format, execFileSync('jq', [filter], { input }))));
  }

  it('skip or keep the keys with leases', async () => {
    const results = await followAdvice('etcd', dump('etcd-lease'));
    expect(results.map(({ values }) => values)).toEqual([VALUES, { ...VALUES, lock: 'me' }]);
  });

  it('import keys whose values are all empty', async () => {
    expect(await followAdvice('etcd', dump('etcd-keys-only'))).toMatchObject([{ code: 0, values: { port: '' } }]);
  });

  it('clear the flags, which are otherwise kept', async () => {
    const results = [await importAs('consul', dump('consul')), ...(await followAdvice('consul', dump('consul')))];
    expect(results.map(({ replica }) => replica.get(NON_ASCII_KEY)?.flags)).toEqual([42, 0]);
  });
});

async function startRedis() {
  const cwd = dirname(tempFile(''));
  const server = spawn('redis-server', ['--port', '0', '--unixsocket', 'socket'], { cwd, stdio: 'ignore' });
  const exited = once(server, 'exit');
  onTestFinished(async () => {
    server.kill('SIGKILL');
    await exited;
  });
  const redis = (args: string[], input = Buffer.alloc(0)) =>
    execFileSync('redis-cli', ['-s', 'socket', ...args], { cwd, input, stdio: 'pipe' });
  await vi.waitFor(() => redis(['ping']), { timeout: 30_000 });
  return { redis, rdbFile: join(cwd, 'dump.rdb') };
}

it.skipIf(isMissing('redis-server'))('imports strings and expiration times (needs redis-server)', async () => {
  const { redis, rdbFile } = await startRedis();
  const script = ['--raw', '--eval', join(root, 'examples/redis-export.lua')];
  const values = { 's:': '', 's:1': 'ab', 's:all': String.fromCharCode(...Array(256).keys()) };
  for (const [key, value] of Object.entries(values)) redis(['-x', 'set', key], Buffer.from(value, 'latin1'));
  const times = ['2096-02-29T23:59:59Z', '2099-12-31T12:34:56Z', '2100-03-01T00:00:00Z'].map(Date.parse);
  for (const timeMs of times) redis(['set', `s:${timeMs}`, 'x', 'pxat', `${timeMs}`]);
  redis(['hset', 'hash', 'a', '1']);
  redis(['save']);
  await expectRejection('jsonl', readFileSync(rdbFile), 'redis-export.lua');
  await expectRejection('jsonl', redis(script), 'not a string');
  const result = await importAs('jsonl', redis([...script, ',', 's:*']));
  expect(result.values).toMatchObject(values);
  expect(times.map((timeMs) => result.replica.get(`s:${timeMs}`)?.expiresAtMs)).toEqual(times);
  expect(result.replica.get('s:1')?.expiresAtMs).toBe(Number.POSITIVE_INFINITY);
});
