/**
 * When faults were in effect. The checks of progress excuse a failure or a delay only if a fault can explain it, and
 * this is their only knowledge of the faults.
 */

export type DisturbanceKind =
  /** Requests may have to wait: for an election, a failover or a majority. */
  | 'outage'
  /** A minority of the nodes is unusable. Calls must succeed, but a new connection can cost a failover. */
  | 'degraded'
  | 'frozen'
  /** The application's login or some of its grants are refused. */
  | 'denied'
  /** The disks are full, so writes are rejected. */
  | 'full';

interface Disturbance {
  readonly kind: DisturbanceKind;
  /** The application's user; null for all. */
  readonly user: string | null;
  /** For `denied`: whether a key is affected. */
  readonly affects?: ((key: string) => boolean) | undefined;
  readonly fromMs: number;
  readonly untilMs: number;
}

export const ALL_KINDS: readonly DisturbanceKind[] = ['outage', 'degraded', 'frozen', 'denied', 'full'];

export class Disturbances {
  readonly #all: Disturbance[] = [];

  add(disturbance: Disturbance): void {
    this.#all.push(disturbance);
  }

  /** When the last outage of the whole cluster is over. */
  get outageUntilMs(): number {
    return Math.max(0, ...this.#all.map(({ kind, user, untilMs }) => (kind === 'outage' && !user ? untilMs : 0)));
  }

  /** When the outage of the whole cluster that was in effect at `atMs` began. Without one, `atMs`. */
  outageStartMs(atMs: number): number {
    const outages = this.#all.filter(({ kind, user, untilMs }) => kind === 'outage' && !user && untilMs > atMs);
    return Math.min(atMs, ...outages.map(({ fromMs }) => fromMs));
  }

  /** For how much of the period a disturbance of these kinds affected the user. Null stands for any user. */
  totalMs(
    kinds: readonly DisturbanceKind[],
    user: string | null,
    fromMs: number,
    untilMs: number,
    key?: string,
  ): number {
    const relevant = this.#all.filter((each) => {
      const isForUser = user === null || each.user === null || each.user === user;
      return kinds.includes(each.kind) && isForUser && (key === undefined || (each.affects?.(key) ?? true));
    });
    let totalMs = 0;
    let countedUntilMs = fromMs;
    for (const each of relevant) {
      const endMs = Math.min(each.untilMs, untilMs);
      totalMs += Math.max(0, endMs - Math.max(each.fromMs, countedUntilMs));
      countedUntilMs = Math.max(countedUntilMs, endMs);
    }
    return totalMs;
  }
}
