import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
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
    for (const contents of ['{"key":"a","value":"true"}', '[null]'])
      await expectRejection(format, contents, 'is not the output of');
  });

  it('may have no items', async () => {
    expect((await importAs(format, format === 'etcd' ? dump('etcd-empty') : '[]\n')).code).toBe(0);
  });
});

it('names the right command for the output of etcdctl without -w json', async () => {
  await expectRejection('etcd', '/app/color\nblue\n', "Run `etcdctl get '' --prefix -w json`");
});

const CONSUL_LOCK = '{"key":"a/.lock","flags":3304740253564472344,"value":""}';
const CONSUL_HELD_KEY = '{"Key":"leader","Flags":0,"Value":null,"Session":"adf4"}';
const CONSUL_LINES = '{"key":"folder/","flags":0,"value":""}\n{"key":"port","flags":0,"value":"ODA4MA=="}\n';

it.each([
  ['1 key ("a/.lock") whose "flags" exceed 32 bits', 'consul', `[${CONSUL_LOCK}]`],
  ['1 key ("leader") with a "Session"', 'consul', `[${CONSUL_HELD_KEY}]`],
  ['whose values are in base64', 'jsonl', CONSUL_LINES],
  ['looks like entries of', 'jsonl', `{"key": "a", "flags": 0, "value": "${btoa('abc')}"}`],
  ['only some of the keys', 'etcd', dump('etcd-limit')],
  ['keys but no values', 'etcd', dump('etcd-keys-only')],
  ['1 key ("lock") with a "lease"', 'etcd', dump('etcd-http')],
  ['--format consul', 'etcd', dump('consul')],
  ['item 2: "flags" must be', 'consul', dump('consul').replace('42', '-1')],
  ['must be standard base64', 'consul', dump('consul').replace('ODA4MA==', 'plain text')],
  ['consul kv export', 'jsonl', dump('consul-http')],
  ['--format etcd', 'jsonl', JSON.stringify(JSON.parse(dump('etcd')).kvs[1])],
  ['etcdctl get', 'jsonl', Buffer.from('00000000000000000400000000000000edda0ced02000000', 'hex')],
  ['raftkv copy', 'jsonl', 'add a 0 0 1\r\nx\r\n'],
  ['redis-export.lua', 'jsonl', '*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n'],
])('rejects input that it would misread, and says %j', async (message, format, contents) => {
  await expectRejection(format, contents, message);
});

describe('what `consul kv import` accepts', { tags: 'long' }, () => {
  it.each([
    ['no flags', '[{"key":"a","value":"MQ=="}]', { a: '1' }, 'decoded from base64'],
    ['no value', '[{"key":"folder/"}]', { 'folder/': '' }, '("folder/") without a "value"'],
    ['null fields', '[{"key":"a","flags":null,"value":null}]', { a: '' }, null],
    ['any case, and other fields', '[{"KEY":"a","Flags":0,"vAlue":"MQ==","namespace":"n","x":1}]', { a: '1' }, null],
    ['wrapped and unusual base64', '[{"key":"a","flags":0,"value":"MTIz\\r\\nMR==\\n"}]', { a: '1231' }, null],
    [
      'a repeated key',
      '[{"key":"a","flags":0,"value":"MQ=="},{"key":"a","flags":0,"value":"Mg=="}]',
      { a: '2' },
      '("a") more than once',
    ],
    ['null', 'null', {}, 'no items'],
  ])('is imported: %s', async (_, contents, expected, warning) => {
    const { code, values, stderr } = await importAs('consul', contents);
    expect([code, values]).toEqual([0, expected]);
    if (warning === null) expect(stderr).not.toContain('warning');
    else expect(stderr).toContain(warning);
  });

  it('includes the output of the HTTP API', async () => {
    expect(await importAs('consul', dump('consul-http'))).toMatchObject({ code: 0, values: VALUES });
  });

  it('is rejected if one namespace would overwrite another', async () => {
    const entries = ['MQ==', 'Mg=='].map((value) => ({ key: 'a', flags: 0, value, namespace: value }));
    await expectRejection('consul', JSON.stringify(entries), 'the key "a" is also on item 1');
  });
});

it('treats null in an etcd dump as an omitted field', async () => {
  const kvs = [
    { key: btoa('a'), value: null, lease: null },
    { key: btoa('b'), value: btoa('1') },
  ];
  expect((await importAs('etcd', JSON.stringify({ header: {}, kvs }))).values).toEqual({ a: '', b: '1' });
  expect((await importAs('etcd', '{"header":{},"kvs":null}')).code).toBe(0);
});

