/** The trials of the functions in docs/guides/caching-and-rate-limiting.md. */
import { Keyv } from 'keyv';
import { expect, vi } from 'vitest';
import { keyvStore } from '../../../src/adapters/keyv.ts';
import type { RaftkvClient } from '../../../src/library/main.ts';
import { CACHING_GUIDE, findIn, readRecipe } from '../recipe-project.ts';
import { LARGE_ID, type Table, USER_TEXT } from './trial.ts';

type ReadUser = (id: unknown, load: (id: unknown) => Promise<unknown>) => Promise<unknown>;

/** Uses the guide's setup for Keyv 5, the dev dependency. recipe-failures.long.test.ts runs it with Keyv 6 too. */
function readUserOn(store: RaftkvClient, logError: (error: unknown) => void = () => {}): ReadUser {
  const setup = findIn(readRecipe('Keyv 5').code, /^(const keyv = .*)$/m);
  const readUser = findIn(CACHING_GUIDE, /^(async function readUser[\s\S]*?^})$/m);
  const create = new Function('Keyv', 'keyvStore', 'store', 'console', `${setup}\n${readUser}\nreturn readUser;`);
  return create(Keyv, keyvStore, store, { error: logError });
}

const ADA = { name: 'Ada' };
const loadAda = async () => ADA;
const loadNothing = async () => expect.fail('the user is not cached');

export const CACHING: Table = {
  'docs/guides/caching-and-rate-limiting.md readUser': {
    async repeats({ store, repeat }) {
      expect(await repeat((client) => readUserOn(client)('42', loadAda))).toEqual([ADA, ADA]);
      expect(await readUserOn(store)('42', loadNothing)).toEqual(ADA);
      expect((await store.list('')).size).toBe(1);
    },
    async expires({ store, slow, pass }) {
      const readUser = readUserOn(slow(61));
      for (let i = 0; i < 2; i++) expect(await readUser('42', loadAda)).toEqual(ADA);
      pass(61);
      expect(await store.list('')).toEqual(new Map());
    },
    async grows({ store }) {
      const logError = vi.fn();
      const readUser = readUserOn(store, logError);
      const users = Array.from({ length: 1500 }, (_, i) => ({ id: `${i}` }));
      await Promise.all(users.map((user) => readUser(user.id, async () => user)));
      expect(await Promise.all(users.map(({ id }) => readUser(id, loadNothing)))).toEqual(users);
      const tooLarge = { photo: 'x'.repeat(2 ** 21) };
      expect(await readUser('large', async () => tooLarge)).toBe(tooLarge);
      expect(logError).toHaveBeenCalledOnce();
    },
    async inputs({ store }) {
      const readUser = readUserOn(store);
      const texts = [USER_TEXT, `${USER_TEXT}2`, '', 'a b', 'a%20b', '__proto__', '2001:db8::1', '42', 'users:42'];
      // A query such as `?id=7&id=8` gives an array.
      const ids = [...texts, -1, LARGE_ID, LARGE_ID + 1n, ['7', '8']];
      const userOf = (id: unknown) => ({ name: `${id}` });
      for (const id of ids) expect(await readUser(id, async () => userOf(id))).toEqual(userOf(id));
      for (const id of ids) expect(await readUser(id, loadNothing)).toEqual(userOf(id));
      const unserializable = { id: LARGE_ID };
      expect(await readUser('row', async () => unserializable)).toBe(unserializable);
    },
  },
};
