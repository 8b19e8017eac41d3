import { CatchUpTracker } from './catch-up.ts';

/**
 * The leader's view of one follower: the paper's nextIndex and matchIndex, plus flow control. It has three states:
 *
 *   probe     ── an append is acknowledged ───────────────────────▶ replicate
 *   probe     ── the follower needs compacted entries ────────────▶ snapshot
 *   replicate ── an append is rejected, or the connection is lost ▶ probe
 *   replicate ── the follower needs compacted entries ────────────▶ snapshot
 *   snapshot  ── the follower reaches the start of the log ───────▶ replicate
 *   snapshot  ── the connection is lost, or the transfer stalls ──▶ probe
 *
 * In `probe`, the leader sends one append at a time to find where the logs match. In `replicate`, it pipelines appends
 * (§10.2.2), up to a limit on messages and bytes. In `snapshot` (§5), it sends only heartbeats and snapshot offers.
 * Only the methods of this class change the state.
 */
export class Progress {
  /**
   * The paper's matchIndex: the highest index known to be persisted on the follower. It never decreases while a
   * connection lasts, but starts at 0 on each new one (see `recordConnect`).
   */
  matchIndex = 0;
  /** The highest `matchIndex` of earlier connections. It shows where to probe, but proves nothing. */
  earlierMatchIndex = 0;
  /** The paper's nextIndex: the index of the next entry to send. Invariant: `matchIndex < nextIndex`. */
  nextIndex: number;
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /** In the `snapshot` state, the last index of the offered snapshot; otherwise 0. */
  pendingSnapshot = 0;
  /** False while the connection to the follower is down. */
  isConnected = true;
  /** The latest heartbeat round that the follower has acknowledged. */
  ackedRound = 0;
  /** The tick of the follower's last response; -Infinity if it has never responded to this leader. */
  lastResponseAt = Number.NEGATIVE_INFINITY;
  /** The id of the data directory that this object tracks: the last one to respond, or initially the configured one. */
  directoryId: number;
  /** The follower's directory id according to the leader's configuration. */
  configuredDirectoryId: number;
  /** Whether the follower reports that it is ineligible to vote. */
  cannotVote = false;
  /** Whether the follower reports that its disk is full. */
  diskFull = false;
  readonly #catchUp = new CatchUpTracker();
  readonly #inflights: Inflights;
  /** Whether entries for this follower are being read from disk. No appends are sent until the read completes. */
  readingBack = false;
  /** In `probe`: whether an append is in flight. The next one waits for its response or a heartbeat response. */
  #probeSent = false;

  constructor(nextIndex: number, limits: FlowLimits, configuredDirectoryId: number) {
    this.nextIndex = nextIndex;
    this.#inflights = new Inflights(limits);
    this.directoryId = configuredDirectoryId;
    this.configuredDirectoryId = configuredDirectoryId;
  }

  /**
   * Whether the follower is eligible, so that its responses count toward a quorum if it is a voter (`eligibility.ts`).
   */
  get canVote(): boolean {
    return !this.cannotVote && this.directoryId === this.configuredDirectoryId;
  }

  /** Whether the follower has responded within the last `ticks` ticks. */
  hasRespondedWithin(ticks: number, now: number): boolean {
    return now - this.lastResponseAt <= ticks;
  }

  /** The index after which the leader must not compact the log, for this follower's sake; Infinity if unrestricted. */
  get retainLogAfter(): number {
    if (this.state === 'snapshot') return this.pendingSnapshot;
    return this.#catchUp.retainsLog ? this.matchIndex : Number.POSITIVE_INFINITY;
  }

  /** Whether the follower has caught up enough to be promoted from learner to voter (§4.2.1). */
  get isCaughtUp(): boolean {
    return this.isConnected && this.canVote && this.state === 'replicate' && this.#catchUp.isCaughtUp;
  }

  /** The bytes of entries that were sent but not yet acknowledged. */
  get inflightBytes(): number {
    return this.#inflights.bytes;
  }

  /** Whether flow control allows sending another append. */
  get canSend(): boolean {
    if (this.readingBack) return false;
    if (this.state === 'replicate') return !this.#inflights.isFull;
    return this.state === 'probe' && !this.#probeSent;
  }

  /** Records a sent append whose entries end at `lastIndex`. For an empty append, `lastIndex` is `nextIndex - 1`. */
  recordSent(lastIndex: number, bytes: number): void {
    if (this.state === 'probe') {
      this.#probeSent = true;
      return;
    }
    if (lastIndex < this.nextIndex) return;
    this.nextIndex = lastIndex + 1;
    this.#inflights.add(lastIndex, bytes);
  }

  /**
   * Records that the follower has all entries up to `index`, and returns whether `matchIndex` advanced. A delayed
   * acknowledgment never lowers `matchIndex`, because commits were based on it. The leader's log starts after
   * `logStart`.
   */
  recordAck(index: number, logStart: number): boolean {
    this.#inflights.freeUpTo(index);
    const hasAdvanced = index > this.matchIndex;
    if (hasAdvanced) this.matchIndex = index;
    if (this.nextIndex <= index) this.nextIndex = index + 1;
    // The probe succeeded, or the follower has reached the start of the log and no longer needs a snapshot.
    if (this.state === 'probe' || (this.state === 'snapshot' && index >= logStart)) {
      this.state = 'replicate';
      this.nextIndex = this.matchIndex + 1;
      this.pendingSnapshot = 0;
      this.#probeSent = false;
    }
    return hasAdvanced;
  }

