import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { newClient } from '../../../support/client-port.ts';
import { closedPort } from '../../../support/closed-port.ts';
import { platformHas } from '../../../support/platform.ts';
import { commandFor, serveCluster, serveScriptedNode, tempFile } from '../../served-cluster.ts';

const GOLDEN_FILE = join(import.meta.dirname, '../../../fixtures/export-0.3.0.jsonl');
const GOLDEN = readFileSync(GOLDEN_FILE, 'utf8');
/** The items of the golden file: key, value, flags and exptime. */
const ITEMS = [
  ['session:near', 'y', 7, 4102444800],
  [Buffer.from('\0\xff \r\n', 'latin1'), Buffer.from([0, 1, 254, 255]), 0, 0],
  ['grüße', '日本語 🙂 \u2028\u202e\ufeff', 0, 0],
  ['a key with spaces', '', 0, 0],
  ['config:json', '{"a":"b\\\\c"}\r\n\t', 0, 0],
  ['config:currency', 'EUR', 0, 0],
  ['escape', '\x1b[2J\x1b', 0, 0],
  ['flags', '1', 4294967295, 0],
  ['session:far', 'x', 0, 253402300799],
] as const;
const bytesOf = (data: string | Buffer) => (typeof data === 'string' ? Buffer.from(data) : data);
const SETS = ITEMS.map(([key, data, flags, exptime]) => {
  const value = bytesOf(data).toString('latin1');
  return `ms ${bytesOf(key).toString('base64')} ${value.length} b F${flags} T${exptime}\r\n${value}`;
});

describe('the export format of 0.3.0', () => {
  it('is written byte for byte', async () => {
    const cluster = await serveCluster();
    await cluster.send(...SETS);
    const stderr = 'Exported 9 items from cluster shop.\n';
    expect(await cluster.run('export')).toEqual({ code: 0, stdout: GOLDEN, stderr: expect.stringContaining(stderr) });
  });

  it('is imported with every key, value, flag and expiration time', async () => {
    const cluster = await serveCluster();
    expect((await cluster.run('import', GOLDEN_FILE)).code).toBe(0);
    for (const [key, value, flags, exptime] of ITEMS) {
      expect(cluster.replica.get(bytesOf(key).toString('latin1'))).toMatchObject({
        value: bytesOf(value).toString('latin1'),
        flags,
        expiresAtMs: exptime * 1000 || Number.POSITIVE_INFINITY,
      });
    }
  });
});

