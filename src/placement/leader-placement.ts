import { acceptsProposals } from '../raft/local-log.ts';
import { mostAdvancedVoter } from '../raft/replication.ts';
import { isQuorumOf } from '../raft/state/core.ts';
import type { CoreView, LeadershipView } from '../raft/state/core-view.ts';
import { NO_NODE, type NodeId, type TransferRequest } from '../raft/state/types.ts';
import { SlowNodes } from './slow-nodes.ts';

/**
 * Decides which node should lead. Raft is safe under any leader, so this is policy and stays outside the core: it reads
 * the core's state, and its only output is a `transferLeadership` input. Like the core, it is pure and counts time in
 * ticks. There are three rules, in order of priority:
 *
 *   `DiskHealthRule`       leadership leaves a disk that is full, stalled or much slower than the others
 *   `SlowLeaderRule`       leadership leaves a node that reaches a majority much more slowly than another
 *   `DominantWriterRule`   leadership moves to the follower that receives nearly all writes
 */
export class LeaderPlacement {
  readonly #core: CoreView;
  readonly #diskRule: DiskHealthRule;
  readonly #slowRule: SlowLeaderRule;
  readonly #writerRule: DominantWriterRule;
  /** The leader state and tick that `afterStep` last saw. */
  #lastSeenLeadership: LeadershipView | null = null;
  #lastSeenTick: number;

  /** `transfer` must pass the request to `Raft.step` synchronously. */
  constructor(core: CoreView, tickMs: number, transfer: RequestTransfer, slowNodes = new SlowNodes()) {
    this.#core = core;
    this.#lastSeenTick = core.now;
    this.#diskRule = new DiskHealthRule(core, tickMs, transfer, slowNodes);
    this.#slowRule = new SlowLeaderRule(core, tickMs, transfer, slowNodes);
    this.#writerRule = new DominantWriterRule(core, tickMs, transfer, slowNodes);
  }

  /** Counts a write batch that the leader received from node `proposer`, which may be the leader itself. */
  countBatch(proposer: NodeId): void {
    this.#writerRule.countBatch(proposer);
  }

  /** Call after every step of the core. The rules sample the leader's state once per tick. */
  afterStep(): void {
    const { leading, now } = this.#core;
    const hasTicked = now !== this.#lastSeenTick;
    this.#lastSeenTick = now;
    if (leading !== this.#lastSeenLeadership) {
      this.#lastSeenLeadership = leading;
      this.#diskRule.reset();
      this.#writerRule.reset();
    } else if (hasTicked && leading !== null) {
      this.#diskRule.tick(leading);
      this.#slowRule.tick(leading);
      this.#writerRule.tick(leading);
    }
  }
}

type RequestTransfer = (request: TransferRequest) => void;

abstract class Rule {
  protected readonly core: CoreView;
  protected readonly tickMs: number;
  protected readonly requestTransfer: RequestTransfer;
  protected readonly slowNodes: SlowNodes;

  constructor(core: CoreView, tickMs: number, requestTransfer: RequestTransfer, slowNodes: SlowNodes) {
    this.core = core;
    this.tickMs = tickMs;
    this.requestTransfer = requestTransfer;
    this.slowNodes = slowNodes;
  }
}

/** How the leader's disk compares with those of its followers. */
export interface DiskHealth {
  /** The leader's disk is full, while the disks of a quorum, including the successor's, have free space. */
  readonly isFull: boolean;
  /** The number of entries that the leader has not synced, and the number that a quorum has not. */
  readonly backlog: number;
  readonly quorumBacklog: number;
  /** How long the disk has had pending entries without completing a write. */
  readonly stalledTicks: number;
  /** How long the disk's last completed write took. */
  readonly lastWriteTicks: number;
  /** How long the followers have been continuously ahead of the leader's disk. */
  readonly behindTicks: number;
  /** The unsynced backlog has reached half of its limit, which leaves time to transfer before backpressure sets in. */
  readonly isBacklogged: boolean;
  /**
   * Incremented on each tick when the disk is backlogged although a quorum has the whole log; otherwise decremented.
   */
  readonly slowTicks: number;
  /** This process has already transferred leadership once because of its disk. */
  readonly hasTransferred: boolean;
}

