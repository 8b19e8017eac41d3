import { createHmac, randomBytes } from 'node:crypto';
import { createFingerprints } from './fingerprints.ts';
import { Grants, NO_PERMISSIONS, type Permissions } from './grants.ts';

/** The users of a node: who may log in, from `authFile`, and what each may do, from `permissionsFile`. */

/** A user name and password, as latin1 strings. */
export interface Credential {
  readonly user: string;
  readonly password: string;
}

/** The user whose grants apply to clients that have not logged in. */
export const ANONYMOUS = 'anonymous';

/** An authenticated user. There is one object per user and password, and a reload updates it in place. */
export interface User {
  readonly name: string;
  /** Null if the user may do everything, as without a permissions file. */
  grants: Grants | null;
  /** Whether the user or the password has been removed. */
  isRevoked: boolean;
}

/** What the majority of the nodes leaves of this node's files. */
interface AccessLimit {
  allowsLogin(login: Credential): boolean;
  readonly allowsAnonymous: boolean;
  /** Returns null if the user keeps all grants. */
  narrowGrants(name: string): Grants | null;
}

const NO_LIMIT: AccessLimit = { allowsLogin: () => true, allowsAnonymous: true, narrowGrants: () => null };

export type Credentials = ReturnType<typeof createCredentials>;

/** Only digests of the passwords are kept. */
export function createCredentials(
  initialEntries: readonly Credential[],
  initialPermissions: Permissions | null = null,
) {
  // With a random key per process, the time that a lookup takes reveals neither valid users nor near misses.
  const key = randomBytes(32);
  // No entry contains a NUL, so each digest stands for one user and one password.
  const digestOf = (user: string, password: string) =>
    createHmac('sha256', key).update(`${user}\0${password}`, 'latin1').digest('base64');
  const listeners = new Set<() => void>();
  let byDigest = new Map<string, User>();
  let names = new Set<string>();

  const credentials = {
    /** Null if clients must log in. */
    anonymous: null as User | null,
    /** Null without a permissions file. */
    permissions: null as Permissions | null,
    fingerprints: createFingerprints([], null),
    /** Returns null if the user is unknown or the password is wrong. */
    authenticate: (user: string, password: string): User | null => byDigest.get(digestOf(user, password)) ?? null,
    /** @param user a latin1 string */
    hasUser: (user: string): boolean => names.has(user),
    /** Replaces all users and grants. A login that is no longer listed or allowed is revoked. */
    replace(entries: readonly Credential[], permissions: Permissions | null = null, limit = NO_LIMIT): void {
      const previous = [...byDigest.values(), credentials.anonymous];
      const update = (known: User | null | undefined, name: string): User => {
        const listed = permissions && new Grants(permissions.users.get(name) ?? NO_PERMISSIONS, permissions.enforce);
        const grants = limit.narrowGrants(name) ?? listed;
        return Object.assign(known ?? { name, isRevoked: false }, { grants });
      };
      byDigest = new Map(
        entries.filter(limit.allowsLogin).map(({ user, password }) => {
          const digest = digestOf(user, password);
          return [digest, update(byDigest.get(digest), Buffer.from(user, 'latin1').toString())];
        }),
      );
      names = new Set(entries.map(({ user }) => user));
      const hasAnonymous = permissions?.users.has(ANONYMOUS) && limit.allowsAnonymous;
      credentials.anonymous = hasAnonymous ? update(credentials.anonymous, ANONYMOUS) : null;
      credentials.permissions = permissions;
      credentials.fingerprints = createFingerprints(entries, permissions);
      const current = new Set([...byDigest.values(), credentials.anonymous]);
      for (const user of previous) if (user !== null && !current.has(user)) user.isRevoked = true;
      for (const listener of listeners) listener();
    },
    /** Calls `listener` whenever users may have lost access. Returns a function that stops doing so. */
    onGrantsChanged(listener: () => void): () => void {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
  credentials.replace(initialEntries, initialPermissions);
  return credentials;
}

/** Returns the user of an HTTP `Authorization` header, or null. Wrong credentials never fall back to `anonymous`. */
export function authenticateHeader(header: string | undefined, credentials: Credentials): User | null {
  if (header === undefined) return credentials.anonymous;
  const login = parseBasicAuth(header);
  return login && credentials.authenticate(login.user, login.password);
}

export function parseBasicAuth(header: string): Credential | null {
  const [, encoded] = /^Basic +([A-Za-z0-9+/=]+)$/i.exec(header) ?? [];
  if (encoded === undefined) return null;
  const text = Buffer.from(encoded, 'base64').toString('latin1');
  const colon = text.indexOf(':');
  return colon > 0 ? { user: text.slice(0, colon), password: text.slice(colon + 1) } : null;
}

/** The same for an unknown user and a wrong password, so that it reveals no usernames. */
export const WRONG_LOGIN = {
  error: 'the username or password is wrong',
  remedy:
    'Compare them with the authFile, on this node and on the majority. If the password comes from a file, remove its trailing newline.',
} as const;
