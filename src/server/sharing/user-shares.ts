import { RaftkvError } from '../../base/errors.ts';
import type { RateLimitedLog } from '../../base/logger.ts';
import { printable } from '../../base/printable.ts';
import type { Credentials, User } from '../access/credentials.ts';
import type { ClientLimits } from './limits.ts';

/**
 * Divides a node's connections and subscriptions among its users. A node cannot know who is connecting, so it accepts
 * `reservedConnections` more sockets than its limit, and decides at the login or the first request.
 */

export type ConnectionRejection = 'tooManyConnections' | { readonly kind: 'userAtLimit'; readonly message: string };

/** What one user has on this node, with any of their passwords. */
export interface UserShare {
  /** Empty on a node without `authFile`. */
  readonly name: string;
  connections: number;
  /** Only those that share a connection. Each of the others is limited as a connection. */
  subscriptions: number;
  /** The connections that exceeded the user's `connectionsMax`, whether or not it was enforced. */
  excessConnections: number;
}

export interface LimitedConnection {
  readonly user: User | null;
  readonly remoteAddress: string;
  /** Whether it has introduced itself as a `raftkv` command. Anyone can claim that. */
  readonly claimsOperator: boolean;
  /** When it was last served. */
  readonly nowMs: number;
  /** The share that it counts toward; null until it is admitted. Only `UserShares` assigns it. */
  share: UserShare | null;
  evict(): void;
}

const CONNECTIONS_REMEDY = "Have the application close or reuse its connections, or raise the user's connectionsMax.";
const SUBSCRIPTIONS_REMEDY = 'Have the application end the subscriptions that it no longer needs.';

export class UserShares {
  readonly #limits: ClientLimits;
  readonly #credentials: Credentials | null;
  readonly #log: RateLimitedLog;
  readonly #sharesByName = new Map<string, UserShare>();
  #connections = 0;
  #subscriptions = 0;
  #waiters = 0;
  readonly #waitersByUser = new Map<string, number>();

  constructor(limits: ClientLimits, credentials: Credentials | null, log: RateLimitedLog) {
    this.#limits = limits;
    this.#credentials = credentials;
    this.#log = log;
  }

  /** Whether only operators can connect. */
  get isFull(): boolean {
    return this.#connections >= this.#limits.connectionsMax;
  }

