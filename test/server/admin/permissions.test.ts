import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { Denials } from '../../../src/server/access/denials.ts';
import { openAdminPort } from '../../../src/server/admin/admin-port.ts';
import { adminPortOptions } from '../../support/admin-port.ts';
import { newClient } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { ask } from '../../support/http-client.ts';
import { basicAuth, credentialsOf, loginsOf, permissionsOf, type UserTable } from '../../support/users.ts';

const USERS: UserTable = {
  ops: { admin: 'full' },
  prometheus: { admin: 'monitor' },
  oncall: { admin: 'monitor', read: [''] },
  team: { admin: 'monitor', read: ['shop:'] },
  shop: { write: [''], flush: true },
};
const MONITORING = ['/', '/learn', '/status', '/metrics', '/members'].flatMap((path) => [
  `GET ${path}`,
  `HEAD ${path}`,
]);
const INSPECTION = ['GET /slowlog', 'GET /clients'];
const ADMINISTRATION = [
  'POST /members',
  'POST /check',
  'POST /upgrade',
  'GET /snapshot',
  'GET /snapshot?stale',
  'GET /snapshot/stored',
  'GET /log',
];

async function open(credentials = credentialsOf(USERS)) {
  const info = vi.fn();
  const warn = vi.fn();
  const bounds = () => ({ clusterId: '', firstIndex: 1, lastIndex: 0 });
  const logExport = { bounds, read: () => expect.unreachable(), storedSnapshot: () => null };
  const replica = Object.assign(new FakeReplica(), { logExport });
  const admin = await openAdminPort({
    ...adminPortOptions(),
    ...{ credentials, denials: new Denials({ warn }), logger: { ...silentLogger, info } },
    ...{ getReplica: () => replica, feed: { watch: () => () => {} } },
  });
  onTestFinished(() => admin.close());
  const send = (user: string | null, what: string) =>
    ask(admin.port, what, {
      headers: { ...(user !== null && basicAuth(user)), 'content-type': 'application/json' },
      ...(what === 'POST /members' && { body: '{"op":"remove","id":3}' }),
    });
  const deniedOf = async (user: string | null, status = 403) => {
    const denied: string[] = [];
    for (const what of [...MONITORING, ...INSPECTION, ...ADMINISTRATION])
      if ((await send(user, what)).status === status) denied.push(what);
    return denied;
  };
  return { port: admin.port, send, deniedOf, info, warn, replica };
}

