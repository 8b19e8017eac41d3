import { gzipSync } from 'node:zlib';
import { describe, expect, it, vi } from 'vitest';
import { newClient, serveStore } from '../../../support/client-port.ts';
import { commandFor, serveCluster, tempFile } from '../../served-cluster.ts';

const line = (key: string, value: string, rest = {}) => `${JSON.stringify({ key, value, ...rest })}\n`;
const manyLines = (count: number) => Array.from({ length: count }, (_, i) => line(`k${1000 + i}`, 'x')).join('');
type Cluster = Awaited<ReturnType<typeof serveCluster>>;

async function importText({ run }: Pick<Cluster, 'run'>, text: string | Buffer, ...flags: string[]) {
  const { code, stdout, stderr } = await run('import', tempFile(text), '--json', ...flags);
  return { code, stderr, ...(stdout !== '' && JSON.parse(stdout)) };
}

/** Calls `action` just before the store receives its first write. */
function beforeFirstWrite({ replica }: Cluster, action: () => void): void {
  const propose = replica.propose.bind(replica);
  vi.spyOn(replica, 'propose').mockImplementationOnce((...args) => {
    action();
    propose(...args);
  });
}

describe('raftkv import', () => {
  const MIXED = [
    line('new', '1'),
    line('same', '1'),
    line('value', '2'),
    line('flags', '1', { flags: 1 }),
    line('ttl', '1', { expiresAt: '2100-01-01T01:00:00.5+01:00' }),
    line('old', '1', { expiresAt: '2020-01-01T00:00:00Z' }),
  ].join('');
  const EXISTING = ['same', 'value', 'flags', 'ttl', 'old'].map((key) => `set ${key} 0 0 1\r\n1`);

  it('keeps existing items, unless it is told to overwrite them', async () => {
    const cluster = await serveCluster();
    await cluster.send(...EXISTING);
    expect(await importText(cluster, MIXED)).toMatchObject({ code: 0, added: 1, unchanged: 1, kept: 3, expired: 1 });
    expect(cluster.replica.get('value')?.value).toBe('1');
    expect(await importText(cluster, MIXED, '--overwrite')).toMatchObject({ code: 0, replaced: 3, unchanged: 2 });
    expect(await cluster.send('mg value v', 'mg flags f', 'mg old v')).toBe('VA 1\r\n2\r\nHD f1\r\nVA 1\r\n1\r\n');
    expect(cluster.replica.get('ttl')?.expiresAtMs).toBe(Date.UTC(2100, 0, 1, 0, 0, 1));
    expect(await importText(cluster, MIXED, '--overwrite')).toMatchObject({ replaced: 0, unchanged: 5 });
  });

  it.each([
    ['little-endian', (bytes: Buffer) => bytes],
    ['big-endian', (bytes: Buffer) => bytes.swap16()],
  ])('reads %s UTF-16 with and without a byte order mark', async (_, order) => {
    const cluster = await serveCluster();
    await importText(cluster, line('é', '🙂'));
    for (const mark of ['', '\ufeff']) {
      const input = order(Buffer.from(mark + line('é', '🙂'), 'utf16le'));
      expect(await importText(cluster, input)).toMatchObject({ code: 0, unchanged: 1 });
    }
  });

  it('changes nothing in a dry run, not even the recache token of a stale item', async () => {
    const cluster = await serveCluster();
    await cluster.send(...EXISTING, 'md value I');
    cluster.replica.proposals = [];
    const { stdout } = await cluster.run('import', tempFile(MIXED), '--dry-run', '--overwrite');
    expect(stdout.split('\n').map((text) => text.trim())).toEqual([
      'Would import 4 of 6 items into cluster shop. Nothing was changed.',
      '1  added',
      '3  replaced',
      '"flags", "ttl", "value"',
      '1  already up to date',
      '1  skipped, because they have expired',
      '',
    ]);
    expect(cluster.replica.proposals).toEqual([]);
  });

  it('compares long keys on a node that accepts only short lines', async () => {
    const { port } = await serveStore({ multiGetLineBytesMax: 4096 }, undefined, { cluster: 'shop' });
    const cluster = { run: commandFor([port]) };
    const text = Array.from({ length: 100 }, (_, i) => line(`${i}`.padEnd(250, 'k'), 'x')).join('');
    expect(await importText(cluster, text)).toMatchObject({ code: 0, added: 100 });
    expect(await importText(cluster, text, '--dry-run')).toMatchObject({ code: 0, unchanged: 100 });
  });

  it('finds every existing item, even if their values fill several pages of a listing', async () => {
    const cluster = await serveCluster();
    await importText(cluster, [...'acdfg'].map((key) => line(key, 'x'.repeat(600_000))).join(''));
    const text = [...'abcdefgh'].map((key) => line(key, '1')).join('');
    expect(await importText(cluster, text, '--dry-run')).toMatchObject({ code: 0, added: 3, kept: 5 });
  });

  it('stores an item that expires in the days that the protocol treats as negative', async () => {
    const cluster = await serveCluster();
    await importText(cluster, line('a', '1', { expiresAt: '2106-02-01T00:00:00Z' }));
    expect(cluster.replica.get('a')?.expiresAtMs).toBe(2 ** 32 * 1000);
  });

  it.each([
    ['{"key":"b","value":"1"', 'the JSON object is incomplete'],
    ['{"key":"b","value":"1"},', 'invalid JSON at column 24'],
    ['[{"key":"b","value":"1"}]', 'expected an object, not an array'],
    ['{"items":[', "expected an item, not an HTTP listing; convert each page with jq -c '.items[]'"],
    ['{', 'an item must be on a single line'],
    ['null', 'expected an object'],
    ['{"key":"b"}', '"value" is missing'],
    ['{"key":"b","value":1}', '"value" must be a string'],
    ['{"key":"b","value":"\\ud800"}', '"value" is not valid Unicode'],
    ['{"key":"b","value":"","valueBase64":""}', 'give "value" or "valueBase64", not both'],
    ['{"key":"b","valueBase64":"a!b="}', '"valueBase64" must be standard base64'],
    ['{"key":"","value":""}', 'the key has 0 bytes'],
    [line('é'.repeat(126), ''), 'the key has 252 bytes'],
    [line('b', '', { flags: 2 ** 32 }), '"flags" must be an integer'],
    [line('b', '', { expireAt: 1 }), 'unknown field "expireAt"; did you mean expiresAt?'],
    [line('b', '', { expiresAt: 4102444800 }), '"expiresAt" must be an ISO 8601 time'],
    [line('b', '', { expiresAt: '2100-01-01T00:00:00' }), '"expiresAt" must be an ISO 8601 time with a time zone'],
    [line('b', '', { expiresAt: '2100-02-30T00:00:00Z' }), '"expiresAt" must be an ISO 8601 time'],
    [line('a', '2'), 'the key "a" is also on line 1'],
    ['\x1b[2J', 'invalid JSON: "\\u001b[2J"'],
  ])('rejects %j by its line number, before the first write', async (bad, problem) => {
    const cluster = await serveCluster();
    const result = await importText(cluster, `${line('a', '1')}\n${bad}`);
    expect(result).toEqual({ code: 1, stderr: expect.stringContaining(`nothing was imported\n  line 3: ${problem}`) });
    expect(cluster.replica.machine.items).toBe(0);
  });

  it('accepts an item of the maximum size, and rejects a larger one', async () => {
    const cluster = await serveCluster();
    const valueBytesMax = 1024 * 1024 - 60;
    expect(await importText(cluster, line('a', '\0'.repeat(valueBytesMax)))).toMatchObject({ added: 1 });
    expect((await importText(cluster, line('b', 'x'.repeat(valueBytesMax + 1)))).stderr).toContain('itemBytesMax');
  });

  it('lists only the first invalid lines, and recognizes a compressed file', async () => {
    const cluster = await serveCluster();
    expect((await importText(cluster, 'x\n'.repeat(25))).stderr).toMatch(
      /25 invalid lines.*(\n.*){10}\n {2}and 15 more/,
    );
    expect((await importText(cluster, gzipSync(line('a', '1')))).stderr).toContain('gunzip -c');
  });

  it('stops reading a file that is in another format', async () => {
    const { stderr } = await importText(await serveCluster(), 'a,1\n'.repeat(2_000_000));
    expect(stderr).toContain('at least 1,000 invalid lines');
  });

  it('imports keys that most clients cannot name, with a warning', async () => {
    const text = `${line('city:New York', '1')}${line('a\nb', '1')}${line('voilà', '1')}{"keyBase64":"/w==","value":""}`;
    const stderr = expect.stringMatching(/warning: the input has 3 keys with spaces.*"city:New York"/);
    expect(await importText(await serveCluster(), text)).toMatchObject({ code: 0, added: 4, stderr });
  });

  it('warns about an empty input', async () => {
    const warning = expect.stringContaining('the input has no items');
    expect(await importText(await serveCluster(), '\n')).toMatchObject({ code: 0, items: 0, stderr: warning });
  });

  it('accepts repeated items, null fields and the CAS value of an HTTP listing', async () => {
    const text = line('a', '1') + line('a', '1', { cas: '5', flags: null, expiresAt: null, valueBase64: null });
    const stderr = expect.stringContaining('"flags" is null on 1 line');
    expect(await importText(await serveCluster(), text)).toMatchObject({ code: 0, items: 1, added: 1, stderr });
  });

  it('needs access to the imported keys only, and checks that before the first write', async () => {
    const cluster = await serveCluster();
    const run = commandFor([await cluster.withUsers({ app: { write: ['k'], read: ['read:'] } })], 'app');
    for (const key of ['read:1', 'secret:1']) {
      const { stderr } = await importText({ run }, manyLines(600) + line(key, '1'));
      expect(stderr).toMatch(new RegExp(`permission for key "${key}"; nothing was imported`));
    }
    expect(cluster.replica.machine.items).toBe(0);
    expect(await importText({ run }, manyLines(600))).toMatchObject({ code: 0, added: 600 });
  });

  it('writes nothing if the items cannot fit', async () => {
    const cluster = await serveCluster({}, { storeBytesMax: 100_000 });
    expect((await importText(cluster, manyLines(600))).stderr).toContain('need 121 KiB, but the store has 98 KiB free');
    expect(cluster.replica.machine.items).toBe(0);
  });

  it('reports what it has written if the store fills up, and keeps the old value of a rejected item', async () => {
    // The node reports a larger limit, as if other clients had taken the space after the check.
    const cluster = await serveCluster({ storeBytesMax: 206 * 301 });
    await cluster.send('set k1400 0 0 1\r\ny');
    const text = manyLines(600).replace(line('k1400', 'x'), line('k1400', 'longer'));
    const result = await importText(cluster, text, '--overwrite');
    expect(result).toMatchObject({ code: 1, added: 300, replaced: 0, notImported: 300, complete: false });
    expect(result.stderr).toContain('the store is full');
    expect([cluster.replica.machine.items, cluster.replica.get('k1400')?.value]).toEqual([301, 'y']);
  });

  it('completes a dry run with a login while the disks are full', async () => {
    const cluster = await serveCluster();
    const run = commandFor([await cluster.withUsers({ app: { write: ['k'] } })], 'app');
    vi.spyOn(cluster.replica, 'propose').mockImplementation((_, completion) => {
      queueMicrotask(() => completion.onWriteFailed('diskFull'));
    });
    expect(await importText({ run }, manyLines(3), '--dry-run')).toMatchObject({ code: 0, added: 3 });
    expect(await importText({ run }, manyLines(3))).toMatchObject({ code: 1, stderr: expect.stringMatching(/disk/) });
  });

  it('sends no further batches after a failure', async () => {
    const cluster = await serveCluster({ storeBytesMax: 206 * 10 });
    const propose = vi.spyOn(cluster.replica, 'propose');
    expect(await importText(cluster, manyLines(3_000))).toMatchObject({ code: 1, added: 10, notImported: 2_990 });
    expect(propose.mock.calls.length).toBeLessThan(1_000);
  });

  it('stops at a quota, names it, and reports what it has written', async () => {
    const cluster = await serveCluster();
    const port = await cluster.withUsers({ ops: { write: [''] } }, { k: 10 * 206 });
    const result = await importText({ run: commandFor([port], 'ops') }, manyLines(30));
    expect(result).toMatchObject({ code: 1, added: 10, notImported: 20 });
    expect(result.stderr).toMatch(/prefix "k" is limited to 2060 bytes.*run the command again/s);
  });

  it('reports what it has written if it is interrupted, and continues in the next run', async () => {
    const cluster = await serveCluster();
    const otherListeners = process.listeners('SIGINT');
    beforeFirstWrite(cluster, () => {
      for (const listener of process.listeners('SIGINT')) if (!otherListeners.includes(listener)) listener('SIGINT');
    });
    expect(await importText(cluster, manyLines(600))).toMatchObject({ code: 1, added: 500, notImported: 100 });
    expect(cluster.replica.machine.items).toBe(500);
    expect(await importText(cluster, manyLines(600))).toMatchObject({ code: 0, added: 100, unchanged: 500 });
  });

  it.each([
    [[], { kept: 1, added: 599 }, 'y'],
    [['--overwrite'], { replaced: 1, added: 599 }, 'x'],
  ])('with %j, handles a key that a client creates after the comparison', async (flags, counts, value) => {
    const cluster = await serveCluster();
    const client = await newClient(cluster.port);
    beforeFirstWrite(cluster, () => client.send('set k1599 0 0 1\r\ny\r\n'));
    expect(await importText(cluster, manyLines(600), ...flags)).toMatchObject(counts);
    expect(cluster.replica.get('k1599')?.value).toBe(value);
  });
});
