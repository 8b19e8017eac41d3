import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';

/** A user name and password, as latin1 strings. */
export interface Credential {
  readonly user: string;
  readonly password: string;
}

export type Credentials = ReturnType<typeof createCredentials>;

/** The users of the client port. Only digests of their passwords are kept. */
export function createCredentials(entries: readonly Credential[]) {
  // A random key per process, so that digests cannot be compared across runs or with precomputed ones.
  const key = randomBytes(32);
  // No entry contains a NUL, so each digest stands for one user and one password.
  const digestOf = ({ user, password }: Credential) =>
    createHmac('sha256', key).update(`${user}\0${password}`, 'latin1').digest();
  let digests = entries.map(digestOf);
  return {
    accept(user: string, password: string): boolean {
      const digest = digestOf({ user, password });
      // Compares all entries in constant time, so timing reveals neither valid users nor near misses.
      let accepted = false;
      for (const known of digests) if (timingSafeEqual(known, digest)) accepted = true;
      return accepted;
    },
    /** Replaces the users. Connections that are logged in stay logged in. */
    replace(others: readonly Credential[]): void {
      digests = others.map(digestOf);
    },
  };
}

/** Checks an HTTP `Authorization` header. */
export function hasPassword(header: string | undefined, credentials: Pick<Credentials, 'accept'>): boolean {
  const [, encoded] = /^Basic +([A-Za-z0-9+/=]+)$/i.exec(header ?? '') ?? [];
  if (encoded === undefined) return false;
  const text = Buffer.from(encoded, 'base64').toString('latin1');
  const colon = text.indexOf(':');
  return colon > 0 && credentials.accept(text.slice(0, colon), text.slice(colon + 1));
}
