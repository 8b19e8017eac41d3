import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { validateConfigObject } from '../../src/config/load.ts';
import { readPermissionsFile } from '../../src/config/permissions-file.ts';

const directory = mkdtempSync(join(tmpdir(), 'raftkv-permissions-'));
const path = join(directory, 'permissions.json');
afterAll(() => rmSync(directory, { recursive: true }));

const CLUSTER = { cluster: 'a', nodes: [{ id: 1, host: 'localhost', clientPort: 1, peerPort: 2, adminPort: 3 }] };
const TLS = { ca: 'a', cert: 'b', key: 'c' };
const OPS = '"ops": { "admin": "full" }';

function read(text: string, logins = ['ops'], config = validateConfigObject(CLUSTER).config) {
  writeFileSync(path, text);
  const credentials = logins.map((name) => ({ user: Buffer.from(name).toString('latin1') }));
  return readPermissionsFile(path, credentials, config);
}

describe('the permissions file', () => {
  it('treats __proto__ like any other prefix or user', () => {
    const file = (quota: string) => `{ "users": { ${OPS}, "__proto__": {} }, "quotas": { "__proto__": ${quota} } }`;
    const { users, quotas } = read(file('{ "bytesMax": 5 }'), ['ops', '__proto__']).permissions;
    expect([...users.keys()]).toEqual(['ops', '__proto__']);
    expect([...quotas]).toEqual([['__proto__', { bytesMax: 5, enforce: true }]]);
    expect(() => read(file('{}'))).toThrow(/__proto__.*bytesMax: is missing/);
  });

  it('grants only what it lists, and is enforced by default', () => {
    const { permissions, warnings } = read(`{ "$schema": "x", "users": { ${OPS}, "zoë": { "read": ["a"] } } }`, [
      'ops',
      'zoë',
    ]);
    expect(permissions.enforce).toBe(true);
    expect(permissions.users.get('zoë')).toEqual({ read: ['a'], write: [], flush: false, admin: 'none' });
    expect(warnings).toEqual([]);
  });

  it.each([
    ['"shop": { "read": ["a",,] }', 'line 3, column 24: expected a value'],
    ['"shop": { "read": [,] }', 'line 3, column 20: expected a value'],
    ['/* "shop": {}', 'expected */ at the end of the comment'],
    ['# "shop": {}', 'line 3, column 1: unexpected text'],
    ['/* one\ntwo */ "shop": { "wirte": [] }', 'line 4: users.shop.wirte: is unknown'],
    ['"shop": { "wirte": [] }', 'line 3: users.shop.wirte: is unknown; did you mean write?'],
    ['"shop": { "write": "shop:" }', 'line 3: users.shop.write: must be a list of key prefixes'],
    ['"shop": { "read": ["a,{",\n\n7] }', 'line 5: users.shop.read[1]: must be a key prefix'],
    [`"shop": { "read": ["${'é'.repeat(126)}"] }`, 'line 3: users.shop.read[0]: must be a key prefix of at most 250'],
    ['"shop": {\n"admin": true }', 'line 4: users.shop.admin: must be one of none, monitor, full, not true'],
    ['"shop": { "connectionsMax": 0 }', 'line 3: users.shop.connectionsMax: must be a whole number of connections'],
    ['"ops": { "admin": "full" }', 'has a problem\n  line 3: users.ops: appears more than once'],
  ])('reports the line of the mistake in %s', (entry, message) => {
    const reading = () => read(`{ "users": {\n${OPS},\n${entry}\n} }`);
    expect(reading).toThrow(message);
    expect(reading).toThrow(expect.objectContaining({ code: 'CONFIG_INVALID' }));
  });

  it.each([
    ['deleted', ''],
    ['in a line comment', '// "shop": { "write": [""] }'],
    ['in a block comment', '/* "shop": {\r\n"write": [""] }, */'],
  ])('grants nothing to a last user that is %s', (_, entry) => {
    const { permissions } = read(`{ "users": {\r\n${OPS},\r\n${entry}\r\n} }`, ['ops', 'shop']);
    expect(permissions).toEqual(read(`{ "users": { ${OPS} } }`).permissions);
  });

  it('keeps a prefix that looks like a comment or a trailing comma', () => {
    const prefixes = ['http://a', '/*', '*/', ',]', '",}'];
    const { permissions } = read(`{ "users": { ${OPS}, "shop": { "read": ${JSON.stringify(prefixes)} } } }`);
    expect(permissions.users.get('shop')?.read).toEqual(prefixes);
  });

  const many = (count: number, text: (i: number) => string) => Array.from({ length: count }, (_, i) => text(i)).join();

  it('is rejected with a short message, however many mistakes it has', { tags: 'long' }, () => {
    for (const entries of [
      `"a": { "read": [${many(400_000, () => '1')}] }`,
      many(60_000, (i) => `"${i >> 1}":{}`),
      many(90_000, (i) => `"${i}":1`),
      `"a": ${'['.repeat(400_000)}${']'.repeat(400_000)}`,
    ]) {
      expect(() => read(`{ "users": { ${OPS}, ${entries} } }`)).toThrow(
        expect.objectContaining({ code: 'CONFIG_INVALID', message: expect.stringMatching(/^.{1,2000}$/s) }),
      );
    }
  });

  it('is accepted with a bounded number of warnings, however large it is', { tags: 'long' }, () => {
    const entry = `"${'n'.repeat(20_000)}": { "read": [${many(20_000, () => '"*"')}] }`;
    const { warnings } = read(`{ "users": { ${OPS}, ${entry} } }`);
    expect(warnings).toHaveLength(22);
    expect(warnings.at(-1)).toContain('19980 more');
  });

  it('does not quote a password that was given in place of the grants', () => {
    expect(() => read(`{ "users": { ${OPS}, "shop": "hunter2" } }`)).toThrow(
      /users\.shop: must be an object with read, write, flush or admin$/,
    );
  });

  it.each(['[]', 'null', '{}'])('is rejected if it is %s', (text) => {
    expect(() => read(text)).toThrow(/line 1: .*must be an object/);
  });

  it('is rejected if it is missing', () => {
    expect(() => readPermissionsFile(join(directory, 'missing'), [], validateConfigObject(CLUSTER).config)).toThrow(
      'cannot be read',
    );
  });

  it('must give the first user of authFile full admin access, unless operators have certificates', () => {
    const text = `{ "enforce": false,\n"users": { ${OPS}, "shop": { "admin": "monitor" } } }`;
    for (const first of ['shop', 'unlisted']) {
      expect(() => read(text, [first, 'ops'])).toThrow(`line 2: users.${first}.admin: must be "full"`);
    }
    const withTls = (admin: 'mutual' | 'encrypted') =>
      validateConfigObject({ ...CLUSTER, tls: { ...TLS, admin } }).config;
    expect(() => read(text, ['shop', 'ops'], withTls('encrypted'))).toThrow('locked out');
    expect(read(text, ['shop', 'ops'], withTls('mutual')).permissions.enforce).toBe(false);
  });

  it('cannot list anonymous while that user has a password', () => {
    expect(() => read(`{ "users": { ${OPS}, "anonymous": {} } }`, ['ops', 'anonymous'])).toThrow('rename that user');
  });

  it('warns about users that are in only one file, and about wildcards', () => {
    expect(
      read(`{ "users": { ${OPS}, "anonymous": {}, "shpo": { "read": ["a*"] } } }`, ['ops', 'shop']).warnings,
    ).toEqual([
      'permissionsFile: user shop of authFile is not listed, and so has no permissions',
      'permissionsFile: user shpo is not in authFile, and so cannot log in; did you mean shop?',
      'permissionsFile: the * in prefix "a*" of user shpo is not a wildcard; remove it',
    ]);
  });
});

