import { clockBatch, stampBatchTime } from '../../kv/operations/batch.ts';
import { acceptsProposals } from '../../raft/own-log.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import { LeaderEntry } from '../leader-entry.ts';
import type { Loop, ReplicaInput } from '../node-loop.ts';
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
 * time. Later reads wait until it is committed. So no node shows an item for more than `INTERVAL_MS`, or one commit,
 * after its time.
 *
 * A leader that is new, or hands over, can't append that entry at once. Reads then wait here. Otherwise the first read
 * after an hour without a leader would show what has expired in that hour.
 */
export class Expiry extends Component {
  readonly #clusterClock: Pick<ClusterClock, 'now'>;
  /** The newest entry that only advances time. */
  readonly #entry = new LeaderEntry(this.parts, this.loop);
  /** When it was appended, by the monotonic clock. */
  #entryAtMs = Number.NEGATIVE_INFINITY;
  #timer: Timer | null = null;
  /** By the node that asks: the input of its read. A node counts only the answer to its newest one. */
  readonly #heldReads = new Map<NodeId, ReplicaInput>();

  constructor(parts: Parts, loop: Loop, clusterClock: Pick<ClusterClock, 'now'>) {
    super(parts, loop);
    this.#clusterClock = clusterClock;
  }

  /** Gives the core the read of a node, as soon as its answer can show no item that is due. */
  putRead(reader: NodeId, input: ReplicaInput): void {
    if (this.#mayRead()) this.loop.put(input);
    else this.#heldReads.set(reader, input);
  }

  endTurn(): void {
    if (this.#heldReads.size === 0 || !this.#mayRead()) return;
    for (const input of this.#heldReads.values()) this.loop.put(input);
    this.#heldReads.clear();
  }

  #mayRead(): boolean {
    const { leading } = this.core;
    // Until a leader has applied its first entry, it may not know all items.
    return leading === null || (this.parts.stateMachine.appliedIndex >= leading.firstIndex && this.#expireDue());
  }

  /** Another data directory may be at the end of the next link. */
  override linkLost(peer: NodeId): void {
    this.#heldReads.delete(peer);
  }

  override timePassed(): void {
    this.#expireDue();
  }

  override entriesApplied(): void {
    this.#expireDue();
  }

  override leaderChanged(): void {
    this.#cancelTimer();
  }

  /**
   * On a leader: appends an entry if an item is due, or sets a timer if one soon is. Returns false if it can't now,
   * although its own clock says that an item is due.
   */
  #expireDue(): boolean {
    const { stateMachine, clock } = this.parts;
    const eventMs = stateMachine.nextEventMs();
    if (eventMs === Number.POSITIVE_INFINITY || this.core.leading === null || this.#entry.isOnItsWay) return true;
    const nowMs = clock.monotonicMs();
    if (eventMs === this.#timer?.eventMs && nowMs < this.#timer.dueAtMs) return true;
    // While disks are full, time stands still: entries for it would use up the last room.
    if (this.core.clusterFull) return true;
    const timeMs = acceptsProposals(this.core) ? this.#clusterClock.now() : null;
    if (timeMs === null) return eventMs > clock.wallMs();
    const delayMs = Math.max(eventMs - timeMs, this.#entryAtMs + INTERVAL_MS - nowMs);
    this.#cancelTimer();
    if (delayMs <= 0) this.#append(timeMs, nowMs);
    else if (delayMs <= AHEAD_MS_MAX) this.#setTimer(eventMs, nowMs, delayMs);
    return true;
  }

  #append(timeMs: number, nowMs: number): void {
    const batch = clockBatch(ENTRY_HEADER_BYTES);
    stampBatchTime(batch, ENTRY_HEADER_BYTES, timeMs);
    this.#entryAtMs = nowMs;
    this.#entry.append({ kind: 'propose', batches: [batch], isForReads: true });
  }

  #setTimer(eventMs: number, nowMs: number, delayMs: number): void {
    const cancel = this.loop.after(delayMs, () => {
      // Timers of Node.js go off up to a millisecond early. `#expireDue` then sets another one.
      this.#timer = null;
      this.#expireDue();
    });
    this.#timer = { eventMs, dueAtMs: nowMs + delayMs, cancel };
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }
}