/** A write counts as stalled only after this multiple of the previous write's duration, since write times vary. */
const STALLED_WRITE_DURATION_FACTOR = 3;
/**
 * How many election timeouts a disk can lag if it is merely slow, or has already caused a transfer. Long enough to ride
 * out write bursts.
 */
const SLOW_DISK_GRACE_ELECTION_TIMEOUTS = 10;

/** Whether the leader should transfer leadership because of its disk. `DiskHealthRule` explains the conditions. */
export function shouldTransfer(health: DiskHealth, electionTimeoutTicks: number): boolean {
  const { backlog, quorumBacklog, stalledTicks, lastWriteTicks, behindTicks, isBacklogged, hasTransferred } = health;
  if (health.isFull) return true;
  if (2 * quorumBacklog >= backlog) return false;
  if (health.slowTicks > SLOW_DISK_GRACE_ELECTION_TIMEOUTS * electionTimeoutTicks) return true;
  const isStalled = stalledTicks > Math.max(electionTimeoutTicks, STALLED_WRITE_DURATION_FACTOR * lastWriteTicks);
  if (behindTicks > SLOW_DISK_GRACE_ELECTION_TIMEOUTS * electionTimeoutTicks) return isStalled || isBacklogged;
  return isStalled && !hasTransferred && 2 * behindTicks > stalledTicks + electionTimeoutTicks;
}

/**
 * Transfers leadership if the leader's disk is full, stalled or much slower than those of a quorum of other nodes,
 * which can commit without it. Without such a quorum, writes and elections would wait for this disk whichever node
 * leads. The rule has three properties:
 *
 * - *Leadership moves off a bad disk in bounded time.* A stalled disk gets one election timeout to catch up, plus the
 *   time that the followers needed, and longer if its previous write was also slow. A disk that is merely slow gets ten
 *   election timeouts once its backlog has grown. If it catches up between write bursts, `slowTicks` still counts the
 *   time that the followers spend idle during each burst.
 * - *Leadership is stable among equally fast disks.* If all disks slow down together, the followers soon have the same
 *   backlog. If they happened to have just finished their writes, each node transfers by mistake at most once, because
 *   afterward it always waits ten election timeouts. An equally fast follower is also never idle for half of the time
 *   that the leader needs for the same bytes.
 * - *Leadership never moves to a worse disk.* The successor has the longest log, so it has every committed entry,
 *   including those that this disk lacks. If this disk is full, the successor's has free space.
 */
class DiskHealthRule extends Rule {
  /** `log.persistedIndex` at the previous tick. */
  #previousPersistedIndex = 0;
  /** The last tick at which the disk completed a write or was idle. */
  #lastProgressTick = 0;
  /** The last tick at which the disk held every committed entry, or at which this rule requested a transfer. */
  #lastCaughtUpTick = 0;
  /** These three are described in `DiskHealth`. */
  #lastWriteTicks = 0;
  #slowTicks = 0;
  #hasTransferred = false;

  /** Forgets the measurements of the previous term, but not `#hasTransferred`. */
  reset(): void {
    const { log, now } = this.core;
    this.#previousPersistedIndex = log.persistedIndex;
    this.#lastProgressTick = now;
    this.#lastCaughtUpTick = now;
    this.#lastWriteTicks = 0;
    this.#slowTicks = 0;
  }

  tick(leading: LeadershipView): void {
    const core = this.core;
    const { log, now, options } = core;
    this.#trackProgress();
    const to = mostAdvancedVoter(core, leading);
    const successor = leading.progress.get(to);
    const blocksOthers =
      this.#lastProgressTick < now && (successor?.readingBack === true || isQuorumWaitingForDiskReads(core, leading));
    if (!blocksOthers && log.commitIndex <= log.persistedIndex) this.#lastCaughtUpTick = now;
    const isBacklogged = 2 * log.unpersistedBytes >= options.flow.inflightBytesMax;
    this.#slowTicks = Math.max(0, this.#slowTicks + (isBacklogged && log.commitIndex === log.lastIndex ? 1 : -1));
    if (leading.transfer !== null || successor?.hasRespondedWithin(options.electionTimeoutTicks, now) !== true) return;
    const health: DiskHealth = {
      isFull: core.diskFull && !core.clusterFull && !successor.diskFull,
      backlog: log.lastIndex - log.persistedIndex,
      quorumBacklog: blocksOthers ? 0 : log.lastIndex - log.commitIndex,
      stalledTicks: now - this.#lastProgressTick,
      lastWriteTicks: this.#lastWriteTicks,
      behindTicks: now - this.#lastCaughtUpTick,
      isBacklogged,
      slowTicks: this.#slowTicks,
      hasTransferred: this.#hasTransferred,
    };
    // A node that is short of CPU time also learns late that its writes have completed.
    if (!shouldTransfer(health, options.electionTimeoutTicks + core.graceTicks)) return;
    this.#lastCaughtUpTick = now;
    this.#slowTicks = 0;
    const reason = health.isFull ? 'fullDisk' : 'slowDisk';
    this.requestTransfer({ kind: 'transferLeadership', to, reason, force: blocksOthers });
    if (reason === 'slowDisk' && leading.transfer !== null) this.#hasTransferred = true;
  }

