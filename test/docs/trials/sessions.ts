/** The trials of docs/guides/sessions.md. express-programs.gate.test.ts runs its whole server. */
import { expect } from 'vitest';
import { keyPart } from '../../../src/library/main.ts';
import { findIn } from '../recipe-project.ts';
import { evaluate, textOf } from './guide-code.ts';
import { LARGE_ID, type Table, USER_TEXT } from './trial.ts';

export const SESSIONS: Table = {
  'docs/guides/sessions.md logoutsKey': {
    repeats: 'It only computes a key.',
    expires: 'Its counter has no TTL.',
    grows: 'Its only data is the id, and the trial of its inputs has long ones.',
    async inputs({ store }) {
      const code = findIn(textOf('docs/guides/sessions.md'), /^(const logoutsKey = .*)$/m);
      const logoutsKey = await evaluate(code, { keyPart }, 'logoutsKey');
      for (const user of ['', 'a b', 'a%20b', USER_TEXT, `${USER_TEXT}!`, 0, LARGE_ID, LARGE_ID + 1n])
        expect(await store.incr(logoutsKey(user))).toBe(1n);
    },
  },
};
