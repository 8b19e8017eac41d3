import { describe, expect, it, vi } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { ALL_RIGHTS } from '../../../src/replica/rights.ts';
import { ClusterAccess } from '../../../src/server/access/cluster-access.ts';
import { passwordOf, type UserTable } from '../../support/users.ts';
import { filesOf, majorityWith } from './majority.ts';

function nodeWith(users: UserTable | null) {
  const logger = { ...silentLogger, warn: vi.fn(), info: vi.fn() };
  const access = new ClusterAccess(1, users && filesOf(users), logger);
  const logIn = (user: string) => access.credentials?.authenticate(user, passwordOf(user));
  return { access, logger, logIn };
}

describe('a node with an authFile', () => {
  it('trusts its files until there is an agreement, and then honors only the logins that both have', () => {
    const { access, logIn } = nodeWith({ ada: {}, bob: {}, anonymous: {} });
    const users = [logIn('ada'), logIn('bob'), access.credentials?.anonymous];
    access.onAgreed(majorityWith({ ada: {}, eve: {} }));
    expect(users.map((user) => user?.isRevoked)).toEqual([false, true, true]);
    expect([logIn('bob'), logIn('eve'), access.credentials?.anonymous]).toEqual([null, null, null]);
  });

  it('still knows a withdrawn name, so that a text login is not stored as an item', () => {
    const { access } = nodeWith({ bob: {}, anonymous: { write: [''] } });
    access.onAgreed(majorityWith({ anonymous: { write: [''] } }));
    expect(access.credentials?.hasUser('bob')).toBe(true);
  });

  it('narrows and restores the grants of a user who is logged in', () => {
    const { access, logIn } = nodeWith({ ada: { flush: true } });
    const ada = logIn('ada');
    access.onAgreed(majorityWith({ ada: {} }));
    expect(ada).toMatchObject({ isRevoked: false, grants: { flush: false } });
    access.onAgreed(majorityWith({ ada: { flush: true } }));
    expect(ada).toMatchObject({ isRevoked: false, grants: { flush: true } });
  });

  it('reports reloaded files, removes a login at once, and adds one when the majority agrees', () => {
    const { access, logIn } = nodeWith({ ada: {}, bob: {} });
    const setRights = vi.fn();
    access.replica = { setRights, isConfirmed: () => true, confirm() {} };
    access.onAgreed(access.rights);
    access.reload(filesOf({ ada: {}, eve: {} }));
    expect(setRights.mock.calls).toEqual([[majorityWith({ ada: {}, eve: {} })]]);
    expect([logIn('bob'), logIn('eve')]).toEqual([null, null]);
    access.onAgreed(access.rights);
    expect(logIn('eve')).toMatchObject({ name: 'eve' });
  });

  it('warns once while its files differ, and not if the majority needs no login', () => {
    const { access, logger } = nodeWith({ ada: {}, bob: {} });
    access.onAgreed(majorityWith({ ada: {} }));
    access.onAgreed(majorityWith({ ada: {}, eve: {} }));
    expect(logger.warn.mock.calls).toEqual([[{ code: 'ACCESS_FILES_DIFFER' }, access.warning]]);
    access.reload(filesOf({ ada: {}, eve: {} }));
    expect(access.warning).toBe('');
    access.onAgreed(ALL_RIGHTS);
    expect(access.warning).toBe('');
  });
});

describe('a node without an authFile', () => {
  const FULL = { write: [''], flush: true, admin: 'full' } as const;

  it.each([
    ['needs no login', ALL_RIGHTS, false, false],
    ['needs a login', majorityWith({ ada: FULL }), true, true],
    ['needs a login, but enforces no permissions', majorityWith({ ada: {} }, false), true, true],
    ['lets everyone do everything', majorityWith({ anonymous: FULL }), false, false],
    ['lets everyone in, and enforces nothing', majorityWith({ anonymous: {} }, false), false, false],
    ['lets everyone write', majorityWith({ anonymous: { write: [''] } }), false, true],
    ['lets everyone write some keys', majorityWith({ anonymous: { ...FULL, write: ['a'] } }), true, false],
  ])('follows a majority that %s', (_, agreed, refusesData, refusesAdministration) => {
    const { access } = nodeWith(null);
    const listener = vi.fn();
    access.onRefusing(listener);
    access.onAgreed(agreed);
    expect(access).toMatchObject({ refusesData, refusesAdministration });
    expect(listener).toHaveBeenCalledTimes(refusesData || refusesAdministration ? 1 : 0);
    expect(access.warning.includes('serves no data')).toBe(refusesData);
  });
});
