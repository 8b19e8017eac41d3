/** The trials of docs/guides/sessions.md. express-programs.gate.test.ts runs its whole server. */
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import express from 'express';
import { rateLimit } from 'express-rate-limit';
import { expect, onTestFinished } from 'vitest';
import { rateLimitStore } from '../../../src/adapters/rate-limit.ts';
import type { RaftkvClient } from '../../../src/library/main.ts';
import { blocksOf, evaluate } from './guide-code.ts';
import { recipes, SHOWN_FUNCTIONS } from './shown.ts';
import { LARGE_ID, type Table, USER_TEXT } from './trial.ts';

const { logoutsKey } = recipes;

async function changePassword(store: RaftkvClient, user: unknown, storePassword: () => unknown) {
  const scope = { store, logoutsKey, storePassword, user };
  await evaluate(`${SHOWN_FUNCTIONS.get('changePassword')}`, scope, "changePassword(user, 'new')");
}

/** Serves a login behind the guide's limiters. */
async function serveLogin(store: RaftkvClient) {
  const app = express().set('trust proxy', 'loopback').use(express.urlencoded());
  await evaluate(blocksOf('sessions', /rateLimit\(/).join(''), { app, store, rateLimit, rateLimitStore });
  app.post('/login', (req, res) => res.sendStatus(req.body.password === 'tea' ? 200 : 401));
  const server = app.listen(0, '127.0.0.1');
  onTestFinished(() => new Promise<void>((closed) => server.close(() => closed())));
  await once(server, 'listening');
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/login`;
  return async (name: string, { address = '192.0.2.1', password = 'wrong' } = {}) => {
    const headers = { connection: 'close', 'x-forwarded-for': address };
    const response = await fetch(url, { method: 'POST', headers, body: new URLSearchParams({ name, password }) });
    await response.text();
    return response.status;
  };
}

/** Makes attempts in parallel, and returns how many of them have reached the password check. */
async function countChecked(length: number, attempt: (index: number) => Promise<number>): Promise<number> {
  const statuses = await Promise.all(Array.from({ length }, (_, index) => attempt(index)));
  expect(statuses.filter((status) => status !== 401 && status !== 429)).toEqual([]);
  return statuses.filter((status) => status === 401).length;
}

export const SESSIONS: Table = {
  'docs/guides/sessions.md#limit-login-attempts': {
    repeats: 'A repeated attempt is meant to count again.',
    async expires({ store, slow, pass }) {
      const logIn = await serveLogin(slow(901));
      expect(await logIn('ada')).toBe(401);
      pass(901);
      expect(await store.list('')).toEqual(new Map());
    },
    async grows({ newClient, pass }) {
      const [first, second] = [await serveLogin(newClient()), await serveLogin(newClient())];
      const either = (i: number) => (i % 2 === 0 ? first : second);
      expect(await countChecked(40, (i) => either(i)('ada', { address: `198.51.100.${i}` }))).toBe(10);
      expect(await first('eve', { password: 'tea' })).toBe(200);
      expect(await first('ada', { password: 'tea' })).toBe(429);
      expect(await countChecked(120, (i) => either(i)(`user-${i}`))).toBe(98);
      pass(901);
      expect(await first('ada', { password: 'tea' })).toBe(200);
    },
    async inputs({ store }) {
      const logIn = await serveLogin(store);
      for (const name of ['ada', 'nobody'])
        expect(await countChecked(12, (i) => logIn(i % 2 === 0 ? name : name.toUpperCase()))).toBe(10);
      for (const name of ['', 'user:eve', USER_TEXT, `${USER_TEXT}!`])
        expect(await countChecked(12, () => logIn(name))).toBe(10);
      expect(await logIn('eve', { password: 'tea' })).toBe(200);
      expect(await countChecked(110, (i) => logIn(`user-${i}`, { address: `2001:db8::${i}` }))).toBe(100);
    },
  },
  'docs/guides/sessions.md logoutsKey': {
    repeats: 'It only computes a key.',
    expires: 'Its counter has no TTL.',
    grows: 'Its only data is the id, and the trial of its inputs has long ones.',
    async inputs({ store }) {
      for (const user of ['', 'a b', 'a%20b', USER_TEXT, `${USER_TEXT}!`, 0, LARGE_ID, LARGE_ID + 1n])
        expect(await store.incr(logoutsKey(user))).toBe(1n);
    },
  },
  'docs/guides/sessions.md changePassword': {
    async repeats({ store, repeat }) {
      let countOfLastOldLogin: string | null = null;
      const storePassword = async () => (countOfLastOldLogin = await store.get(logoutsKey('ada')));
      await repeat((client) => changePassword(client, 'ada', storePassword));
      expect(Number(await store.get(logoutsKey('ada')))).toBeGreaterThan(Number(countOfLastOldLogin));
    },
    expires: 'Its counter has no TTL.',
    grows: 'It increments one counter.',
    async inputs({ store }) {
      await expect(changePassword(store, undefined, expect.unreachable)).rejects.toThrow('keyPart');
      await changePassword(store, USER_TEXT, () => {});
      expect([...(await store.list('')).keys()]).toEqual([logoutsKey(USER_TEXT)]);
    },
  },
};
