import { silentLogger } from '../../../src/base/logger.ts';
import type { Rights } from '../../../src/replica/rights.ts';
import { type AccessFiles, ClusterAccess } from '../../../src/server/access/cluster-access.ts';
import { loginsOf, permissionsOf, type UserTable } from '../../support/users.ts';

export function filesOf(users: UserTable, enforce = true): AccessFiles {
  const logins = loginsOf(users).map((login) => ({ ...login, right: `login of ${login.user}.` }));
  return { logins, permissions: permissionsOf(users, enforce) };
}

/** Returns the agreement of a majority with these users. */
export function majorityWith(users: UserTable, enforce = true): Rights {
  return new ClusterAccess(2, filesOf(users, enforce), silentLogger).rights;
}
