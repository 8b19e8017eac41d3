import type { NodeId } from '../raft/state/types.ts';

/** What a voter reports about itself to the other voters. */
export interface LatencyReport {
  /** The median round-trip time to each voter that responds. */
  readonly roundTripsMs: ReadonlyMap<NodeId, number>;
  /** The node's own workload may explain its delays, which would then follow the leadership to any other node. */
  readonly isBusy: boolean;
  /** The node recently gave up leadership for a reason that round trips do not show. */
  readonly declinesLeadership: boolean;
}

/** Smaller differences are routine between zones and on shared machines, and are not worth an election. */
export const SLOWDOWN_MS_MIN = 10;
/** How many more updates must find a node slow than not. They take two to three seconds, which rides out a pause. */
const SLOW_UPDATES_MIN = 12;
/** How long a node that was slow remains suspect, in case its fault comes and goes. */
const SUSPECT_MS = 60_000;

/** Finds the voters that persistently take over twice as long as another voter to reach a majority. */
export class SlowNodes {
  #voters: readonly NodeId[] = [];
  #reports: ReadonlyMap<NodeId, LatencyReport> = new Map();
  readonly #suspects = new Map<NodeId, { score: number; isSlow: boolean; untilMs: number }>();

  update(voters: readonly NodeId[], reports: ReadonlyMap<NodeId, LatencyReport>, nowMs: number): void {
    this.#voters = voters;
    this.#reports = reports;
    for (const id of new Set([...voters, ...this.#suspects.keys()])) {
      const suspect = this.#suspects.get(id) ?? { score: 0, isSlow: false, untilMs: 0 };
      suspect.score = Math.min(SLOW_UPDATES_MIN, Math.max(0, suspect.score + (this.#fasterThan(id).length ? 1 : -1)));
      suspect.isSlow = suspect.isSlow ? suspect.score > 0 : suspect.score === SLOW_UPDATES_MIN;
      if (suspect.isSlow) suspect.untilMs = nowMs + SUSPECT_MS;
      if (suspect.score > 0 || nowMs < suspect.untilMs) this.#suspects.set(id, suspect);
      else this.#suspects.delete(id);
    }
  }

  /** Whether the node is slow, recently was, or is about to be found so. */
  isSuspect(id: NodeId): boolean {
    return this.#suspects.has(id);
  }

  /** The voters that should lead instead of `id`, fastest first. Empty unless `id` is slow. */
  successorsOf(id: NodeId): NodeId[] {
    if (!this.#suspects.get(id)?.isSlow) return [];
    return this.#fasterThan(id).filter((other) => !this.#reports.get(other)?.declinesLeadership);
  }

  /** Describes how slow the node is, or returns an empty string if it is not. */
  describe(id: NodeId): string {
    const [fastest] = this.#suspects.get(id)?.isSlow ? this.#fasterThan(id) : [];
    if (fastest === undefined) return '';
    const [ownMs, bestMs] = [this.#majorityMs(id, 0), this.#majorityMs(fastest, Infinity)];
    return `node ${id} is slow: it reaches a majority in ${ownMs} ms, and node ${fastest} in ${bestMs} ms`;
  }

  /** Unmeasured connections count in favor of `id` and against the others. */
  #fasterThan(id: NodeId): NodeId[] {
    if (this.#reports.get(id)?.isBusy) return [];
    const ownMs = this.#majorityMs(id, 0);
    if (ownMs < SLOWDOWN_MS_MIN) return [];
    return this.#voters
      .map((other) => ({ other, ms: this.#majorityMs(other, Infinity) }))
      .filter(({ ms }) => ownMs > 2 * ms && ownMs - ms >= SLOWDOWN_MS_MIN)
      .sort((a, b) => a.ms - b.ms)
      .map(({ other }) => other);
  }

  /** The slower end's figure counts: a throttled process probes only while it runs, so it sees short round trips. */
  #majorityMs(id: NodeId, unmeasuredMs: number): number {
    const measured = (from: NodeId, to: NodeId) => this.#reports.get(from)?.roundTripsMs.get(to) ?? unmeasuredMs;
    const times = this.#voters.map((other) => (other === id ? 0 : Math.max(measured(id, other), measured(other, id))));
    return median(times);
  }
}

/** The smallest value that more than half of the values do not exceed. */
export function median(values: readonly number[]): number {
  return values.toSorted((a, b) => a - b)[values.length >> 1] ?? 0;
}
