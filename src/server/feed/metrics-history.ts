import type { NodeId } from '../../raft/state/types.ts';
import { counterDelta, counterDeltas } from './counts.ts';
import { lacksData } from './phase.ts';
import { HISTORY_OUTAGES_MAX, HISTORY_POINTS_MAX, HISTORY_STEP_MS, type NodeSample } from './types.ts';

/**
 * Keeps a summary of this node's last ten minutes, so that a live page opened after an incident can still show it.
 * There is one point per ten-second step, in memory only. A restarted node starts over, but its peers have recorded
 * when it was unreachable.
 */

type MetricsHistoryReport = NonNullable<NodeSample['past']>;
type Point = NonNullable<MetricsHistoryReport['points'][number]>;

/** The fields of a sample from which points are computed. */
type SampleCounters = Pick<
  NodeSample,
  'operations' | 'requestDurations' | 'followers' | 'role' | 'ready' | 'peersMissing' | 'items' | 'storeBytes'
>;

export class MetricsHistoryRecorder {
  #points: MetricsHistoryReport['points'] = [];
  /** The sample taken at the start of the current step. */
  #stepStartSample: SampleCounters | null = null;
  #stepStartMs = 0;
  readonly #connectedPeers = new Set<NodeId>();
  readonly #disconnectedInStep = new Set<NodeId>();
  readonly #disconnectedSinceMs = new Map<NodeId, number>();
  /** Holds one outage more than a report may have, so that the report can tell when it would be incomplete. */
  #endedOutages: { readonly id: NodeId; readonly fromMs: number; readonly toMs: number }[] = [];

  /**
   * Call when peer connectivity may have changed. `connectivity` says for every other member whether it is connected.
   */
  onConnectivityChanged(connectivity: ReadonlyMap<NodeId, boolean>, nowMs: number): void {
    for (const [id, isUp] of connectivity) {
      if (isUp) this.#connectedPeers.add(id);
      // A peer that has never been connected is still starting up, so it does not count as disconnected.
      else if (this.#connectedPeers.delete(id)) this.#markDisconnected(id, nowMs);
    }
    this.#endOutages((id) => connectivity.get(id) !== false, nowMs);
  }

  #markDisconnected(id: NodeId, sinceMs: number): void {
    this.#disconnectedInStep.add(id);
    if (!this.#disconnectedSinceMs.has(id)) this.#disconnectedSinceMs.set(id, sinceMs);
  }

  #endOutages(hasEnded: (id: NodeId) => boolean, toMs: number): void {
    for (const [id, fromMs] of this.#disconnectedSinceMs) {
      if (!hasEnded(id)) continue;
      this.#disconnectedSinceMs.delete(id);
      this.#endedOutages = [...this.#endedOutages.slice(-HISTORY_OUTAGES_MAX), { id, fromMs, toMs }];
    }
  }

  /**
   * When the current step is due to end. A report dates its points by counting steps backward, so all steps must have
   * the same length, however late the previous one was finished.
   */
  get stepEndMs(): number {
    return this.#stepStartMs + HISTORY_STEP_MS;
  }