describe('raftkv export', () => {
  it('rounds expiration times up, and limits them to four-digit years', async () => {
    const cluster = await serveCluster();
    await cluster.send('set a 0 1000 1\r\nx', 'set b 0 9000000000000000 1\r\nx');
    const lines = (await cluster.run('export')).stdout.trim().split('\n');
    const [a, b] = lines.map((line) => JSON.parse(line).expiresAt);
    expect(Date.parse(a)).toBe(Math.ceil(Number(cluster.replica.get('a')?.expiresAtMs) / 1000) * 1000);
    expect(b).toBe('9999-12-31T23:59:59Z');
  });

  it('needs read access to the prefix only', async () => {
    const cluster = await serveCluster();
    await cluster.send(...SETS);
    const run = commandFor([await cluster.withUsers({ app: { read: ['config:'] } })], 'app');
    expect((await run('export', '--prefix', 'config:')).stdout).toBe(GOLDEN.match(/.*"config:.*\n/g)?.join(''));
    expect(await run('export')).toEqual({
      code: 1,
      stdout: '',
      stderr: expect.stringMatching(/denied.*\nPass --prefix/),
    });
  });

  it.each(['config:*', '*', 'other:*', 'config:*:name'])(
    'refuses the pattern %s as a prefix, like copy',
    async (prefix) => {
      const [source, target] = [await serveCluster(), await serveCluster()];
      await source.send('set config:a:name 0 0 1\r\nx');
      const directory = dirname(tempFile(''));
      const refusal = { code: 1, stdout: '', stderr: expect.stringMatching(/not a wildcard\nLeave out the \*/) };
      expect(await source.run('export', '--prefix', prefix, join(directory, 'saved.jsonl'))).toEqual(refusal);
      expect(readdirSync(directory)).toEqual(['file']);
      expect(await target.run('copy', '--from', `127.0.0.1:${source.port}`, '--prefix', prefix)).toEqual(refusal);
    },
  );

  it('accepts, like copy, a prefix with * that selects a key', async () => {
    const [source, target] = [await serveCluster(), await serveCluster()];
    const copy = (prefix: string) => target.run('copy', '--from', `127.0.0.1:${source.port}`, '--prefix', prefix);
    expect(await source.run('export')).toMatchObject({ code: 0, stdout: '' });
    await source.send('set a*b 0 0 1\r\nx', 'set ab 0 0 1\r\nx');
    expect(await source.run('export', '--prefix', 'a*')).toMatchObject({ stdout: '{"key":"a*b","value":"x"}\n' });
    expect(await source.run('export', '--prefix', 'a*b')).toMatchObject({ stdout: '{"key":"a*b","value":"x"}\n' });
    expect((await copy('a*')).stdout).toContain('Copied 1 item (');
    expect(await copy('a*b')).toMatchObject({ code: 0 });
  });

  it('refuses a pattern without searching beyond it, where the user may not read', async () => {
    const cluster = await serveCluster();
    await cluster.send('set ab 0 0 1\r\nx');
    const run = commandFor([await cluster.withUsers({ app: { read: ['a*:'] } })], 'app');
    expect(await run('export', '--prefix', 'a*:')).toEqual({
      code: 1,
      stdout: '',
      stderr: expect.stringContaining('not a wildcard'),
    });
  });

  it('writes a private file, and never replaces one', async () => {
    const cluster = await serveCluster();
    await cluster.send(...SETS);
    const existing = tempFile('precious');
    expect((await cluster.run('export', existing)).stderr).toContain('FILE_EXISTS');
    expect((await cluster.run('export', `${existing}.jsonl`)).code).toBe(0);
    expect([readFileSync(existing, 'utf8'), readFileSync(`${existing}.jsonl`, 'utf8')]).toEqual(['precious', GOLDEN]);
    if (platformHas('file modes')) expect(statSync(`${existing}.jsonl`).mode & 0o777).toBe(0o600);
    expect(readdirSync(dirname(existing))).toEqual(['file', 'file.jsonl']);
  });

  it('shows one moment while transactions change the first and the last key', { tags: 'long' }, async () => {
    const cluster = await serveCluster();
    const filler = Array.from({ length: 200 }, (_, i) => `ms m${i} 30000 q\r\n${'x'.repeat(30_000)}`);
    await cluster.send('ms a 1\r\n0', 'ms z 1\r\n0', ...filler);
    let isRunning = true;
    const writer = (async () => {
      const client = await newClient(cluster.port);
      while (isRunning) {
        client.send('begin\r\nincr a 1\r\nincr z 1\r\ncommit\r\nmn\r\n');
        await client.reply('MN\r\n');
      }
    })();
    const lines = (await cluster.run('export')).stdout.trim().split('\n');
    isRunning = false;
    await writer;
    const [first, last] = [lines[0], lines.at(-1)].map((line = '') => JSON.parse(line));
    expect([lines.length, first.key, last.key, last.value]).toEqual([202, 'a', 'z', first.value]);
    expect(Number(first.value)).toBeGreaterThan(0);
  });

  const item = (key: string, value: string, time = 'e-1') => `VA 1 k${btoa(key)} c1 b f0 ${time}\r\n${value}\r\n`;

  it('applies the resets, changes and deletions that arrive during the scan', async () => {
    const stream = [item('old', '0'), 'RS\r\n', item('a', '1'), item('b', '1'), item('c', '1'), item('a', '2')];
    const port = await serveScriptedNode(() => `${stream.join('')}NF k${btoa('b')} b\r\nEN 1\r\n${item('c', '3')}`);
    expect((await commandFor([port])('export')).stdout).toBe('{"key":"a","value":"2"}\n{"key":"c","value":"1"}\n');
  });

  it('starts over at the next node if one fails, and prints nothing if all do', async () => {
    const breaking = await serveScriptedNode((_, socket) => {
      setImmediate(() => socket.end());
      return item('lost', '1');
    });
    const isolated = await serveScriptedNode(() => 'SERVER_ERROR no quorum\r\n');
    const cluster = await serveCluster();
    await cluster.send(...SETS);
    expect((await commandFor([closedPort(), isolated, breaking, cluster.port])('export')).stdout).toBe(GOLDEN);
    const failure = { code: 1, stdout: '', stderr: expect.stringMatching(/no quorum[\s\S]*PEER_UNREACHABLE/) };
    expect(await commandFor([isolated, breaking])('export')).toEqual(failure);
  });

  it('gives up if the node keeps starting over', async () => {
    const port = await serveScriptedNode(() => `${item('a', '1')}RS\r\n`.repeat(10));
    expect(await commandFor([port])('export')).toMatchObject({ code: 1, stderr: expect.stringContaining('NOT_DONE') });
  });
});
