import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { runCommandInProcess } from '../../support/command-in-process.ts';

const USERS = { ops: { write: [''], flush: true, admin: 'full' }, shop: { write: ['shop:'], read: ['config:'] } };
const FILES = { authFile: 'users.txt', permissionsFile: 'permissions.json' };

function checkWith(permissions: object, settings: object = FILES) {
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-permissions-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort: 1, peerPort: 2, adminPort: 3 }];
  writeFileSync(join(directory, 'cluster.json'), JSON.stringify({ cluster: 'demo', nodes, ...settings }));
  writeFileSync(join(directory, 'users.txt'), 'ops:secret\nshop:secret\n', { mode: 0o600 });
  writeFileSync(join(directory, 'permissions.json'), JSON.stringify(permissions, null, 2));
  return (...args: string[]) =>
    runCommandInProcess(['permissions', 'check', ...args, '--config', join(directory, 'cluster.json')]);
}

describe('raftkv permissions check', () => {
  it("describes a user's grants", async () => {
    expect(await checkWith({ users: USERS })('ops')).toEqual({
      code: 0,
      stdout:
        'user:   ops\nread:   all keys\nwrite:  all keys\nflush:  yes\nadmin:  full (includes backups of all data)\n',
      stderr: '',
    });
  });

  it.each([
    ['shop:1', 'may read and write'],
    ['config:1', 'may read, but not write,'],
    ['shop', 'may neither read nor write'],
  ])('says what a user may do with the key %s', async (key, access) => {
    expect((await checkWith({ users: USERS })('shop', key)).stdout).toBe(`shop ${access} "${key}".\n`);
  });

  it('prints JSON', async () => {
    expect(JSON.parse((await checkWith({ users: USERS })('shop', 'config:1', '--json')).stdout)).toEqual({
      ...{ enforce: true, user: 'shop', read: ['config:', 'shop:'], write: ['shop:'], flush: false, admin: 'none' },
      key: { name: 'config:1', read: true, write: false },
      quotas: [],
    });
  });

  it('shows the limits that apply to a user or a key', async () => {
    const quotas = { 'shop:carts:': { bytesMax: 1024, enforce: false }, 'bank:': { bytesMax: 2 ** 30 } };
    const check = checkWith({ users: { ...USERS, shop: { ...USERS.shop, connectionsMax: 5 } }, quotas });
    expect((await check('shop')).stdout).toMatch(
      /none\nlimit: {2}5 connections per node\nquota: {2}1.* KiB for keys that start with "shop:carts:" \(not enforced\)\n$/,
    );
    expect((await check('shop', 'shop:1')).stdout).not.toContain('quota');
    expect(await check()).toEqual({
      code: 0,
      stdout: expect.stringContaining('"bank:"'),
      stderr: expect.stringContaining('the quotas add up to'),
    });
  });

  it('points out unlisted users, and permissions that are not enforced', async () => {
    const { code, stdout, stderr } = await checkWith({ users: { ops: USERS.ops, anonymous: {} }, enforce: false })();
    expect(code).toBe(0);
    expect(stdout).toMatch(/^The files are valid, and have 3 users: ops, shop, anonymous.\n"enforce" is false/);
    expect(stderr).toContain('user shop of authFile is not listed');
  });

  it('fails for an invalid file, without a file, and for an unknown user', async () => {
    const failure = (code: number, text: string) => ({ code, stdout: '', stderr: expect.stringContaining(text) });
    expect(await checkWith({ users: { ops: { admin: 'all' } } })()).toEqual(failure(1, 'line 4: users.ops.admin'));
    expect(await checkWith({}, {})()).toEqual(failure(1, 'has no permissionsFile'));
    expect(await checkWith({ users: USERS })('shpo')).toEqual(failure(2, 'did you mean shop?'));
    expect(await checkWith({ users: USERS })('anonymous')).toEqual(failure(2, 'clients must log in'));
  });
});
