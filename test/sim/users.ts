import { hash } from 'node:crypto';
import type { AccessFiles } from '../../src/server/access/cluster-access.ts';
import type { Credential } from '../../src/server/access/credentials.ts';
import type { Permissions } from '../../src/server/access/grants.ts';
import type { AdvertisedMembers } from '../../src/server/protocols/protocols.ts';
import type { ClientSide } from './socket.ts';

/** The content of `authFile`, with one character per byte, and of `permissionsFile`. */
export interface Access {
  readonly logins: readonly Credential[];
  readonly permissions: Permissions | null;
  /** What the node tells the clients about its cluster. */
  readonly notice?: { readonly cluster: string; members(): AdvertisedMembers };
}

/** Identifies the logins without scrypt, whose thread pool is outside the simulation. */
export function toAccessFiles({ logins, permissions }: Access): AccessFiles {
  const rightOf = ({ user, password }: Credential) => `login ${hash('sha256', `${user}\0${password}`).slice(0, 32)}`;
  return { logins: logins.map((login) => ({ ...login, right: rightOf(login) })), permissions };
}

/** The users of a cluster that has logins. One name is a prefix of another, and one is not ASCII. */
export const USERS = ['ann', 'anne', 'zoë'] as const;
export const PASSWORD = 'secret';
export const LOGINS = USERS.map((user) => ({ user: Buffer.from(user).toString('latin1'), password: PASSWORD }));

export function userOf(clientId: number): string {
  return USERS[clientId % USERS.length] ?? USERS[0];
}

export function loginOf(user: string, password = PASSWORD): Buffer {
  const token = `${user} ${password}`;
  return Buffer.from(`set login 0 0 ${Buffer.byteLength(token)}\r\n${token}\r\n`);
}

/** Hides the reply to the login from a client, so that clients work the same with and without logins. */
export function skippingLoginReply(client: ClientSide): ClientSide {
  let bytesLeft = 'STORED\r\n'.length;
  return {
    onBytes(bytes) {
      const rest = bytes.subarray(bytesLeft);
      bytesLeft -= bytes.length - rest.length;
      if (rest.length > 0) client.onBytes(rest);
    },
    onClosed: () => client.onClosed(),
  };
}
