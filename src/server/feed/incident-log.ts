import type { Clock } from '../../base/clock.ts';
import { findMemberDetail, isMember, isVoter, members } from '../../raft/state/configuration.ts';
import type { IndexedConfiguration } from '../../raft/state/configuration-tracker.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import type { Configuration, Effects, Input, NodeId, TransferReason } from '../../raft/state/types.ts';
import type { Stall } from '../diagnostics/stall-detector.ts';
import { counterDelta } from './counts.ts';

/**
 * Records this node's recent incidents for the live page's timeline. Leadership transfers and membership changes come
 * from the Raft core's steps; flushes come from a counter that the feed polls, and stalls from `StallDetector`.
 * Elections are recorded by `ElectionTracer`. No incident contains a key or a value.
 */

export type MemberEvent = 'added' | 'promoted' | 'demoted' | 'removed' | 'moved';

type Incident =
  /** This node, the leader of `term`, started to transfer leadership to `node`. */
  | { readonly kind: 'transfer'; readonly node: NodeId; readonly term: number; readonly reason: TransferReason }
  /** The configuration entry at `index` was committed, and changed the member `node`. */
  | { readonly kind: 'membership'; readonly node: NodeId; readonly index: number; readonly change: MemberEvent }
  /** This node's clients ran `flush_all` `count` times. */
  | { readonly kind: 'flush'; readonly count: number }
  /** This node's event loop did not run for `durationMs`, during which the process used `cpuMs` of CPU time. */
  | { readonly kind: 'stall'; readonly durationMs: number; readonly cpuMs: number };

/** `ageMs` lets a watcher place the incident in time even if this node's clock is wrong. */
export type ReportedIncident = Incident & { readonly atMs: number; readonly ageMs: number };

/**
 * How many incidents of each kind are kept. The limit is per kind so that frequent flushes cannot push out the transfer
 * that an operator is looking for, and small because the list is part of every sample.
 */
export const INCIDENTS_PER_KIND_MAX = 10;

export class IncidentLog {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly #core: CoreView;
  readonly #records: { readonly incident: Incident; readonly atMs: number; readonly monotonicMs: number }[] = [];
  #flushCount = 0;
  #committedConfiguration: IndexedConfiguration;
  /** Entries up to here predate this process. A restarted node may commit them again, which is not a new change. */
  readonly #lastIndexAtStart: number;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>, core: CoreView) {
    this.#clock = clock;
    this.#core = core;
    this.#committedConfiguration = core.configurations.committed;
    this.#lastIndexAtStart = core.log.lastIndex;
  }

  /** Returns the recorded incidents, followed by the given stalls. */
  report(stalls: readonly Stall[] = []): ReportedIncident[] {
    const clock = this.#clock;
    const recorded = this.#records.map(({ incident, atMs, monotonicMs }) => ({
      ...incident,
      atMs,
      ageMs: Math.round(clock.monotonicMs() - monotonicMs),
    }));
    // Clamped because the wall clock may have been set back since, and a negative age would invalidate the sample.
    const ageOf = (atMs: number) => Math.max(0, Math.round(clock.wallMs() - atMs));
    return [
      ...recorded,
      ...stalls.map(({ atMs, durationMs, cpuMs }) => ({
        kind: 'stall' as const,
        durationMs,
        cpuMs,
        atMs,
        ageMs: ageOf(atMs),
      })),
    ];
  }

  afterStep(_input: Input, { transferStarted, install }: Effects): void {
    const { configurations, term } = this.#core;
    if (transferStarted !== null)
      this.#add({ kind: 'transfer', node: transferStarted.to, term, reason: transferStarted.reason });
    if (configurations.committed === this.#committedConfiguration) return;
    // A snapshot does not say when its configuration changed.
    if (install === null) this.#addMembershipChanges();
    this.#committedConfiguration = configurations.committed;
  }

  /** Records any flushes since the previous call. `total` is the node's cumulative flush count. */
  updateFlushCount(total: number): void {
    const count = counterDelta(total, this.#flushCount);
    if (count > 0) this.#add({ kind: 'flush', count });
    this.#flushCount = total;
  }

  #addMembershipChanges(): void {
    const { id, configurations, eligibility } = this.#core;
    let before = this.#committedConfiguration.configuration;
    for (const { index, configuration } of configurations.entries) {
      if (index <= this.#committedConfiguration.index || index > configurations.committed.index) continue;
      // A new or wiped node replays the cluster's earlier changes while it catches up.
      const isNew = index > this.#lastIndexAtStart && eligibility.lifecycle === 'normal' && isMember(before, id);
      for (const node of isNew ? new Set([...members(before), ...members(configuration)]) : []) {
        const change = memberEventOf(node, before, configuration);
        if (change !== null) this.#add({ kind: 'membership', node, index, change });
      }
      before = configuration;
    }
  }

  #add(incident: Incident): void {
    const records = this.#records;
    records.push({ incident, atMs: this.#clock.wallMs(), monotonicMs: this.#clock.monotonicMs() });
    const isSameKind = (record: (typeof records)[number]) => record.incident.kind === incident.kind;
    if (records.filter(isSameKind).length > INCIDENTS_PER_KIND_MAX) records.splice(records.findIndex(isSameKind), 1);
  }
}

/** What happened to member `id` between two consecutive configurations; null if nothing that an operator would see. */
function memberEventOf(id: NodeId, before: Configuration, after: Configuration): MemberEvent | null {
  if (!isMember(before, id)) return 'added';
  if (!isMember(after, id)) return 'removed';
  if (isVoter(before, id) !== isVoter(after, id)) return isVoter(after, id) ? 'promoted' : 'demoted';
  const [from, to] = [before, after].map((configuration) => findMemberDetail(configuration, id)?.address);
  const hasMoved = (['host', 'clientPort', 'peerPort', 'adminPort'] as const).some((key) => from?.[key] !== to?.[key]);
  return hasMoved ? 'moved' : null;
}
