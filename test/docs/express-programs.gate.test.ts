/** Runs the Express servers that open docs/guides/sessions.md and docs/guides/caching-and-rate-limiting.md. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, it, type TestContext } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { writeFile } from './framework-project.ts';
import {
  PATIENCE_MS,
  readGuide,
  readRecipe,
  SESSIONS_SERVER,
  send,
  startApplication,
  TOO_LARGE,
} from './recipe-project.ts';
import { SHOWN_FUNCTIONS } from './trials/shown.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const ADA = '{"user":"ada"}';
const NOBODY = '{"user":null}';

/** A test can set `duringCheck`, to act while a password is being checked. */
const USERS = `
  export const findUserId = async (name) => ({ ada: 'ada', grace: 'grace', large: ${TOO_LARGE} })[name] ?? null;
  export const checkPassword = async (id, password) => (await globalThis.duringCheck?.(), password === 'tea');`;

let cluster: Cluster;
let folder: string;

showLogOfFailure(() => cluster);
beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  writeFile(folder, 'package.json', '{ "type": "module" }');
  writeFile(folder, 'users.mjs', USERS);
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(ROOT, join(folder, 'node_modules/raftkv'));
  for (const name of ['express', 'express-rate-limit', 'express-session'])
    symlinkSync(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name));
  cluster = await startCluster({ inProcess: true });
});
afterAll(async () => {
  await cluster?.stop();
  rmSync(folder, { recursive: true, force: true });
});

async function start({ task }: TestContext, code = SESSIONS_SERVER) {
  const options = { nodes: cluster.addresses, keyPrefix: `${task.id}:`, timeoutMs: PATIENCE_MS };
  const application = await startApplication(folder, { code, shutdown: '' }, options);
  const { value: port } = await application.evaluate('server.address().port');
  const post = (path: string, cookie = '', form = {}) => send(port, path, cookie, form);
  return {
    ...application,
    port,
    post,
    logIn: async (name: string, cookie = '') =>
      (await post('/login', cookie, { name, password: 'tea' })).cookie.replace(/;.*/, ''),
    userOf: async (cookie: string) => (await send(port, '/', cookie)).text,
  };
}

it('a login and a logout hold on every server, and the servers exit', async (context) => {
  const [first, second] = [await start(context), await start(context)];
  const [laptop, phone] = [await first.logIn('ada'), await first.logIn('ada')];
  expect(await second.userOf(laptop)).toBe(ADA);
  expect(await second.post('/logout', laptop)).toMatchObject({ status: 302 });
  expect({ laptop: await first.userOf(laptop), phone: await first.userOf(phone) }).toEqual({
    laptop: NOBODY,
    phone: ADA,
  });
  for (const server of [first, second]) await server.expectExitAfterSigterm();
});

it('a login needs the password and a successful save, and sets a safe cookie with a new id', async (context) => {
  const server = await start(context);
  for (const form of [{}, { name: 'ada' }, { name: 'ada', password: 'coffee' }, { name: 'alan', password: 'tea' }])
    expect(await server.post('/login', '', form)).toMatchObject({ status: 401, cookie: '' });
  expect(await server.post('/login', '', { name: 'large', password: 'tea' })).toMatchObject({ status: 500 });
  const planted = await server.logIn('grace');
  const { cookie } = await server.post('/login', planted, { name: 'ada', password: 'tea' });
  expect(cookie).toMatch(/; HttpOnly; Secure; SameSite=Lax$/);
  expect(await server.userOf(planted)).toBe(NOBODY);
});

it("logging out everywhere ends one user's sessions, also one that is logging in", async (context) => {
  const [first, second] = [await start(context), await start(context)];
  const grace = await first.logIn('grace');
  expect(await first.post('/logout-everywhere')).toMatchObject({ status: 401 });
  for (const round of ['without a counter', 'with a counter']) {
    const [laptop, phone] = [await first.logIn('ada'), await second.logIn('ada')];
    expect(await first.userOf(phone), round).toBe(ADA);
    expect(await first.post('/logout-everywhere', laptop)).toMatchObject({ status: 302 });
    for (const cookie of [laptop, phone]) expect(await second.userOf(cookie), round).toBe(NOBODY);
  }
  expect(await second.userOf(grace)).toBe('{"user":"grace"}');
  await first.evaluate("void (globalThis.duringCheck = () => store.incr(logoutsKey('ada')))");
  expect(await second.userOf(await first.logIn('ada'))).toBe(NOBODY);
});

it('a new password ends the other sessions, even if the server dies right after storing it', async (context) => {
  const code = `${SESSIONS_SERVER}\n${SHOWN_FUNCTIONS.get('changePassword')}
    const storePassword = () => process.kill(process.pid, 'SIGKILL');`;
  const [dying, surviving] = [await start(context, code), await start(context)];
  const phone = await surviving.logIn('ada');
  await expect(dying.evaluate("changePassword('ada', 'coffee')")).rejects.toThrow('has exited');
  expect(await surviving.userOf(phone)).toBe(NOBODY);
});

it('the login limiters fit into the server, and leave existing sessions alone', async (context) => {
  const { code } = readRecipe('Limit login attempts', readGuide('sessions'));
  const server = await start(context, SESSIONS_SERVER.replace("app.post('/login'", `${code}\n$&`));
  const laptop = await server.logIn('ada');
  const guess = () => server.post('/login', '', { name: 'ada', password: 'coffee' });
  const responses = await Promise.all(Array.from({ length: 12 }, guess));
  expect(responses.map(({ status }) => status).sort()).toEqual([...Array(9).fill(401), ...Array(3).fill(429)]);
  expect(await server.userOf(laptop)).toBe(ADA);
  expect(server.output()).toBe('');
});

it('two rate-limited servers admit 100 requests between them, and exit', async (context) => {
  const { code } = readRecipe('Rate limiting with Express');
  const servers = [await start(context, code), await start(context, code)];
  const responses = await Promise.all(Array.from({ length: 120 }, (_, i) => send(servers[i % 2]?.port, '/')));
  expect(responses.map(({ status }) => status).sort()).toEqual([...Array(100).fill(200), ...Array(20).fill(429)]);
  for (const server of servers) await server.expectExitAfterSigterm();
});
