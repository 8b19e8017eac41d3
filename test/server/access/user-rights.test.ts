import { describe, expect, it } from 'vitest';
import { ALL_RIGHTS, includesRight, toRights } from '../../../src/replica/rights.ts';
import type { UserPermissions } from '../../../src/server/access/grants.ts';
import { grantedRightsOf, loginRightOf, narrowGrants } from '../../../src/server/access/user-rights.ts';
import { permissionsOf } from '../../support/users.ts';

const rightsOf = (grants: Partial<UserPermissions>, name = 'ada') =>
  toRights(grantedRightsOf(name, permissionsOf({ [name]: grants })));
const UNRESTRICTED = toRights(grantedRightsOf('ada', null));

it('derives a right from the cluster, the user and the password, the same on every release', async () => {
  const rights = await Promise.all([
    loginRightOf({ user: 'ada', password: 'secret' }, 'demo'),
    loginRightOf({ user: 'ada', password: 'secret' }, 'other'),
    loginRightOf({ user: 'bob', password: 'secret' }, 'demo'),
    loginRightOf({ user: 'ada', password: 'other' }, 'demo'),
  ]);
  expect(new Set(rights).size).toBe(4);
  expect(rights[0]).toBe('login ae8417dfdb5ef6feaf0afffa0c8426c7');
});

it('gives a user every right while permissions are not enforced', () => {
  expect(grantedRightsOf('ada', permissionsOf({ ada: {} }, false))).toEqual(UNRESTRICTED);
});

it.each(['adam', 'ada" read ', 'ada '])("does not mistake the rights of %j for another user's", (name) => {
  expect(rightsOf({ write: [''] }, name).filter((right) => includesRight(UNRESTRICTED, right))).toEqual([]);
});

describe('narrowGrants', () => {
  const describeGrants = (...args: Parameters<typeof narrowGrants>) => {
    const grants = narrowGrants(...args);
    if (grants === null) return null;
    const keysOf = (kind: 'read' | 'write') =>
      ['a:1', 'a:2', 'b:1', 'é:1'].filter((key) => grants[kind].covers(Buffer.from(key), 0, Buffer.byteLength(key)));
    const { flush, monitor, admin } = grants;
    return { read: keysOf('read'), write: keysOf('write'), flush, monitor, admin };
  };
  const NOTHING = { read: [], write: [], flush: false, monitor: false, admin: false };

  it('leaves the grants alone if the majority has at least as much', () => {
    const own = rightsOf({ read: ['a:'], admin: 'monitor' });
    for (const agreed of [own, ALL_RIGHTS, UNRESTRICTED, rightsOf({ write: [''], admin: 'full' })])
      expect(describeGrants('ada', own, agreed)).toBeNull();
  });

  it.each<[string, Partial<UserPermissions>, Partial<UserPermissions>, object]>([
    ['the longer prefix', { write: ['a:'] }, { write: ['a:1', 'b:'] }, { read: ['a:1'], write: ['a:1'] }],
    ['reading instead of writing', { write: ['é:'] }, { read: [''] }, { read: ['é:1'] }],
    ['monitoring instead of full access', { admin: 'full', flush: true }, { admin: 'monitor' }, { monitor: true }],
    ['nothing that only the majority has', { read: ['a:'] }, { write: ['b:'], flush: true, admin: 'full' }, {}],
  ])('keeps %s', (_, own, agreed, left) => {
    expect(describeGrants('ada', rightsOf(own), rightsOf(agreed))).toEqual({ ...NOTHING, ...left });
  });

  it("applies the majority's grants on a node without a permissions file", () => {
    const agreed = rightsOf({ read: ['b:'], flush: true });
    expect(describeGrants('ada', UNRESTRICTED, agreed)).toEqual({ ...NOTHING, read: ['b:1'], flush: true });
  });
});