  /** Ends the current step and starts the one that includes `nowMs`. Call at `stepEndMs`. */
  finishStep(sample: SampleCounters | null, nowMs: number): void {
    const first = this.#stepStartSample;
    const steps = Math.max(1, Math.floor((nowMs - this.#stepStartMs) / HISTORY_STEP_MS));
    if (first !== null)
      this.#points = this.#pointsWith(sample && this.#buildPoint(first, sample), steps - 1).slice(-HISTORY_POINTS_MAX);
    this.#disconnectedInStep.clear();
    const missing = sample === null ? [] : this.#unreachablePeers(sample);
    this.#endOutages((id) => !missing.includes(id), nowMs);
    // Skip this on the first step, because a node that has just started has no peer connections yet.
    if (first !== null) for (const id of missing) this.#markDisconnected(id, this.#stepStartMs);
    this.#stepStartSample = sample;
    this.#stepStartMs = first === null ? nowMs : this.#stepStartMs + steps * HISTORY_STEP_MS;
  }

  /** Returns the recorded points, plus a partial point for the current step that ends at `sample`. */
  report(sample: SampleCounters, nowMs: number): MetricsHistoryReport {
    if (this.#stepStartSample === null) return { stepMs: HISTORY_STEP_MS, newestMs: 0, points: [] };
    const elapsedMs = Math.max(0, Math.round(nowMs - this.#stepStartMs));
    // A process that resumes may respond to a sample request before its overdue timer fires.
    const missed = Math.max(0, Math.ceil(elapsedMs / HISTORY_STEP_MS) - 1);
    return {
      stepMs: HISTORY_STEP_MS,
      newestMs: elapsedMs - missed * HISTORY_STEP_MS,
      points: this.#pointsWith(this.#buildPoint(this.#stepStartSample, sample), missed).slice(-HISTORY_POINTS_MAX - 1),
      outages: this.#reportOutages(sample, nowMs),
    };
  }

  /**
   * Steps are missed while the process is paused. The requests in `point` were served before that, so it comes first.
   */
  #pointsWith(point: Point | null, missedSteps: number): MetricsHistoryReport['points'] {
    const length = Math.min(missedSteps, HISTORY_POINTS_MAX + 1);
    return [...this.#points, point, ...Array.from({ length }, () => null)];
  }

  /** A peer that has never been connected may be about to, until an attempt fails. */
  #unreachablePeers({ peersMissing = [] }: SampleCounters): NodeId[] {
    const wasConnected = (id: NodeId) => this.#connectedPeers.has(id) || this.#disconnectedSinceMs.has(id);
    return peersMissing.filter(({ id, problem }) => problem !== '' || wasConnected(id)).map(({ id }) => id);
  }

  #reportOutages(sample: SampleCounters, nowMs: number): MetricsHistoryReport['outages'] {
    const ongoing = this.#unreachablePeers(sample).map((id) => ({
      id,
      fromMs: this.#disconnectedSinceMs.get(id) ?? this.#stepStartMs,
      toMs: nowMs,
    }));
    const outages = [...this.#endedOutages, ...ongoing]
      .filter(({ toMs }) => nowMs - toMs < HISTORY_POINTS_MAX * HISTORY_STEP_MS)
      .map(({ id, fromMs, toMs }) => ({
        id,
        ageMs: Math.round(nowMs - fromMs),
        durationMs: Math.round(toMs - fromMs),
      }));
    return outages.length > HISTORY_OUTAGES_MAX ? undefined : outages;
  }

  /** A node without data is no witness of the cluster: it serves nobody, and may not know the members. */
  #buildPoint(first: SampleCounters, last: SampleCounters): Point | null {
    if (lacksData(last.role)) return null;
    const { get: reads, ...writes } = last.operations;
    const { get: readsBefore, ...writesBefore } = first.operations;
    const sum = (counts: Readonly<Record<string, number>>) =>
      Object.values(counts).reduce((all, count) => all + count, 0);
    const durations = (kind: 'reads' | 'writes') =>
      trimTrailingZeros(counterDeltas(last.requestDurations[kind], first.requestDurations[kind]));
    return {
      reads: counterDelta(reads, readsBefore),
      writes: counterDelta(sum(writes), sum(writesBefore)),
      readDurations: durations('reads'),
      writeDurations: durations('writes'),
      lagEntries: last.role === 'leader' ? Math.max(0, ...last.followers.map(lagEntriesIfReachable)) : null,
      away: [...new Set([...this.#disconnectedInStep, ...this.#unreachablePeers(last)])].sort((a, b) => a - b),
      items: last.items,
      storeBytes: last.storeBytes,
      ready: last.ready,
    };
  }
}

/**
 * A follower's lag in entries. An unreachable follower counts as 0, because it is reported as unreachable instead of
 * slow.
 */
const lagEntriesIfReachable = ({ lagEntries, roundTripMs }: NodeSample['followers'][number]): number =>
  roundTripMs === null ? 0 : lagEntries;

const trimTrailingZeros = (counts: readonly number[]): number[] =>
  counts.slice(0, counts.findLastIndex((count) => count > 0) + 1);
