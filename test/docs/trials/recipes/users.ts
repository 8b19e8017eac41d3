/** The trials of the recipes for sessions, rate limits and the index of users. */
import { expect } from 'vitest';
import { keyPart } from '../../../../src/library/main.ts';
import { freezeWallClock } from '../../../support/frozen-wall-clock.ts';
import { recipes } from '../shown.ts';
import { LARGE_ID, type Table, USER_TEXT } from '../trial.ts';
import { MANY, NAMES, times, valuesOf } from './support.ts';

const { encodeUser, sessionKey, createSession, readSession, logOutEverywhere, isAllowed, saveUser } = recipes;

const SESSION_SECONDS = 1800;
const MISSING_USERS = [undefined, null, { name: 'ada' }, []];
const LIMIT = { requests: 3, seconds: 60 };
const ADA = { id: '1', email: 'ada@example.org' };

export const USERS: Table = {
  'docs/guides/sessions.md encodeUser': {
    repeats: 'It only encodes a name.',
    expires: 'It only encodes a name.',
    grows: 'Its only data is the name, and the trial of its inputs has long ones.',
    async inputs() {
      for (const user of MISSING_USERS) expect(() => encodeUser(user)).toThrow(RangeError);
      expect(new Set(NAMES.map((name) => encodeUser(name))).size).toBe(NAMES.length);
    },
  },
  'docs/guides/sessions.md sessionKey': {
    repeats: 'It only computes a key.',
    expires: 'It only computes a key.',
    grows: 'Its only data is the id, and the trial of its inputs has long ones.',
    async inputs({ store }) {
      const ids = [...NAMES, undefined, '\ud800', `${USER_TEXT}:${USER_TEXT}`, 'a:b:c'];
      for (const id of ids) expect(await store.add(sessionKey(id), '')).toBe(true);
    },
  },
  'docs/guides/sessions.md createSession': {
    async repeats({ store, repeat }) {
      for (const id of await repeat((client) => createSession(client, 'ada')))
        expect(await readSession(store, id)).toEqual({ user: 'ada' });
      expect(await logOutEverywhere(store, 'ada'), 'also a session whose id was lost').toBe(2);
    },
    expires: 'It takes one step.',
    grows: 'A session holds only a name, and the trial of logOutEverywhere creates many.',
    async inputs({ store }) {
      for (const user of MISSING_USERS) await expect(createSession(store, user)).rejects.toThrow(RangeError);
      await expect(createSession(store, '\ud800')).rejects.toThrow(URIError);
      expect(await valuesOf(store, '')).toEqual([]);
      for (const user of NAMES) {
        const id = await createSession(store, user);
        expect(id, 'safe in a cookie').toMatch(/^[^\s",;\\\P{ASCII}]+$/u);
        expect(await readSession(store, id)).toEqual({ user });
      }
    },
  },
  'docs/guides/sessions.md readSession': {
    async repeats({ store, repeat }) {
      const id = await createSession(store, 'ada');
      expect(await repeat((client) => readSession(client, id))).toEqual([{ user: 'ada' }, { user: 'ada' }]);
    },
    async expires({ store, slow, pass }) {
      const id = await createSession(store, 'ada');
      expect([null, { user: 'ada' }]).toContainEqual(await readSession(slow(SESSION_SECONDS + 1), id));
      pass(SESSION_SECONDS + 1);
      expect(await readSession(store, id)).toBeNull();
    },
    async grows({ store, pass }) {
      const id = await createSession(store, 'ada');
      const large = { user: 'ada', history: times(20_000, String) };
      await store.updateJson(sessionKey(id), (session) => session && large);
      expect((await store.getItem(sessionKey(id)))?.ttlSeconds).toBeGreaterThan(0);
      expect(await readSession(store, id)).toEqual(large);
      pass(SESSION_SECONDS + 1);
      expect(await store.updateJson(sessionKey(id), (session) => session && large)).toBeNull();
    },
    async inputs({ store }) {
      const id = await createSession(store, 'a');
      for (const forged of [...NAMES, undefined, null, {}, 'a:', `${id}:`, `b${id.slice(1)}`])
        expect(await readSession(store, forged)).toBeNull();
    },
  },
  'docs/guides/sessions.md logOutEverywhere': {
    async repeats({ store, repeat }) {
      await Promise.all(['ada', 'ada', 'grace'].map((user) => createSession(store, user)));
      await repeat((client) => logOutEverywhere(client, 'ada'));
      expect(await valuesOf(store, '')).toEqual(['{"user":"grace"}']);
    },
    async expires({ store, slow }) {
      const id = await createSession(store, 'ada');
      await logOutEverywhere(slow(SESSION_SECONDS + 1), 'ada');
      expect(await readSession(store, id)).toBeNull();
    },
    async grows({ store }) {
      await Promise.all(times(MANY, () => createSession(store, 'ada')));
      expect(await logOutEverywhere(store, 'ada')).toBe(MANY);
      expect(await valuesOf(store, '')).toEqual([]);
    },
    async inputs({ store }) {
      const users = [...NAMES, 'undefined'];
      for (const user of users) await createSession(store, user);
      for (const user of MISSING_USERS) await expect(logOutEverywhere(store, user)).rejects.toThrow(RangeError);
      for (const user of users) expect(await logOutEverywhere(store, `${user}`)).toBe(1);
    },
  },
  'docs/guides/caching-and-rate-limiting.md isAllowed': {
    async repeats({ store, repeat }) {
      freezeWallClock();
      // A repetition costs the server as much as any request, so it counts.
      expect(await repeat((client) => isAllowed(client, 'ada', LIMIT))).not.toContain(false);
      expect([await isAllowed(store, 'ada', LIMIT), await isAllowed(store, 'ada', LIMIT)]).toEqual([true, false]);
    },
    async expires({ store, slow, pass }) {
      freezeWallClock();
      const limit = { ...LIMIT, requests: 1 };
      await isAllowed(store, 'ada', limit);
      expect(await isAllowed(slow(LIMIT.seconds), 'ada', limit), 'a counter outlives its window').toBe(false);
      await isAllowed(store, 'grace', limit);
      pass(2 * LIMIT.seconds + 1);
      expect(await valuesOf(store, '')).toEqual([]);
    },
    async grows({ store }) {
      freezeWallClock();
      const answers = await Promise.all(times(MANY, () => isAllowed(store, 'ada', { ...LIMIT, requests: 1000 })));
      expect(answers.filter(Boolean)).toHaveLength(1000);
    },
    async inputs({ store }) {
      freezeWallClock();
      for (const seconds of [0, -1, Number.NaN, undefined])
        await expect(isAllowed(store, 'ada', { ...LIMIT, seconds })).rejects.toThrow(RangeError);
      expect(await valuesOf(store, '')).toEqual([]);
      for (const expected of [true, false])
        for (const name of NAMES) expect(await isAllowed(store, name, { ...LIMIT, requests: 1, name })).toBe(expected);
      for (const requests of [0, -1, LARGE_ID, Infinity])
        expect(await isAllowed(store, 'ada', { ...LIMIT, requests })).toBe(requests > 0);
    },
  },
  'docs/guides/transactions.md saveUser': {
    async repeats({ store, repeat }) {
      await saveUser(store, { ...ADA, email: 'old@example.org' });
      await repeat((client) => saveUser(client, ADA));
      expect([...(await store.list('')).keys()]).toEqual(['email:ada@example.org', 'user:1']);
    },
    expires: 'Its items have no TTL.',
    async grows({ store }) {
      const saves = await Promise.allSettled(times(30, (i) => saveUser(store, { ...ADA, id: `${i}` })));
      expect(saves.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
      expect(await valuesOf(store, '')).toHaveLength(2);
    },
    async inputs({ store }) {
      for (const id of [...NAMES, 42, LARGE_ID + 1n]) {
        const user = { id, email: `${id}@example.org` };
        for (const saved of [user, user, { ...user, id: `${id}` }]) await saveUser(store, saved);
        expect(await store.get(`email:${keyPart(user.email.toLowerCase())}`)).toBe(`${id}`);
        await expect(saveUser(store, { ...user, id: 'other' })).rejects.toThrow('another user');
      }
      await expect(saveUser(store, { email: ADA.email })).rejects.toMatchObject({ code: 'REQUEST_INVALID' });
    },
  },
};
