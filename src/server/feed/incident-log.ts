import type { Clock } from '../../base/clock.ts';
import { detailOf, isMember, isVoter, members } from '../../raft/state/configuration.ts';
import type { IndexedConfiguration } from '../../raft/state/configuration-tracker.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import type { Configuration, Effects, Input, NodeId, TransferReason } from '../../raft/state/types.ts';
import { counterDelta } from './counts.ts';

/**
 * Records this node's recent incidents for the live page's timeline. Leadership transfers and membership changes come
 * from the Raft core's steps; flushes and stalls come from counters that the feed polls. Elections are recorded by
 * `ElectionTracer`. No incident contains a key or a value.
 */

export type MemberEvent = 'added' | 'promoted' | 'demoted' | 'removed' | 'moved';

type Incident =
  /** This node, the leader of `term`, started to transfer leadership to `node`. */
  | { readonly kind: 'transfer'; readonly node: NodeId; readonly term: number; readonly reason: TransferReason }
  /** The configuration entry at `index` was committed, and changed the member `node`. */
  | { readonly kind: 'membership'; readonly node: NodeId; readonly index: number; readonly change: MemberEvent }
  /** This node's clients ran `flush_all` `count` times. */
  | { readonly kind: 'flush'; readonly count: number }
  /** This node's process was paused `count` times, for `durationMs` in total. */
  | { readonly kind: 'stall'; readonly count: number; readonly durationMs: number };

/** `ageMs` lets a watcher place the incident in time even if this node's clock is wrong. */
export type ReportedIncident = Incident & { readonly atMs: number; readonly ageMs: number };

/** The cumulative counters from which flushes and stalls are detected. */
export interface IncidentCounters {
  readonly flushes: number;
  readonly stalls: number;
  readonly stalledMs: number;
}

/**
 * How many incidents of each kind are kept. The limit is per kind so that frequent stalls cannot push out the one flush
 * that an operator is looking for, and small because the list is part of every sample.
 */
export const INCIDENTS_PER_KIND_MAX = 10;

export class IncidentLog {
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  readonly #core: CoreView;
  readonly #records: { readonly incident: Incident; readonly atMs: number; readonly monotonicMs: number }[] = [];
  #counters: IncidentCounters = { flushes: 0, stalls: 0, stalledMs: 0 };
  #committed: IndexedConfiguration;
  /** Entries up to here predate this process. A restarted node may commit them again, which is not a new change. */
  readonly #lastIndexAtStart: number;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>, core: CoreView) {
    this.#clock = clock;
    this.#core = core;
    this.#committed = core.configurations.committed;
    this.#lastIndexAtStart = core.log.lastIndex;
  }

  /** The recorded incidents, in the order in which they were detected. */
  report(): ReportedIncident[] {
    const nowMs = this.#clock.monotonicMs();
    return this.#records.map(({ incident, atMs, monotonicMs }) => ({
      ...incident,
      atMs,
      ageMs: Math.round(nowMs - monotonicMs),
    }));
  }

  stepped(_input: Input, { transferStarted, install }: Effects): void {
    const { configurations, term } = this.#core;
    if (transferStarted !== null)
      this.#add({ kind: 'transfer', node: transferStarted.to, term, reason: transferStarted.reason });
    if (configurations.committed === this.#committed) return;
    // A snapshot does not say when its configuration changed.
    if (install === null) this.#addMembershipChanges();
    this.#committed = configurations.committed;
  }

  /** Records any flushes and stalls since the previous call. */
  updateCounters(counters: IncidentCounters): void {
    const increase = (name: keyof IncidentCounters) => counterDelta(counters[name], this.#counters[name]);
    const durationMs = Math.round(increase('stalledMs'));
    // A stall is detected when it ends. It is dated by its start, so that it precedes the election it may have caused.
    if (increase('stalls') > 0) this.#add({ kind: 'stall', count: increase('stalls'), durationMs }, durationMs);
    if (increase('flushes') > 0) this.#add({ kind: 'flush', count: increase('flushes') });
    this.#counters = counters;
  }

  #addMembershipChanges(): void {
    const { id, configurations, eligibility } = this.#core;
    let before = this.#committed.configuration;
    for (const { index, configuration } of configurations.entries) {
      if (index <= this.#committed.index || index > configurations.committed.index) continue;
      // A new or wiped node replays the cluster's earlier changes while it catches up.
      const isNew = index > this.#lastIndexAtStart && eligibility.lifecycle === 'normal' && isMember(before, id);
      for (const node of isNew ? new Set([...members(before), ...members(configuration)]) : []) {
        const change = memberEventOf(node, before, configuration);
        if (change !== null) this.#add({ kind: 'membership', node, index, change });
      }
      before = configuration;
    }
  }

  #add(incident: Incident, ageMs = 0): void {
    const records = this.#records;
    records.push({ incident, atMs: this.#clock.wallMs() - ageMs, monotonicMs: this.#clock.monotonicMs() - ageMs });
    const isSameKind = (record: (typeof records)[number]) => record.incident.kind === incident.kind;
    if (records.filter(isSameKind).length > INCIDENTS_PER_KIND_MAX) records.splice(records.findIndex(isSameKind), 1);
  }
}

/** What happened to member `id` between two consecutive configurations; null if nothing that an operator would see. */
function memberEventOf(id: NodeId, before: Configuration, after: Configuration): MemberEvent | null {
  if (!isMember(before, id)) return 'added';
  if (!isMember(after, id)) return 'removed';
  if (isVoter(before, id) !== isVoter(after, id)) return isVoter(after, id) ? 'promoted' : 'demoted';
  const [from, to] = [before, after].map((configuration) => detailOf(configuration, id)?.address);
  const hasMoved = (['host', 'clientPort', 'peerPort', 'adminPort'] as const).some((key) => from?.[key] !== to?.[key]);
  return hasMoved ? 'moved' : null;
}