const LONG_KEY = `${'service/'.repeat(20)}bad`;
const INVALID_DUMPS = {
  consul: JSON.stringify([
    { key: LONG_KEY, flags: 0, value: '?' },
    { key: 'good', flags: 0, value: btoa('1') },
    { key: 'k'.repeat(251) },
  ]),
  etcd: JSON.stringify({
    header: {},
    kvs: [{ key: btoa(LONG_KEY), value: '?' }, { key: btoa('good'), value: btoa('1') }, { key: btoa('k'.repeat(251)) }],
  }),
};

it.each(Object.entries(INVALID_DUMPS))("names the keys of invalid items, and %s's own fields", async (format, text) => {
  const stderr = await expectRejection(
    format,
    text,
    `"value" must be standard base64 with padding, not "?" (key "${LONG_KEY}")`,
  );
  expect(stderr).toContain(`(key "${'k'.repeat(251)}")`);
  expect(stderr).not.toContain('Base64');
});

it.each([
  ['an invalid field', `{"key":"${LONG_KEY}","value":1}`],
  ['an unknown field', `{"vaule":"1","keyBase64":"${btoa(LONG_KEY)}"}`],
  ['invalid JSON', `{"key":"${LONG_KEY}","value":"a"b"}`],
  ['an oversized value', `{"key":"${LONG_KEY}","value":"${'x'.repeat(7_000_000)}"}`],
])('names the key of a line with %s', async (_, line) => {
  await expectRejection('jsonl', Buffer.from(line, 'latin1'), `(key "${LONG_KEY}")`);
});

it.each([
  ['plain values that happen to be valid base64', ['true', '8080', '']],
  ['base64 next to other values', ['ODA4MA==', '1']],
])("imports lines with Consul's fields and %s", async (_, values) => {
  const lines = values.map((value, i) => JSON.stringify({ key: `${i}`, flags: 0, value }));
  expect(await importAs('jsonl', lines.join('\n'))).toMatchObject({ code: 0, stderr: '', values: { ...values } });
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

  it('skip only the keys with leases, if the others have the lease 0', async () => {
    const input = dump('etcd-http').replaceAll('"version":"1"', '"lease":"0"');
    expect((await followAdvice('etcd', input))[0]?.values).toEqual(VALUES);
  });

  it.each(Object.entries(INVALID_DUMPS))('skip the invalid items of %s', async (format, input) => {
    expect((await followAdvice(format, input)).map(({ values }) => values)).toEqual([{ good: '1' }]);
  });

  it.each([
    ['leader', CONSUL_HELD_KEY],
    ['a/.lock', CONSUL_LOCK],
    ['a/.lock', CONSUL_LOCK.replace('flags', 'Flags')],
  ])("skip or keep Consul's lock %s", async (key, entry) => {
    const results = await followAdvice('consul', `[{"Key":"a","Flags":0,"Value":null},${entry}]`);
    expect(results.map(({ values }) => values)).toEqual([{ a: '' }, { a: '', [key]: '' }]);
  });

  it("decode or keep the values of Consul's entries as lines", async () => {
    const { stderr } = await importAs('jsonl', CONSUL_LINES);
    const filter = (option: string) => {
      const [, program = ''] = new RegExp(`\`jq ${option} '?(.*?)'?\``).exec(stderr) ?? [];
      return execFileSync('jq', [option, program], { input: CONSUL_LINES });
    };
    expect((await importAs('consul', filter('-s'))).values).toEqual({ 'folder/': '', port: '8080' });
    expect((await importAs('jsonl', filter('-c'))).values).toEqual({ 'folder/': '', port: 'ODA4MA==' });
  });

  it('import keys whose values are all empty', async () => {
    expect(await followAdvice('etcd', dump('etcd-keys-only'))).toMatchObject([{ code: 0, values: { port: '' } }]);
  });

  it('clear the flags, which are otherwise kept', async () => {
    const results = [await importAs('consul', dump('consul')), ...(await followAdvice('consul', dump('consul')))];
    expect(results.map(({ replica }) => replica.get(NON_ASCII_KEY)?.flags)).toEqual([42, 0]);
  });
});

it.each([
  ['consul', '[{"key":DEEP}]', '"key" must be a string'],
  ['etcd', '{"header":{},"kvs":[{"key":"YQ==","value":"","lease":DEEP}]}', 'with a "lease"'],
])('rejects a dump of %s that is nested 100,000 deep', async (format, contents, message) => {
  await expectRejection(format, contents.replace('DEEP', '['.repeat(100_000) + ']'.repeat(100_000)), message);
});
