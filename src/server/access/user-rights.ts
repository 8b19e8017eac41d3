/**
 * Expresses logins and grants as the rights on which the nodes vote. Peers compare these strings, so they are part of
 * the peer protocol:
 *
 *   login DIGEST, login anonymous
 *   user "NAME" read PREFIX, user "NAME" write PREFIX, user "NAME" flush, user "NAME" monitor, user "NAME" admin
 */
import { scrypt } from 'node:crypto';
import { commonRights, includesRight, type Rights, rightsWithin } from '../../replica/rights.ts';
import { ANONYMOUS, type Credential } from './credentials.ts';
import { Grants, NO_PERMISSIONS, type Permissions } from './grants.ts';

export const ANONYMOUS_LOGIN = `login ${ANONYMOUS}`;

const DIGEST_BYTES = 16;
/** Takes about 10 ms. That makes guessing expensive, but lets a node with the most logins start within seconds. */
const SCRYPT_COST = 2 ** 12;

export function loginRightOf({ user, password }: Credential, cluster: string): Promise<string> {
  return new Promise((resolve, reject) => {
    scrypt(password, `raftkv ${cluster}\0${user}`, DIGEST_BYTES, { cost: SCRYPT_COST }, (error, digest) =>
      error === null ? resolve(`login ${digest.toString('hex')}`) : reject(error),
    );
  });
}

/** The right that includes all others of this user. */
function scopeOf(name: string): string {
  return `user ${JSON.stringify(name)} `;
}

export function grantedRightsOf(name: string, permissions: Permissions | null): string[] {
  if (!permissions?.enforce) return [scopeOf(name)];
  const { read, write, flush, admin } = permissions.users.get(name) ?? NO_PERMISSIONS;
  const granted = [
    ...[...read, ...write].map((prefix) => `read ${prefix}`),
    ...write.map((prefix) => `write ${prefix}`),
    ...(flush ? ['flush'] : []),
    ...(admin === 'none' ? [] : ['monitor']),
    ...(admin === 'full' ? ['admin'] : []),
  ];
  return granted.map((right) => scopeOf(name) + right);
}

/** Returns the user's grants that are in both lists, or null if `agreed` takes none away. */
export function narrowGrants(name: string, own: Rights, agreed: Rights): Grants | null {
  const scope = scopeOf(name);
  const [ownOfUser, agreedOfUser] = [rightsWithin(own, scope), rightsWithin(agreed, scope)];
  if (ownOfUser.every((right) => includesRight(agreedOfUser, right))) return null;
  const left = commonRights(ownOfUser, agreedOfUser).map((right) => right.slice(scope.length));
  const prefixesOf = (kind: string) =>
    left.filter((right) => right.startsWith(kind)).map((right) => right.slice(kind.length));
  const admin = left.includes('admin') ? 'full' : left.includes('monitor') ? 'monitor' : 'none';
  return new Grants(
    { read: prefixesOf('read '), write: prefixesOf('write '), flush: left.includes('flush'), admin },
    true,
  );
}