describe('quotas in the permissions file', () => {
  const readQuotas = (quotas: object) => read(`{ "users": { ${OPS} },\n"quotas": ${JSON.stringify(quotas)} }`);

  it('are enforced by default', () => {
    expect([...readQuotas({ 'a:': { bytesMax: 0 } }).permissions.quotas]).toEqual([
      ['a:', { bytesMax: 0, enforce: true }],
    ]);
  });

  it.each([
    ['line 2: quotas.a: must be an object with bytesMax', { a: 5 }],
    ['quotas.a.bytesMax: must be a whole number of bytes', { a: { bytesMax: '1 MB' } }],
    ['at least 0, not -1', { a: { bytesMax: -1 } }],
    ['did you mean bytesMax?', { a: { byteMax: 1 } }],
    ['must be a key prefix of at most 250', { ['é'.repeat(126)]: { bytesMax: 1 } }],
    ['at most 1000 entries', { ...Array(1001).fill({ bytesMax: 1 }) }],
  ])('are validated: %s', (message, quotas) => {
    expect(() => readQuotas(quotas)).toThrow(message);
  });

  it('cause a warning if they have a wildcard, or if those that are not nested exceed the store', () => {
    const half = { bytesMax: 2 ** 29 };
    expect(readQuotas({ a: half, ab: half, b: half }).warnings).toEqual([]);
    expect(readQuotas({ a: half, b: half, 'c*': { bytesMax: 1 } }).warnings).toEqual([
      expect.stringContaining('the * in quota "c*" is not a wildcard'),
      expect.stringContaining('add up to 1073741825 bytes, but limits.storeBytesMax is 1073741824'),
    ]);
  });
});

describe('the setting permissionsFile', () => {
  it('requires authFile', () => {
    expect(() => validateConfigObject({ ...CLUSTER, permissionsFile: 'p' })).toThrow(
      'permissionsFile: requires authFile',
    );
  });
});