  #trackProgress(): void {
    const { log, now } = this.core;
    const hasWritten = log.persistedIndex > this.#previousPersistedIndex;
    if (hasWritten) this.#lastWriteTicks = now - this.#lastProgressTick;
    if (hasWritten || log.persistedIndex === log.lastIndex) this.#lastProgressTick = now;
    this.#previousPersistedIndex = log.persistedIndex;
  }
}

/**
 * Whether commits are waiting for voters that need entries read back from the leader's disk: together with the voters
 * that have the whole log, they would form a quorum.
 */
function isQuorumWaitingForDiskReads({ configurations, log }: CoreView, { progress }: LeadershipView): boolean {
  return isQuorumOf(configurations.current, (id) => {
    const voter = progress.get(id);
    return voter?.readingBack === true || voter?.matchIndex === log.lastIndex;
  });
}

/** The first wait between a node's attempts, which then doubles. Some slowness follows the leadership to any node. */
const SLOW_LEADER_BACKOFF_MS_MIN = 30_000;
/** The longest wait. It starts over once twice this time has passed without an attempt. */
const SLOW_LEADER_BACKOFF_MS_MAX = 30 * 60_000;

/**
 * Transfers leadership away from a slow node. Four rules prevent flapping:
 *
 * - A busy node (`node/workload.ts`) is never slow, because its load would follow the leadership.
 * - A node's transfers are 30 seconds apart, doubling up to 30 minutes.
 * - `DominantWriterRule` avoids a node that was slow within the last minute.
 * - A node that `DiskHealthRule` has left because of its slow disk declines leadership for ten minutes.
 */
class SlowLeaderRule extends Rule {
  #attemptTick = Number.NEGATIVE_INFINITY;
  #backoffMs = 0;

