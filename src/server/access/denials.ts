import { RaftkvError } from '../../base/errors.ts';
import type { RateLimitedLog } from '../../base/logger.ts';
import { printable } from '../../base/printable.ts';
import type { Credentials, User } from './credentials.ts';

/** Describes, counts and logs the requests that exceed their user's grants, for all ports of a node. */

/** What a request needs and its user lacks. */
export interface MissingPermission {
  readonly permission: 'read' | 'write' | 'flush' | 'monitor' | 'admin';
  /** What the permission was needed for, such as `key "cart:1"`. */
  readonly target: string;
  /** The position of the command in its transaction, counted from 1. */
  readonly position?: number;
}

export interface Denial extends MissingPermission {
  readonly kind: 'denied';
  /** One printable line. The client library recognizes a denial by its first two words. */
  readonly message: string;
}

export const DENIAL_REMEDY = 'Log in as another user, or grant the permission in the permissionsFile.';

export class Denials {
  /** `unenforced` counts the requests that ran only because the permissions file has `"enforce": false`. */
  readonly counts = { enforced: zeroCounts(), unenforced: zeroCounts() };
  readonly #log: RateLimitedLog;

  constructor(log: RateLimitedLog) {
    this.#log = log;
  }

  /**
   * Logs a wrong user name or password. An unknown name is left out: it may be a password in the wrong field, or the
   * start of a value from a text client that has not logged in.
   * @param name a latin1 string
   */
  logFailedLogin(name: string, client: string, credentials: Pick<Credentials, 'hasUser'>): void {
    const escaped = printable(Buffer.from(name, 'latin1').toString());
    const user = credentials.hasUser(name) ? escaped : undefined;
    const message = `login failed: ${user === undefined ? 'unknown user' : `wrong password for user ${user}`}`;
    const remedy = 'If the client is legitimate, give it a user and a password from the authFile.';
    // With one kind per user, the time that a line takes to write would reveal which users exist.
    this.#log.warn('login', new RaftkvError('ACCESS_REFUSED', message, remedy), { user, client });
  }

  /** Counts and logs a request that lacks a permission. Returns null if the request may run anyway. */
  record(user: User, client: string, missing: MissingPermission): Denial | null {
    const { permission, target } = missing;
    const isEnforced = user.grants?.isEnforced !== false;
    this.counts[isEnforced ? 'enforced' : 'unenforced'][permission]++;
    const problem = `user ${printable(user.name)} lacks ${permission} permission for ${target}`;
    const message = isEnforced ? `permission denied: ${problem}` : `permission not enforced: ${problem}`;
    // One kind per user and permission, so that a noisy application does not hide the denials of the others.
    this.#log.warn(`denied ${permission} ${user.name}`, new RaftkvError('ACCESS_REFUSED', message, DENIAL_REMEDY), {
      user: user.name,
      client,
      permission,
    });
    return isEnforced ? { ...missing, kind: 'denied', message } : null;
  }
}

function zeroCounts(): Record<MissingPermission['permission'], number> {
  return { read: 0, write: 0, flush: 0, monitor: 0, admin: 0 };
}
