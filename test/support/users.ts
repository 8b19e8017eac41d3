import { createCredentials } from '../../src/server/access/credentials.ts';
import { NO_PERMISSIONS, type Permissions, type UserPermissions } from '../../src/server/access/grants.ts';

/** Users for tests. Each user's password is the name followed by `-password`. */

export type UserTable = Readonly<Record<string, Partial<UserPermissions>>>;

export const passwordOf = (user: string) => `${user}-password`;

export function loginsOf(users: UserTable) {
  const names = Object.keys(users).filter((name) => name !== 'anonymous');
  return names.map((user) => ({ user, password: passwordOf(user) }));
}

/** @param quotas the `bytesMax` of each prefix */
export function permissionsOf(users: UserTable, enforce = true, quotas: Record<string, number> = {}): Permissions {
  const entries = Object.entries(users).map(([name, grants]) => [name, { ...NO_PERMISSIONS, ...grants }] as const);
  const limits = Object.entries(quotas).map(([prefix, bytesMax]) => [prefix, { bytesMax, enforce: true }] as const);
  return { enforce, users: new Map(entries), quotas: new Map(limits) };
}

export function credentialsOf(users: UserTable, enforce = true, quotas: Record<string, number> = {}) {
  return createCredentials(loginsOf(users), permissionsOf(users, enforce, quotas));
}

export function textLogin(user: string, password = passwordOf(user)): string {
  return `set login 0 0 ${user.length + 1 + password.length}\r\n${user} ${password}\r\n`;
}

export function basicAuth(user: string, password = passwordOf(user)) {
  return { authorization: `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}` };
}