  tick(leading: LeadershipView): void {
    const core = this.core;
    const waitedMs = (core.now - this.#attemptTick) * this.tickMs;
    if (waitedMs < this.#backoffMs || leading.transfer !== null) return;
    for (const to of this.slowNodes.successorsOf(core.id)) {
      const isLogSent = leading.progress.get(to)?.nextIndex === core.log.lastIndex + 1;
      if (!isLogSent || !isFollowerKeepingUp(core, leading, to, core.log.commitIndex)) continue;
      // The entries arrive before the request to campaign. Their acknowledgment could miss the transfer's deadline.
      this.requestTransfer({ kind: 'transferLeadership', to, reason: 'slowNode', force: true });
      if (leading.transfer === null) continue;
      const isRepeat = waitedMs < 2 * SLOW_LEADER_BACKOFF_MS_MAX;
      this.#backoffMs = isRepeat
        ? Math.min(2 * this.#backoffMs, SLOW_LEADER_BACKOFF_MS_MAX)
        : SLOW_LEADER_BACKOFF_MS_MIN;
      this.#attemptTick = core.now;
      return;
    }
  }
}

/** The minimum length of a measurement window, during which write batches are counted per proposer. */
const MEASUREMENT_WINDOW_MS_MIN = 500;
/**
 * The minimum batches for a window to have a dominant writer. With fewer, one of two equal writers could win by chance.
 */
const WINDOW_BATCHES_MIN = 50;
/** The share of a window's batches that the winner must have proposed. */
const DOMINANT_WRITER_SHARE_MIN = 0.9;
/** The number of consecutive windows that the same follower must win. */
const DOMINATED_WINDOWS_MIN = 2;
/**
 * A window with too few batches stays open as long as the leader had uncommitted entries for this share of it. A client
 * that writes back to back through a follower reaches 0.5 at any latency, because one of its two round trips is the
 * commit.
 */
const BUSY_TIME_SHARE_TO_EXTEND_WINDOW = 0.25;
/** The minimum time between transfer attempts. Without it, two busy clients could move leadership back and forth. */
const TRANSFER_COOLDOWN_MS = 10_000;

interface MeasurementWindow {
  readonly startTick: number;
  /** The commit index at `startedAt`. */
  readonly commitIndex: number;
  readonly batchesByProposer: Map<NodeId, number>;
  batchCount: number;
  /** The number of ticks during which the leader had uncommitted entries. */
  busyTicks: number;
}

/**
 * Transfers leadership to the follower that proposes nearly all writes, because a write takes two network round trips
 * through a follower and one at the leader.
 *
 * A transfer pauses writes briefly, so it must not flap. It therefore takes the same evidence on every network: two
 * consecutive windows of at least 50 batches, each dominated by the same follower. A slow network only makes the
 * windows longer. Occasional writes never add up to a transfer, because a window that is mostly idle is discarded.
 */
class DominantWriterRule extends Rule {
  #window = openWindow(this.core);
  /** The winner of the previous window, and how many consecutive windows it has won. */
  #dominantWriter: NodeId = NO_NODE;
  #dominatedWindows = 0;
  #cooldownEndTick = 0;

  /** Forgets the counts of the previous term, but not the cooldown. */
  reset(): void {
    this.#window = openWindow(this.core);
    this.#dominantWriter = NO_NODE;
  }

  countBatch(proposer: NodeId): void {
    const window = this.#window;
    window.batchCount++;
    window.batchesByProposer.set(proposer, (window.batchesByProposer.get(proposer) ?? 0) + 1);
  }

  tick(leading: LeadershipView): void {
    const core = this.core;
    const window = this.#window;
    if (core.log.commitIndex < core.log.lastIndex) window.busyTicks++;
    if (!acceptsProposals(core) || !this.#isWindowComplete(window)) return;
    this.#window = openWindow(core);
    const to = findDominantWriter(window);
    this.#dominatedWindows = to === this.#dominantWriter ? this.#dominatedWindows + 1 : 1;
    this.#dominantWriter = to;
    if (
      to === NO_NODE ||
      to === core.id ||
      this.slowNodes.isSuspect(to) ||
      this.#dominatedWindows < DOMINATED_WINDOWS_MIN ||
      core.now < this.#cooldownEndTick
    )
      return;
    this.#cooldownEndTick = core.now + TRANSFER_COOLDOWN_MS / this.tickMs;
    if (isFollowerKeepingUp(core, leading, to, window.commitIndex))
      this.requestTransfer({ kind: 'transferLeadership', to, reason: 'writes' });
  }

  #isWindowComplete({ startTick, batchCount, busyTicks }: MeasurementWindow): boolean {
    const ticks = this.core.now - startTick;
    if (ticks * this.tickMs < MEASUREMENT_WINDOW_MS_MIN) return false;
    return batchCount >= WINDOW_BATCHES_MIN || busyTicks < ticks * BUSY_TIME_SHARE_TO_EXTEND_WINDOW;
  }
}

function openWindow({ now, log }: CoreView): MeasurementWindow {
  return { startTick: now, commitIndex: log.commitIndex, batchesByProposer: new Map(), batchCount: 0, busyTicks: 0 };
}

/** The node that proposed nearly all of the window's batches, or `NO_NODE`. */
function findDominantWriter({ batchCount, batchesByProposer }: MeasurementWindow): NodeId {
  if (batchCount < WINDOW_BATCHES_MIN) return NO_NODE;
  for (const [proposer, count] of batchesByProposer)
    if (count >= batchCount * DOMINANT_WRITER_SHARE_MIN) return proposer;
  return NO_NODE;
}

/**
 * Whether the follower's disk keeps up: its backlog is small, and it has synced the log up to `index`.
 * Otherwise leadership would follow the writes back to a node that has just given it up because of its slow disk.
 */
function isFollowerKeepingUp({ options }: CoreView, leading: LeadershipView, follower: NodeId, index: number): boolean {
  const progress = leading.progress.get(follower);
  if (progress?.state !== 'replicate') return false;
  return 2 * progress.inflightBytes < options.flow.inflightBytesMax && progress.matchIndex >= index;
}