  /** Returns the users who have connected or have a limit. `connectionsMax` is Infinity for those without one. */
  summary(): (UserShare & { readonly connectionsMax: number })[] {
    for (const [name, { connectionsMax }] of this.#credentials?.permissions?.users ?? [])
      if (connectionsMax !== undefined) this.#shareOf(name);
    return [...this.#sharesByName.values()]
      .filter(({ name }) => name !== '')
      .map((share) => ({ ...share, connectionsMax: this.#connectionsMaxOf(share) }));
  }

  /** Counts a connection toward its current user instead of its previous one, or returns why it must be closed. */
  admit(connection: LimitedConnection): ConnectionRejection | null {
    const { connectionsMax, reservedConnections } = this.#limits;
    const share = this.#shareOf(connection.user?.name);
    if (share === connection.share) return null;
    const userReserve = isOperatorCommand(connection) ? reservedConnections : 0;
    if (share.connections >= this.#connectionsMaxOf(share) + userReserve) {
      const message = this.#recordExcess(share, connection);
      if (connection.user?.grants?.isEnforced) return { kind: 'userAtLimit', message };
    }
    // An application that runs as an administrator may leak too, so half of the reserve is only for `raftkv` commands.
    const isAdmin = connection.user?.grants?.admin && connection.user !== this.#credentials?.anonymous;
    const nodeReserve = Math.max(userReserve, isAdmin ? reservedConnections / 2 : 0);
    if (connection.share === null && this.#connections >= connectionsMax + nodeReserve) return 'tooManyConnections';
    this.release(connection);
    connection.share = share;
    share.connections++;
    this.#connections++;
    return null;
  }

  release(connection: LimitedConnection): void {
    if (connection.share === null) return;
    connection.share.connections--;
    connection.share = null;
    this.#connections--;
  }

  /**
   * Counts a connection that waits for a lock, and returns the function that ends this. Returns null if half of the
   * node's or the user's connections are waiting, because holders need the others to renew and release their locks.
   */
  admitWaiter(user: User | null): (() => void) | null {
    const share = this.#shareOf(user?.name);
    const userMax = user?.grants?.isEnforced ? this.#connectionsMaxOf(share) : Number.POSITIVE_INFINITY;
    const userCount = () => this.#waitersByUser.get(share.name) ?? 0;
    if (this.#waiters >= this.#limits.connectionsMax / 2 || userCount() >= userMax / 2) return null;
    const count = (change: number) => {
      this.#waiters += change;
      this.#waitersByUser.set(share.name, userCount() + change);
    };
    count(1);
    return () => count(-1);
  }

  /** Applies lowered limits. The longest-idle connections go first, because leaked ones are usually idle. */
  closeExcess(connections: Iterable<LimitedConnection>): void {
    if (!this.#credentials?.permissions?.enforce) return;
    const keptCounts = new Map<UserShare, number>();
    for (const connection of [...connections].sort((a, b) => b.nowMs - a.nowMs)) {
      const { share } = connection;
      if (share === null || isOperatorCommand(connection)) continue;
      const kept = keptCounts.get(share) ?? 0;
      if (kept < this.#connectionsMaxOf(share)) keptCounts.set(share, kept + 1);
      else {
        this.#recordExcess(share, connection);
        connection.evict();
      }
    }
  }

  /**
   * With permissions, a user may hold no more subscriptions than remain free. One who leaks them therefore gets half of
   * the capacity, and the next one a quarter, without any setting.
   * @param onConnection how many the connection already has
   */
  addSubscription(user: User | null, onConnection: number): 'ok' | 'tooManySubscriptions' | 'tooManyUserSubscriptions' {
    const share = this.#shareOf(user?.name);
    const free = this.#limits.subscriptionsMax - this.#subscriptions;
    const isConnectionFull = onConnection >= this.#limits.connectionSubscriptionsMax;
    if (user?.grants && (isConnectionFull || share.subscriptions >= free)) {
      const message = `too many subscriptions: user ${printable(user.name)} has ${share.subscriptions}`;
      this.#warn('subscriptions', message, SUBSCRIPTIONS_REMEDY, { user: user.name });
      if (user.grants.isEnforced) return 'tooManyUserSubscriptions';
    }
    if (isConnectionFull || free <= 0) return 'tooManySubscriptions';
    share.subscriptions++;
    this.#subscriptions++;
    return 'ok';
  }

  removeSubscription(user: User | null): void {
    this.#shareOf(user?.name).subscriptions--;
    this.#subscriptions--;
  }

  #shareOf(name = ''): UserShare {
    const share = this.#sharesByName.get(name) ?? { name, connections: 0, subscriptions: 0, excessConnections: 0 };
    this.#sharesByName.set(name, share);
    return share;
  }

  #connectionsMaxOf({ name }: UserShare): number {
    return this.#credentials?.permissions?.users.get(name)?.connectionsMax ?? Number.POSITIVE_INFINITY;
  }

  /** Returns the message for the client. The client library recognizes it by its first three words. */
  #recordExcess(share: UserShare, { remoteAddress }: LimitedConnection): string {
    share.excessConnections++;
    const limit = `user ${printable(share.name)} may have ${this.#connectionsMaxOf(share)} per node (connectionsMax)`;
    const message = `too many connections: ${limit}`;
    this.#warn('connections', message, CONNECTIONS_REMEDY, { user: share.name, client: remoteAddress });
    return message;
  }

  #warn(kind: string, message: string, remedy: string, fields: { user: string; client?: string }): void {
    const text = this.#credentials?.permissions?.enforce ? message : `limit not enforced: ${message}`;
    this.#log.warn(`${kind} ${fields.user}`, new RaftkvError('REQUEST_REFUSED', text, remedy), fields);
  }
}

/** Where the admin port checks certificates, operators need no `admin` grant, so write access to all keys counts too. */
function isOperatorCommand({ claimsOperator, user }: LimitedConnection): boolean {
  const grants = user?.grants;
  return claimsOperator && (!grants || grants.admin || grants.write.prefixes[0]?.length === 0);
}