describe('with permissions, the admin port', () => {
  it('allows each user the routes of their admin level, and everyone the probes', async () => {
    const { deniedOf, send } = await open();
    expect(await deniedOf('ops')).toEqual([]);
    expect(await deniedOf('oncall')).toEqual(ADMINISTRATION);
    expect(await deniedOf('team')).toEqual([...INSPECTION, ...ADMINISTRATION]);
    expect(await deniedOf('prometheus')).toEqual([...INSPECTION, ...ADMINISTRATION]);
    expect(await deniedOf('shop')).toEqual([...MONITORING, ...INSPECTION, ...ADMINISTRATION]);
    expect((await send('shop', 'GET /events')).status).toBe(403);
    expect([(await send(null, 'GET /livez')).status, (await send(null, 'GET /readyz')).status]).toEqual([200, 200]);
  });

  it('logs a wrong password, but not a missing one', async () => {
    const { port, send, warn } = await open();
    await send(null, 'GET /status');
    await ask(port, 'GET /status', { headers: basicAuth('ops', 'wrong') });
    expect(warn.mock.calls.map(([, error]) => error.message)).toEqual(['login failed: wrong password for user ops']);
  });

  it('has no route that this test does not know', async () => {
    const { paths } = JSON.parse((await (await open()).send('ops', 'GET /unknown')).body);
    const tested = [...MONITORING, ...INSPECTION, ...ADMINISTRATION].map((what) => what.replace(/^\w+ |\?.*/g, ''));
    expect(new Set(paths)).toEqual(new Set([...tested, '/events', '/livez', '/readyz']));
  });

  it('explains and counts a denial', async () => {
    const { send } = await open();
    expect(JSON.parse((await send('prometheus', 'GET /snapshot?stale')).body)).toMatchObject({
      code: 'ACCESS_REFUSED',
      error: 'permission denied: user prometheus lacks admin permission for GET /snapshot',
    });
    const { body } = await send('prometheus', 'GET /metrics');
    expect(body).toContain('raftkv_permission_denials_total{permission="admin"} 1\n');
  });

  it('denies nothing while they are not enforced, but still requires the login', async () => {
    const { deniedOf, send } = await open(credentialsOf(USERS, false));
    expect(await deniedOf('shop')).toEqual([]);
    expect((await send(null, 'GET /status')).status).toBe(401);
    const { body } = await send('ops', 'GET /metrics');
    expect(body).toContain(`raftkv_permission_unenforced_total{permission="admin"} ${ADMINISTRATION.length}\n`);
  });

  it('asks an anonymous client to log in for what it may not do', async () => {
    const { deniedOf } = await open(credentialsOf({ ...USERS, anonymous: { admin: 'monitor' } }));
    expect(await deniedOf(null, 401)).toEqual([...INSPECTION, ...ADMINISTRATION]);
  });

  it('shows the fingerprint of the passwords only to full administrators who have logged in', async () => {
    const { send } = await open(credentialsOf({ ...USERS, anonymous: { admin: 'full' } }, false));
    const accessOf = async (user: string | null) => JSON.parse((await send(user, 'GET /status')).body).access;
    const fingerprint = expect.stringMatching(/^[0-9a-f]{16}$/);
    const full = await accessOf('ops');
    expect(full).toEqual({ users: fingerprint, passwords: fingerprint, permissions: fingerprint });
    for (const user of ['prometheus', 'shop', null]) expect(await accessOf(user)).toEqual({ ...full, passwords: null });
  });

  it.each<[string, UserTable]>([
    ['permission', { ...USERS, prometheus: {} }],
    ['login', { ops: { admin: 'full' } }],
  ])('closes an event stream whose user has lost the %s', async (_, changed) => {
    const credentials = credentialsOf(USERS);
    const client = await newClient((await open(credentials)).port);
    client.send(`GET /events HTTP/1.0\r\nauthorization: ${basicAuth('prometheus').authorization}\r\n\r\n`);
    await client.reply('retry: 1000\n\n');
    credentials.replace(loginsOf(changed), permissionsOf(changed));
    expect(await client.rest()).toBe('');
  });

  it('closes the event stream of a removed login without a permissions file', async () => {
    const credentials = createCredentials(loginsOf(USERS));
    const client = await newClient((await open(credentials)).port);
    client.send(`GET /events HTTP/1.0\r\nauthorization: ${basicAuth('prometheus').authorization}\r\n\r\n`);
    await client.reply('retry: 1000\n\n');
    credentials.replace(loginsOf({ ops: {} }));
    expect(await client.rest()).toBe('');
  });
});

describe('the audit log', () => {
  it('has one line for each membership change, upgrade and backup, even without permissions', async () => {
    const { send, info } = await open(createCredentials(loginsOf(USERS)));
    for (const what of [
      'POST /members',
      'POST /upgrade',
      'GET /snapshot',
      'GET /snapshot/stored',
      'GET /log',
      'GET /members',
    ])
      await send('shop', what);
    const caller = { user: 'shop', client: expect.stringMatching(/^127\.0\.0\.1:\d+$/) };
    expect(info.mock.calls.map(([fields]) => fields)).toEqual([
      { audit: 'membership', ...caller, change: { op: 'remove', id: 3 } },
      { audit: 'upgrade', ...caller },
      { audit: 'backup', ...caller },
      { audit: 'backup', ...caller },
      { audit: 'log', ...caller },
    ]);
  });

  it('has no line on a node that only redirects the request', async () => {
    const { send, info, replica } = await open();
    vi.spyOn(replica, 'status').mockReturnValue({ ...replica.status(), role: 'follower' });
    for (const what of ['POST /members', 'POST /upgrade']) await send('ops', what);
    expect(info).not.toHaveBeenCalled();
  });
});
