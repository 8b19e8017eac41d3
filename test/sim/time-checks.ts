import { readBatchHeader } from '../../src/kv/operations/batch.ts';
import type { Core } from '../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/state/entry.ts';
import type { Entry, NodeId } from '../../src/raft/state/types.ts';
import type { Incarnation } from './incarnation.ts';
import type { Plan } from './plan.ts';
import type { World } from './world.ts';

/**
 * Checks that cluster time follows the majority of clocks (docs/internals/design/time.md, "Cluster time follows the
 * majority of clocks"), so that no single clock jump can advance it. It also never stalls: items expire after at most
 * twice their TTL.
 */

/**
 * The skew allowed before the leader follows the other clocks (`SKEW_MS_MAX`), plus the interval at which it compares
 * them (`SKEW_CHECK_INTERVAL_MS`).
 */
const TOLERANCE_MS = 1_000 + 1_000;
/** The largest drift of a simulated clock; see `drifts` in plan.ts. */
const DRIFT_MAX = 0.1;
/** How long a leader relies on a sample of another node's clock (`SAMPLE_AGE_MS_MAX` in cluster-clock.ts). */
const SAMPLE_AGE_MS_MAX = 10_000;

interface Stamp {
  readonly term: number;
  readonly timeMs: number;
  /** On the leader's monotonic clock. */
  readonly atMs: number;
}

export class TimeChecks {
  readonly #world: World;
  readonly #sampleAgeMsMax: number;
  /** The furthest that the clock of each node has been ahead of true time. */
  readonly #aheadMs = new Map<NodeId, number>();
  readonly #incarnations = new Map<NodeId, Incarnation>();
  /** The furthest that the time in the log may be ahead. */
  #limitMs = -Infinity;
  /** The voters of the configuration in which the last entry was created. */
  #voters: readonly NodeId[] = [];
  readonly #last = new WeakMap<Incarnation, Stamp>();

  constructor(world: World, { timing }: Plan) {
    this.#world = world;
    this.#sampleAgeMsMax = Math.max(SAMPLE_AGE_MS_MAX, 2 * timing.electionTimeoutMs);
  }

  opened(incarnation: Incarnation): void {
    this.#incarnations.set(incarnation.nodeId, incarnation);
    this.observe(incarnation);
  }

  /** To be called before and after a clock jumps. */
  observe({ nodeId, clock }: Incarnation): void {
    const aheadMs = clock.wallMs() - this.#world.nowMs;
    this.#aheadMs.set(nodeId, Math.max(aheadMs, this.#aheadMs.get(nodeId) ?? -Infinity));
  }

  /** Checks the timestamps of entries that a leader has created. */
  appended(incarnation: Incarnation, core: Core, entries: readonly Entry[]): void {
    const { voters } = core.configurations.current;
    if (entries.length > 0 || voters !== this.#voters) this.#raiseLimit(voters);
    for (const { kind, term, bytes } of entries) {
      if (kind !== 'data') continue;
      const { timeMs } = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
      // A checkpoint has no time.
      if (timeMs === 0) continue;
      this.#checkAhead(core, timeMs);
      this.#checkProgress(incarnation, { term, timeMs, atMs: incarnation.clock.monotonicMs() });
    }
  }

  /**
   * The previous voters' clocks count too: a leader may have followed them until now without writing an entry that
   * shows it.
   */
  #raiseLimit(voters: readonly NodeId[]): void {
    for (const incarnation of this.#incarnations.values()) this.observe(incarnation);
    for (const electorate of [this.#voters, voters]) {
      const latestFirst = electorate.map((voter) => this.#aheadMs.get(voter) ?? -Infinity).sort((a, b) => b - a);
      const majorityMs = latestFirst[Math.floor(electorate.length / 2)] ?? -Infinity;
      const toleranceMs = TOLERANCE_MS + DRIFT_MAX * (this.#sampleAgeMsMax + TOLERANCE_MS);
      this.#limitMs = Math.max(this.#limitMs, majorityMs + toleranceMs);
    }
    this.#voters = voters;
  }

  #checkAhead({ id }: Core, timeMs: number): void {
    const aheadMs = timeMs - this.#world.nowMs;
    if (aheadMs <= this.#limitMs) return;
    const most = `${Math.round(aheadMs - this.#limitMs)} ms later than a majority of the clocks ever was`;
    this.#world.fail('cluster time follows the majority', `leader ${id} writes a time that is ${most}`);
  }

  #checkProgress(incarnation: Incarnation, stamp: Stamp): void {
    const last = this.#last.get(incarnation);
    this.#last.set(incarnation, stamp);
    if (last === undefined || last.term !== stamp.term) return;
    const passedMs = stamp.atMs - last.atMs;
    const writtenMs = stamp.timeMs - last.timeMs;
    // Both times are whole milliseconds.
    if (writtenMs >= passedMs / 2 - 1) return;
    const message = `in ${Math.round(passedMs)} ms, the time that leader ${incarnation.nodeId} writes advanced by only ${writtenMs} ms`;
    this.#world.fail('cluster time advances', message);
  }
}
