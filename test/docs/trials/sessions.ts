/** The trials of docs/guides/sessions.md. express-programs.gate.test.ts runs its whole server. */
import { expect } from 'vitest';
import type { RaftkvClient } from '../../../src/library/main.ts';
import { evaluate } from './guide-code.ts';
import { recipes, SHOWN_FUNCTIONS } from './shown.ts';
import { LARGE_ID, type Table, USER_TEXT } from './trial.ts';

const { logoutsKey } = recipes;

async function changePassword(store: RaftkvClient, user: unknown, storePassword: () => unknown) {
  const scope = { store, logoutsKey, storePassword, user };
  await evaluate(`${SHOWN_FUNCTIONS.get('changePassword')}`, scope, "changePassword(user, 'new')");
}

export const SESSIONS: Table = {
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
