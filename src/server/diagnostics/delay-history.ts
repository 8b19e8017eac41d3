import type { Histogram } from '../../base/metrics.ts';
import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import type { ReplicaStatus } from '../../replica/replica.ts';
import { STALL_MS_MIN } from './stall-detector.ts';

/** Remembers when this node was stalled, overloaded, leaderless or waiting for its disk, to explain slow requests. */

/** The likely causes of a slow request; see docs/guides/troubleshooting.md, "Requests are slow". */
export const SLOW_CAUSES = ['stall', 'cpu', 'disk', 'leader', 'quorum', 'backpressure'] as const;
export type SlowCause = (typeof SLOW_CAUSES)[number];

export interface ReplicaState {
  readonly core: {
    readonly term: number;
    readonly leader: NodeId;
    readonly log: { readonly lastIndex: number; readonly persistedIndex: number };
  };
  /** The durations of completed log writes, in seconds. */
  readonly logWrites: Pick<Histogram, 'sum' | 'count'>;
  /** Whether this node is connected to a majority of the voters. Called only while there is no leader. */
  readonly reachesMajority: () => boolean;
}

export function reachesMajority({ nodeId, voters, peersConnected }: ReplicaStatus): boolean {
  return voters.filter((id) => id === nodeId || peersConnected.includes(id)).length > voters.length / 2;
}

/** Several times the sync latency of a healthy SSD or network volume. */
const SLOW_WRITE_MS_MIN = 20;
/** A timer that is less late says nothing about the load. */
const OVERLOAD_MS_MIN = 10;
/** Adjacent periods are merged, so this covers the default request timeout even if conditions keep changing. */
const PERIODS_MAX = 256;

interface Period {
  readonly startMs: number;
  endMs: number;
}

export class DelayHistory {
  readonly #replica: ReplicaState;
  /** When this node itself held up requests. The periods are in order and do not overlap. */
  readonly #delays: (Period & { readonly cause: 'stall' | 'cpu' | 'disk' })[] = [];
  /** The last time that there was no leader or a new one, and the last time that a majority was unreachable. */
  #leaderlessAtMs = Number.NEGATIVE_INFINITY;
  #isolatedAtMs = Number.NEGATIVE_INFINITY;
  #term: number;
  #leader: NodeId;
  #persistedIndex = 0;
  /** Since when entries have been waiting for the disk without any progress; Infinity if none are waiting. */
  #unsyncedSinceMs = Number.POSITIVE_INFINITY;
  #writes: number;
  #writeSeconds: number;

  constructor(replica: ReplicaState) {
    this.#replica = replica;
    this.#term = replica.core.term;
    this.#leader = replica.core.leader;
    this.#writes = replica.logWrites.count;
    this.#writeSeconds = replica.logWrites.sum;
  }

  /** Call after each check of the stall detector. */
  sample(previousMs: number, nowMs: number, lateMs: number): void {
    if (lateMs >= STALL_MS_MIN) this.#addDelay('stall', previousMs, nowMs);
    else if (lateMs >= OVERLOAD_MS_MIN) this.#addDelay('cpu', nowMs - lateMs, nowMs);
    this.#sampleDisk(nowMs);
    this.#sampleLeader(nowMs);
  }

  /**
   * Returns what a request that has just ended spent most of its time on. Time that this node cannot account for was
   * spent waiting for the other nodes.
   * @param throttledMs how long the request or its reply was held back by a limit
   */
  causeOf(startMs: number, nowMs: number, throttledMs: number): SlowCause {
    // An election may have ended since the last sample.
    if (this.#hasLeaderChanged()) this.#sampleLeader(nowMs);
    const spent = { stall: 0, cpu: 0, disk: 0, leader: 0, quorum: 0, backpressure: 0 };
    for (let i = this.#delays.length - 1; i >= 0; i--) {
      const delay = this.#delays[i];
      if (delay === undefined || delay.endMs <= startMs) break;
      spent[delay.cause] += delay.endMs - Math.max(delay.startMs, startMs);
    }
    const restMs = nowMs - startMs - spent.stall - spent.cpu - spent.disk;
    if (this.#isolatedAtMs > startMs) spent.quorum = restMs;
    // A follower notices a lost leader only after an election timeout, so the wait before the election counts too.
    else if (this.#leaderlessAtMs > startMs) spent.leader = restMs;
    else {
      spent.backpressure = Math.min(throttledMs, restMs);
      spent.quorum = restMs - spent.backpressure;
    }
    return SLOW_CAUSES.reduce((most, cause) => (spent[cause] > spent[most] ? cause : most));
  }

  #hasLeaderChanged(): boolean {
    const { term, leader } = this.#replica.core;
    return term !== this.#term || leader !== this.#leader;
  }

  #sampleLeader(nowMs: number): void {
    const { term, leader } = this.#replica.core;
    if (leader === NO_NODE || this.#hasLeaderChanged()) this.#leaderlessAtMs = nowMs;
    if (leader === NO_NODE && !this.#replica.reachesMajority()) this.#isolatedAtMs = nowMs;
    this.#term = term;
    this.#leader = leader;
  }

  /** A slow write shows in the histogram once it completes, and until then in the lack of progress. */
  #sampleDisk(nowMs: number): void {
    const { sum, count } = this.#replica.logWrites;
    const writeMs = (sum - this.#writeSeconds) * 1000;
    if (count > this.#writes && writeMs / (count - this.#writes) >= SLOW_WRITE_MS_MIN) {
      this.#addDelay('disk', nowMs - writeMs, nowMs);
    }
    this.#writes = count;
    this.#writeSeconds = sum;
    const { lastIndex, persistedIndex } = this.#replica.core.log;
    if (persistedIndex !== this.#persistedIndex || persistedIndex === lastIndex) {
      this.#unsyncedSinceMs = Number.POSITIVE_INFINITY;
    }
    this.#persistedIndex = persistedIndex;
    if (persistedIndex < lastIndex) this.#unsyncedSinceMs = Math.min(this.#unsyncedSinceMs, nowMs);
    if (nowMs - this.#unsyncedSinceMs >= SLOW_WRITE_MS_MIN) this.#addDelay('disk', this.#unsyncedSinceMs, nowMs);
  }

  /** Time that already has a cause keeps it: a write that spans a stall looks slow, but the disk is not to blame. */
  #addDelay(cause: 'stall' | 'cpu' | 'disk', startMs: number, endMs: number): void {
    const last = this.#delays.at(-1);
    if (last !== undefined && last.endMs >= endMs) return;
    if (last?.cause === cause && last.endMs >= startMs) last.endMs = endMs;
    else this.#delays.push({ cause, startMs: Math.max(startMs, last?.endMs ?? startMs), endMs });
    if (this.#delays.length > PERIODS_MAX) this.#delays.shift();
  }
}
