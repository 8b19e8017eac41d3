import { permissionsOf } from '../../support/users.ts';
import { type Access, LOGINS, loginOf, PASSWORD, USERS } from '../users.ts';

/**
 * The files of a run whose operator changes them. Each *edition* withdraws the login and the grant of the one before
 * it: the guest gets another password, and the tenant another prefix.
 */
export const ROLES = ['guest', 'tenant'] as const;
export type Role = (typeof ROLES)[number];

/** The tenant may use this key in every edition. */
export const KEPT_KEY = 'kept-key';

/** The prefix that the clients of an edition use. */
export function prefixOf(edition: number): string {
  return `edition-${edition}-`;
}

function passwordOf(role: Role, edition: number): string {
  return role === 'guest' ? `${PASSWORD}-${edition}` : PASSWORD;
}

export function loginAs(role: Role, edition: number): Buffer {
  return loginOf(role, passwordOf(role, edition));
}

export function filesOf(edition: number): Access {
  const unconfined = [...USERS, 'guest'].map((user) => [user, { write: [''], flush: true }]);
  return {
    logins: [...LOGINS, ...ROLES.map((role) => ({ user: role, password: passwordOf(role, edition) }))],
    permissions: permissionsOf({ ...Object.fromEntries(unconfined), tenant: { write: [KEPT_KEY, prefixOf(edition)] } }),
  };
}
