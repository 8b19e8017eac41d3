import { randomBytes } from 'node:crypto';
import type { Login } from '../admin/admin-client.ts';

/** 192 bits cannot be guessed. They are written in hex, which needs no escaping in URLs or shells. */
const PASSWORD_BYTES = 24;

export function generateLogin(user: string): Login {
  return { user, password: randomBytes(PASSWORD_BYTES).toString('hex') };
}

/** Keeps each user's last password. The order of the users stays the same, because commands log in as the first. */
export function newestLogins(logins: readonly Login[]): Login[] {
  return [...new Map(logins.map((login) => [login.user, login])).values()];
}

export function formatLogin({ user, password }: Login): string {
  return `${user}:${password}`;
}

export function formatLogins(logins: readonly Login[]): string {
  return logins.map((login) => `${formatLogin(login)}\n`).join('');
}
