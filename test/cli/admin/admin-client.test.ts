import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { loadOperatorAccess, requestAdmin } from '../../../src/cli/admin/admin-client.ts';
import { createMembersClient } from '../../../src/cli/admin/members-client.ts';
import { fetchStatus } from '../../../src/cli/admin/node-status.ts';
import { fakeConfig } from '../fake-cluster.ts';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-access-'));
const authFile = join(folder, 'passwords');
writeFileSync(authFile, 'ada:love:lace\nbob:x\n', { mode: 0o600 });
const config = { ...fakeConfig(1), authFile };
const asked: IncomingHttpHeaders[] = [];
const server = createServer((request, response) => {
  if (request.url === '/livez') return void response.end('{"live":true}');
  asked.push(request.headers);
  response.writeHead(401).end('{"error":"no","code":"","remedy":"Log in."}');
});
afterAll(() => {
  server.close();
  rmSync(folder, { recursive: true });
});

it('logs in with the first authFile entry, using a Host header that every node accepts', async () => {
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const node = { id: 1, host: '127.0.0.1', adminPort: (server.address() as AddressInfo).port };
  const access = await loadOperatorAccess(config);
  await expect(requestAdmin(access, node, { path: '/status', msMax: 60_000 })).rejects.toMatchObject({ status: 401 });
  const authorization = `Basic ${Buffer.from('ada:love:lace').toString('base64')}`;
  expect(asked).toMatchObject([{ authorization, host: 'localhost' }]);
  const client = createMembersClient(access, config, [node]);
  await expect(client.view()).rejects.toMatchObject({ code: 'ACCESS_REFUSED', remedy: 'Log in.' });
});

it('retries with the previous password while the node refuses the new one', async () => {
  const file = join(folder, 'rotated');
  const basic = (login: string) => `Basic ${Buffer.from(login).toString('base64')}`;
  const logins: unknown[] = [];
  const admin = createServer(({ url, headers }, response) => {
    if (url === '/livez') return void response.end('{"live":true}');
    logins.push(headers.authorization);
    response.writeHead(headers.authorization === basic('ada:old') ? 200 : 401).end('{"error":"no"}');
  });
  onTestFinished(() => void admin.close());
  await new Promise<void>((listening) => admin.listen(0, '127.0.0.1', listening));
  const node = { id: 1, host: '127.0.0.1', adminPort: (admin.address() as AddressInfo).port };
  writeFileSync(file, 'ada:old\n', { mode: 0o600 });
  const access = await loadOperatorAccess({ ...config, authFile: file });
  writeFileSync(file, 'ada:newer\n');
  const response = await requestAdmin(access, node, { path: '/status', msMax: 60_000 });
  expect(response.resume().statusCode).toBe(200);
  expect(logins).toEqual([basic('ada:newer'), basic('ada:old')]);
});

it.each(['<html>', '{"status":"ok"}'])('sends no password to another HTTP server, which answers %s', async (body) => {
  const logins: unknown[] = [];
  const other = createServer(({ headers }, response) => {
    logins.push(headers.authorization);
    response.end(body);
  });
  onTestFinished(() => void other.close());
  await new Promise<void>((listening) => other.listen(0, '127.0.0.1', listening));
  const node = { id: 1, host: '127.0.0.1', clientPort: 1, adminPort: (other.address() as AddressInfo).port };
  const { failure } = await fetchStatus(await loadOperatorAccess(config), node);
  expect([failure?.message, logins]).toEqual(['the server is not a raftkv node', [undefined]]);
});

it('tells an operator who cannot read the authFile how to use their own', async () => {
  const unreadable = loadOperatorAccess({ ...config, authFile: join(folder, 'none') });
  await expect(unreadable).rejects.toMatchObject({
    code: 'AUTH_FILE_INVALID',
    remedy: expect.stringContaining('RAFTKV_AUTH_FILE'),
  });
});

it('sends no password if there is no authFile', async () => {
  expect(await loadOperatorAccess(fakeConfig(1))).toMatchObject({ cluster: 'fake', tls: null, login: null });
});
