import type { NodeId } from '../../raft/state/types.ts';
import { counterDeltas, increase } from './counts.ts';
import { type NodeSample, PAST_POINTS_MAX, PAST_STEP_MS } from './types.ts';

/**
 * The last ten minutes of one node in a few numbers, so that a page which is opened after an incident can show it. One
 * point each ten seconds, in memory: a node that restarts begins anew, and the others know when it was away.
 */

type PastReport = NonNullable<NodeSample['past']>;
type Point = NonNullable<PastReport['points'][number]>;

/** What a sample has of it. */
type SampleCounters = Pick<NodeSample, 'operations' | 'requestDurations' | 'followers' | 'role' | 'peersMissing'>;

export class PastRecorder {
  readonly #points: PastReport['points'] = [];
  /** With which the running step began, and when. */
  #stepStartSample: SampleCounters | null = null;
  #stepStartMs = 0;
  readonly #connectedPeers = new Set<NodeId>();
  readonly #disconnectedInStep = new Set<NodeId>();

  /** To be called when a link may have changed. `isLinked` tells of each other member. */
  connectivityChanged(connectivity: ReadonlyMap<NodeId, boolean>): void {
    for (const [id, isUp] of connectivity) {
      if (isUp) this.#connectedPeers.add(id);
      // One that has never been up is only late.
      else if (this.#connectedPeers.delete(id)) this.#disconnectedInStep.add(id);
    }
  }

  /**
   * Ends a step, and begins the next one. To be called after `PAST_STEP_MS`; if it is later, the process did not run
   * meanwhile.
   */
  step(sample: SampleCounters | null, nowMs: number): void {
    if (this.#stepStartSample !== null) {
      const missed = Math.round((nowMs - this.#stepStartMs) / PAST_STEP_MS) - 1;
      for (let i = 0; i < Math.min(missed, PAST_POINTS_MAX); i++) this.#points.push(null);
      this.#points.push(sample && this.#pointOf(this.#stepStartSample, sample));
      this.#points.splice(0, this.#points.length - PAST_POINTS_MAX);
    }
    this.#disconnectedInStep.clear();
    // A node that has just started has no links yet.
    if (this.#stepStartSample !== null)
      for (const { id } of sample?.peersMissing ?? []) this.#disconnectedInStep.add(id);
    this.#stepStartSample = sample;
    this.#stepStartMs = nowMs;
  }

  /** Up to `sample`, which is of now. */
  report(sample: SampleCounters, nowMs: number): PastReport {
    if (this.#stepStartSample === null) return { stepMs: PAST_STEP_MS, newestMs: 0, points: [] };
    const newestMs = Math.min(PAST_STEP_MS, Math.round(nowMs - this.#stepStartMs));
    return { stepMs: PAST_STEP_MS, newestMs, points: [...this.#points, this.#pointOf(this.#stepStartSample, sample)] };
  }

  #pointOf(first: SampleCounters, last: SampleCounters): Point {
    const { get: reads, ...writes } = last.operations;
    const { get: readsBefore, ...writesBefore } = first.operations;
    const sum = (counts: Readonly<Record<string, number>>) =>
      Object.values(counts).reduce((all, count) => all + count, 0);
    const durations = (kind: 'reads' | 'writes') =>
      trimTrailingZeros(counterDeltas(last.requestDurations[kind], first.requestDurations[kind]));
    return {
      reads: increase(reads, readsBefore),
      writes: increase(sum(writes), sum(writesBefore)),
      readDurations: durations('reads'),
      writeDurations: durations('writes'),
      lagEntries: last.role === 'leader' ? Math.max(0, ...last.followers.map(reachableLag)) : null,
      away: [...new Set([...this.#disconnectedInStep, ...(last.peersMissing ?? []).map(({ id }) => id)])].sort(
        (a, b) => a - b,
      ),
    };
  }
}

/** One that is out of reach is away, and not slow. */
const reachableLag = ({ lagEntries, roundTripMs }: NodeSample['followers'][number]): number =>
  roundTripMs === null ? 0 : lagEntries;

const trimTrailingZeros = (counts: readonly number[]): number[] =>
  counts.slice(0, counts.findLastIndex((count) => count > 0) + 1);
