import { clockBatch, stampBatchTime } from '../../kv/operations/batch.ts';
import { acceptsProposals } from '../../raft/own-log.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Component, NEVER } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { ClusterClock } from './cluster-clock.ts';

/** The least time between two clock entries. Otherwise a store whose items expire all the time would always write. */
const CLOCK_ENTRY_INTERVAL_MS = 10;

/**
 * Items expire by the time in the log. If one is due and nobody writes, the leader appends a *clock entry*, which only
 * advances that time. Later reads wait until it is committed (`ReadGate`). So no node shows an item for more than
 * `INTERVAL_MS`, or one commit, after its time.
 */
export class Expiry extends Component {
  readonly #clusterClock: Pick<ClusterClock, 'advance'>;
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** When the last clock entry was appended, and when the next one is due; by the monotonic clock. */
  #appendedAtMs = Number.NEGATIVE_INFINITY;
  #dueAtMs = NEVER;

  constructor(parts: Parts, loop: Loop, clusterClock: Pick<ClusterClock, 'advance'>) {
    super(parts, loop);
    this.#clusterClock = clusterClock;
  }

  override deadlineMs(): number {
    return this.#dueAtMs;
  }

  override onTimer(): void {
    this.expireDue();
  }

  override entriesApplied(): void {
    this.expireDue();
  }

  /**
   * On a leader: appends a clock entry if an item is due. `blocked`: one is due, and the leader can't append it,
   * because it hands leadership over, or does not know the cluster's time yet.
   */
  expireDue(): 'done' | 'blocked' {
    const { core } = this;
    const { clock, stateMachine } = this.parts;
    this.#dueAtMs = NEVER;
    // While disks are full, time stands still: clock entries would use up the last room.
    if (core.leading === null || core.clusterFull || this.#entry.isPending) return 'done';
    const expiresAtMs = stateMachine.nextEventMs();
    if (expiresAtMs === NEVER) return 'done';
    const timeMs = this.#clusterClock.advance();
    if (timeMs === null || !acceptsProposals(core))
      return expiresAtMs > (timeMs ?? clock.wallMs()) ? 'done' : 'blocked';
    const nowMs = clock.monotonicMs();
    const dueAtMs = Math.max(nowMs + (expiresAtMs - timeMs), this.#appendedAtMs + CLOCK_ENTRY_INTERVAL_MS);
    if (dueAtMs > nowMs) this.#dueAtMs = dueAtMs;
    else this.#append(timeMs, nowMs);
    return 'done';
  }

  #append(timeMs: number, nowMs: number): void {
    const batch = clockBatch(ENTRY_HEADER_BYTES);
    stampBatchTime(batch, ENTRY_HEADER_BYTES, timeMs);
    this.#appendedAtMs = nowMs;
    this.#entry.append({ kind: 'propose', batches: [batch], isForReads: true });
  }
}
