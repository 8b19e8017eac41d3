import type { ClientSide } from './socket.ts';

/** The users of a cluster that has logins. One name is a prefix of another, and one is not ASCII. */
const USERS = ['ann', 'anne', 'zoë'] as const;
const PASSWORD = 'secret';
export const LOGINS = USERS.map((user) => ({ user: Buffer.from(user).toString('latin1'), password: PASSWORD }));

export function userOf(clientId: number): string {
  return USERS[clientId % USERS.length] ?? USERS[0];
}

export function loginOf(user: string): Buffer {
  const token = `${user} ${PASSWORD}`;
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
