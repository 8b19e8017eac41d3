import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { readAuthFile } from '../../src/config/auth-file.ts';
import { loadConfig, validateConfigObject } from '../../src/config/load.ts';
import { readPermissionsFile } from '../../src/config/permissions-file.ts';
import { platformHas } from '../support/platform.ts';

let folder: string;
const home = (...parts: string[]) => join(folder, 'home', ...parts);

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-typed-'));
  for (const name of ['HOME', 'USERPROFILE']) vi.stubEnv(name, home());
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true });
});

function write(name: string, text: string): string {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode: 0o600 });
  return path;
}

const on = (...hosts: string[]) => ({
  cluster: 'a',
  nodes: hosts.map((host, i) => ({ id: i + 1, host, clientPort: 1, peerPort: 2, adminPort: 3 })),
});
const load = (settings: object, environment = {}) =>
  loadConfig({ file: write('cluster.json', JSON.stringify({ ...on('localhost'), ...settings })), environment });

describe('a path in the configuration', () => {
  it.each(['~', '$HOME', '%USERPROFILE%'])('may start with %s', (start) => {
    const tls = { ca: `${start}/ca`, cert: `${start}/{id}.crt`, key: `${start}/{id}.key` };
    const { config, warnings } = load({ dataDir: `${start}/data`, archive: { dir: start }, tls });
    expect(config).toMatchObject({ dataDir: home('data'), archive: { dir: home() }, tls: { cert: home('{id}.crt') } });
    expect(warnings).toEqual([]);
    expect(load({}, { RAFTKV_AUTH_FILE: `${start}/users` }).config.authFile).toBe(home('users'));
    expect(validateConfigObject({ ...on('a'), dataDir: `${start}/data` }).config.dataDir).toBe(home('data'));
  });

  it('still leads to the files that an earlier version stored under a directory named ~', () => {
    write('~/data/node-1/meta', '');
    write('~/1.crt', '');
    const { config, warnings } = load({ dataDir: '~/data', tls: { ca: 'ca', cert: '~/{id}.crt', key: 'key' } });
    expect(config).toMatchObject({ dataDir: join(folder, '~/data'), tls: { cert: join(folder, '~/{id}.crt') } });
    expect(warnings).toContainEqual(expect.stringContaining('dataDir: "~/data" exists under that literal name'));
  });

  it.each(['$DATA/kv', '%APPDATA%/kv', '~ada/kv', 'data ', "'data'"])('gets a warning if %j is literal', (dataDir) => {
    const { config, warnings } = load({ dataDir });
    expect(config.dataDir).toBe(join(folder, dataDir));
    expect(warnings).toEqual([expect.stringContaining(`dataDir: "${dataDir}"`)]);
  });

  it.runIf(platformHas('file modes'))('gets a warning if the archive is dataDir under another name', () => {
    mkdirSync(join(folder, 'data'));
    symlinkSync('data', join(folder, 'link'));
    expect(load({ archive: { dir: 'link/' } }).warnings).toEqual([expect.stringContaining('is also dataDir')]);
  });
});

describe('a variable', () => {
  it.each(['"X"', "'X'", ' X ', 'X\r', '"X"\r'])('may be written as %j', (form) => {
    const values = { DATA_DIR: home('kv'), REQUEST_TIMEOUT_MS: '900', FLUSH_ENABLED: 'false', LOG_LEVEL: 'warn' };
    const entries = Object.entries(values).map(([name, value]) => [`RAFTKV_${name}`, form.replace('X', value)]);
    const expected = { dataDir: home('kv'), requestTimeoutMs: 900, flushEnabled: false, logLevel: 'warn' };
    expect(load({}, Object.fromEntries(entries))).toMatchObject({ config: expected, warnings: [] });
  });

  it.each(['""', ' ', '\r'])('is rejected by name if it is %j', (value) => {
    expect(() => load({}, { RAFTKV_DATA_DIR: value })).toThrow('RAFTKV_DATA_DIR (dataDir): must be the path');
  });
});

describe('a host in the configuration', () => {
  it('may have padding, a final dot or brackets', () => {
    const { nodes } = load(on(' DB-1 ', 'db-2.example.test.', '[fd00::1]')).config;
    expect(nodes.map(({ host }) => host)).toEqual(['DB-1', 'db-2.example.test', 'fd00::1']);
  });

  it.each([
    ['ubuntu@db-1', 'without a user'],
    ['db-1:11211', 'without a port'],
    ['[fd00::1]:11211', 'without a port'],
    ['https://db-1', 'rather than a URL'],
  ])('is rejected with what to change in %s', (host, hint) => {
    expect(() => load(on(host))).toThrow(`nodes[0].host: must be a host name or an IP address ${hint}`);
  });

  it.each([
    [['db-1', 'db-2', 'DB-1.example.test'], 'look like one machine'],
    [['fd00::1', 'db-2', 'FD00:0::1'], 'look like one machine'],
    [['db-1', 'db-2', 'LocalHost'], 'is a loopback address'],
  ])('gets a warning in %j', (hosts, warning) => {
    expect(load(on(...hosts)).warnings).toEqual([expect.stringContaining(warning)]);
  });

  it('is not confused with a host that only starts like it', () => {
    expect(load(on('db-1', 'db-10', 'db.a.test', 'db.b.test', '10.0.0.1', '10.0.0.11', 'c')).warnings).toEqual([]);
  });
});

describe('a key prefix in the permissions file', () => {
  function warningsFor(grant: string, ...prefixes: string[]) {
    const users = { ops: { write: [''], admin: 'full' }, app: { write: [grant] } };
    const quotas = Object.fromEntries(prefixes.map((prefix) => [prefix, { bytesMax: 1 }]));
    const path = write('permissions.json', JSON.stringify({ users, quotas }));
    return readPermissionsFile(path, [{ user: 'ops' }, { user: 'app' }], load({}).config).warnings;
  }

  it.each(['Shop:', 'shop: ', ' shop:', 'shop/', 'shops:', 'SHOP:carts:', "'shop:'"])(
    'gets a warning if the quota %j nearly matches a grant',
    (quota) => {
      const warning = `quota "${quota}" does not limit the keys of the grant "shop:"`;
      expect(warningsFor('shop:', quota)).toEqual([expect.stringContaining(warning)]);
    },
  );

  it('gets no warning for a wider, narrower, unrelated or sibling quota', () => {
    expect(warningsFor('shop:', '', 'shop', 'shop:carts:', 'metrics:')).toEqual([]);
    expect(warningsFor('team1:', 'team1:', 'team2:')).toEqual([]);
  });

  it.each(['shop: ', 'shop:, cart:'])('gets a warning in the grant %j', (grant) => {
    expect(warningsFor(grant)).toEqual([expect.stringContaining(`prefix "${grant}" of user app is one prefix`)]);
  });
});

describe('a login in the users file', () => {
  it.each(['app:"secret"', '"app:secret"', '\tapp:secret'])('gets a warning, without the password, for %j', (line) => {
    const { warnings } = readAuthFile(write('users.txt', line));
    expect(warnings).toEqual([expect.stringMatching(/line 1 .* has quotes or padding/)]);
    expect(warnings.join()).not.toContain('secret');
  });
});
