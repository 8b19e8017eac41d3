import { clockBatch, stampBatchTime } from '../../kv/operations/batch.ts';
import { acceptsProposals } from '../../raft/own-log.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Component } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { ClusterClock } from './cluster-clock.ts';

/**
 * Entries that only advance time are at least so far apart. Otherwise
 * a store whose items expire all the time would write all the time.
 */
const INTERVAL_MS = 10;
/** A timer is set only for what is due so soon. For the rest, `timePassed` looks again. */
const AHEAD_MS_MAX = 1_000;

interface Timer {
  /** In cluster time. */
  readonly eventMs: number;
  /** When that is, by the monotonic clock. */
  readonly dueAtMs: number;
  readonly cancel: () => void;
}

/**
 * Items expire by the time in the log. If one is due and nobody writes, the leader appends an entry that only advances
 * time. Later reads wait until it is committed (`ReadGate`). So no node shows an item for more than `INTERVAL_MS`, or
 * one commit, after its time.
 */
export class Expiry extends Component {
  readonly #clusterClock: Pick<ClusterClock, 'now'>;
  /** The newest entry that only advances time. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** When it was appended, by the monotonic clock. */
  #entryAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;

  constructor(parts: Parts, loop: Loop, clusterClock: Pick<ClusterClock, 'now'>) {
    super(parts, loop);
    this.#clusterClock = clusterClock;
  }

  override timePassed(): void {
    this.expireDue();
  }

  override entriesApplied(): void {
    this.expireDue();
  }

  override leaderChanged(): void {
    this.#cancelTimer();
  }

  /**
   * An item is due, and the entry for it is not in the log: the core has yet to take it, or this leader hands over, or
   * knows no time but its own yet.
   */
  get isBehind(): boolean {
    if (this.#entry.isQueued) return true;
    const eventMs = this.#unattendedEventMs();
    if (eventMs === null) return false;
    const timeMs = this.#clusterClock.now();
    return timeMs === null ? eventMs <= this.parts.clock.wallMs() : eventMs <= timeMs && !acceptsProposals(this.core);
  }

  /** When the next item is due, in cluster time; null if this node need not do anything about that now. */
  #unattendedEventMs(): number | null {
    const eventMs = this.parts.stateMachine.nextEventMs();
    if (eventMs === Number.POSITIVE_INFINITY || this.core.leading === null || this.#entry.isOnItsWay) return null;
    if (eventMs === this.#timer?.eventMs && this.parts.clock.monotonicMs() < this.#timer.dueAtMs) return null;
    // While disks are full, time stands still: entries for it would use up the last room.
    return this.core.clusterFull ? null : eventMs;
  }

  /** On a leader: appends an entry if an item is due, or sets a timer if one soon is. */
  expireDue(): void {
    const eventMs = this.#unattendedEventMs();
    if (eventMs === null || !acceptsProposals(this.core)) return;
    const nowMs = this.parts.clock.monotonicMs();
    const timeMs = this.#clusterClock.now();
    if (timeMs === null) return;
    const delayMs = Math.max(eventMs - timeMs, this.#entryAtMs + INTERVAL_MS - nowMs);
    this.#cancelTimer();
    if (delayMs <= 0) this.#append(timeMs, nowMs);
    else if (delayMs <= AHEAD_MS_MAX) this.#setTimer(eventMs, nowMs, delayMs);
  }

  #append(timeMs: number, nowMs: number): void {
    const batch = clockBatch(ENTRY_HEADER_BYTES);
    stampBatchTime(batch, ENTRY_HEADER_BYTES, timeMs);
    this.#entryAtMs = nowMs;
    this.#entry.append({ kind: 'propose', batches: [batch], isForReads: true });
    // Reads that wait for the core to take it try again then.
    this.loop.scheduleTurn();
  }

  #setTimer(eventMs: number, nowMs: number, delayMs: number): void {
    const cancel = this.loop.after(delayMs, () => {
      // Timers of Node.js go off up to a millisecond early. `expireDue` then sets another one.
      this.#timer = null;
      this.expireDue();
    });
    this.#timer = { eventMs, dueAtMs: nowMs + delayMs, cancel };
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