  /** Switches to the `snapshot` state, in which the follower is offered the snapshot that ends at `index`. */
  becomeSnapshot(index: number, now: number): void {
    this.#probeFrom(index + 1);
    this.state = 'snapshot';
    this.pendingSnapshot = index;
    this.#catchUp.startSnapshot(now);
  }

  /**
   * Records that the follower rejected an append with `prevIndex` equal to `rejectedIndex`, and may match up to
   * `possibleMatch`. Returns false, leaving `nextIndex` unchanged, if the rejection is stale: the follower has since
   * acknowledged that entry, or the rejection is for an earlier probe, or (in `replicate`) it is for an append that was
   * sent before `nextIndex` was last moved back.
   */
  recordRejection(rejectedIndex: number, possibleMatch: number): boolean {
    if (this.state === 'snapshot') return false;
    if (rejectedIndex <= this.matchIndex) return false;
    if (this.state === 'probe' && rejectedIndex !== this.nextIndex - 1) return false;
    if (this.state === 'replicate' && rejectedIndex >= this.nextIndex) return false;
    this.#probeFrom(Math.max(this.matchIndex, Math.min(possibleMatch, rejectedIndex - 1)) + 1);
    return true;
  }

  /** Records a lost connection. In-flight appends are forgotten, and no more are sent until the follower reconnects. */
  recordDisconnect(logStart: number): void {
    this.isConnected = false;
    this.probeAgain(logStart);
    this.#probeSent = true;
  }

  /** Where the follower's log probably ends: good for probing and for reporting its lag, but not for committing. */
  get lastAcknowledgedIndex(): number {
    return Math.max(this.matchIndex, this.earlierMatchIndex);
  }

  /**
   * Records a new connection. Earlier messages may have been lost, so the follower is probed again.
   *
   * The follower must also acknowledge its log again. The paper assumes that a disk never forgets, but node 3 may have
   * acknowledged entry 9 and then restarted from an old copy of its disk that ends at 5. With a `matchIndex` of 9, the
   * leader would discard node 3's rejections as stale, and never resend 6 to 9. Committed entries stay committed,
   * because the commit index never decreases.
   */
  recordConnect(logStart: number): void {
    this.isConnected = true;
    this.earlierMatchIndex = this.lastAcknowledgedIndex;
    this.matchIndex = 0;
    this.probeAgain(logStart);
  }

  /**
   * Restarts probing from the last acknowledged entry, or from the start of the log if that is later. A follower that
   * has acknowledged little to this leader may still have most of the log, so it is probed before being offered a
   * snapshot.
   */
  probeAgain(logStart: number): void {
    this.#catchUp.reset();
    this.#probeFrom(Math.max(this.lastAcknowledgedIndex, logStart) + 1);
  }

  /** Measures whether the follower keeps up with a log that ends at `lastIndex`. Call on each periodic heartbeat. */
  tickCatchUp(now: number, lastIndex: number, electionTimeoutTicks: number): void {
    // The snapshot transfer is timed as a separate phase; the first log phase starts when it finishes.
    if (this.state === 'snapshot') return;
    if (this.state === 'probe' && !this.#catchUp.retainsLog) this.#catchUp.reset();
    else this.#catchUp.tick(now, this.matchIndex, lastIndex, electionTimeoutTicks);
  }

  /** A heartbeat response shows that the connection works, so allow another probe in case the last one was lost. */
  recordHeartbeatReply(): void {
    this.#probeSent = false;
  }

  #probeFrom(nextIndex: number): void {
    this.state = 'probe';
    this.nextIndex = nextIndex;
    this.pendingSnapshot = 0;
    this.#probeSent = false;
    this.readingBack = false;
    this.#inflights.clear();
  }
}

export interface FlowLimits {
  /** The maximum number of unacknowledged appends per follower. Bounds what must be resent after a lost connection. */
  readonly inflightMessagesMax: number;
  /**
   * The maximum unacknowledged entry bytes per follower. Bounds connection buffers and the follower's disk backlog. The
   * leader's own disk backlog has the same limit (see `proposalCapacityBytes`).
   */
  readonly inflightBytesMax: number;
}

/**
 * The window of unacknowledged appends to one follower, for flow control (§10.2.2). Named after etcd/raft's equivalent.
 */
export class Inflights {
  readonly #limits: FlowLimits;
  /** The last index and the size in bytes of each in-flight append, oldest first. */
  readonly #lastIndexes: number[] = [];
  readonly #byteSizes: number[] = [];
  #bytes = 0;

  constructor(limits: FlowLimits) {
    this.#limits = limits;
  }

  /** Bytes of entries in flight. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether the window is full, so that the next append must wait for an acknowledgment. */
  get isFull(): boolean {
    return this.#lastIndexes.length >= this.#limits.inflightMessagesMax || this.#bytes >= this.#limits.inflightBytesMax;
  }

  add(lastIndex: number, bytes: number): void {
    this.#lastIndexes.push(lastIndex);
    this.#byteSizes.push(bytes);
    this.#bytes += bytes;
  }

  /**
   * Frees all appends up to `index`. Acknowledgments are cumulative, so this covers appends whose responses were lost.
   */
  freeUpTo(index: number): void {
    let freed = 0;
    while (freed < this.#lastIndexes.length && (this.#lastIndexes[freed] as number) <= index) {
      this.#bytes -= this.#byteSizes[freed] as number;
      freed++;
    }
    if (freed === 0) return;
    this.#lastIndexes.splice(0, freed);
    this.#byteSizes.splice(0, freed);
  }

  /** Forgets all in-flight appends. */
  clear(): void {
    this.#lastIndexes.length = 0;
    this.#byteSizes.length = 0;
    this.#bytes = 0;
  }
}
