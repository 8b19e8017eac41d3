// Makes items expire on time when there are no writes to advance cluster time.

import { createClockBatch, stampBatchTime } from '../../kv/operations/batch.ts';
import { acceptsProposals } from '../../raft/local-log.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Component, NEVER } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import { LeaderEntryTracker } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { ClusterClock } from './cluster-clock.ts';

/**
 * Minimum interval between clock entries. Without it, a store with constantly expiring items would write continuously.
 */
const CLOCK_ENTRY_INTERVAL_MS = 10;

/**
 * Items expire according to the timestamps in the log. If an item is due and there are no writes, the leader appends a
 * *clock entry*, which only advances cluster time. Later reads wait for it to commit (`ReadGate`). No node therefore
 * returns an item for longer than `CLOCK_ENTRY_INTERVAL_MS`, or one commit, past its expiration.
 */
export class Expiry extends Component {
  readonly #clusterClock: Pick<ClusterClock, 'advance'>;
  readonly #clockEntry = new LeaderEntryTracker(this.context, this.loop);
  /** The monotonic times at which the last clock entry was appended and the next is due. */
  #appendedAtMs = Number.NEGATIVE_INFINITY;
  #dueAtMs = NEVER;

  constructor(context: ReplicaContext, loop: Loop, clusterClock: Pick<ClusterClock, 'advance'>) {
    super(context, loop);
    this.#clusterClock = clusterClock;
  }

  override deadlineMs(): number {
    return this.#dueAtMs;
  }

  override onTimer(): void {
    this.expireDueItems();
  }

  override onEntriesApplied(): void {
    this.expireDueItems();
  }

  /**
   * On the leader, appends a clock entry if an item is due to expire. Returns `blocked` if the entry is needed but
   * cannot be appended, because leadership is being transferred or cluster time is not known yet.
   */
  expireDueItems(): 'done' | 'blocked' {
    const { core } = this;
    const { clock, stateMachine } = this.context;
    this.#dueAtMs = NEVER;
    // Cluster time stops while the disks are full, because clock entries would use up the remaining space.
    if (core.leading === null || core.clusterFull || this.#clockEntry.isPending) return 'done';
    const expiresAtMs = stateMachine.nextEventMs();
    if (expiresAtMs === NEVER) return 'done';
    const timeMs = this.#clusterClock.advance();
    if (timeMs === null || !acceptsProposals(core))
      return expiresAtMs > (timeMs ?? clock.wallMs()) ? 'done' : 'blocked';
    const nowMs = clock.monotonicMs();
    const dueAtMs = Math.max(nowMs + (expiresAtMs - timeMs), this.#appendedAtMs + CLOCK_ENTRY_INTERVAL_MS);
    if (dueAtMs > nowMs) this.#dueAtMs = dueAtMs;
    else this.#appendClockEntry(timeMs, nowMs);
    return 'done';
  }

  #appendClockEntry(timeMs: number, nowMs: number): void {
    const batch = createClockBatch(ENTRY_HEADER_BYTES);
    stampBatchTime(batch, ENTRY_HEADER_BYTES, timeMs);
    this.#appendedAtMs = nowMs;
    this.#clockEntry.append({ kind: 'propose', batches: [batch], isForReads: true });
  }
}
