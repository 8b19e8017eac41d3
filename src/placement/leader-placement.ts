import { acceptsProposals } from '../raft/local-log.ts';
import { mostAdvancedVoter } from '../raft/replication.ts';
import { isQuorumOf } from '../raft/state/core.ts';
import type { CoreView, LeadershipView } from '../raft/state/core-view.ts';
import { NO_NODE, type NodeId, type TransferRequest } from '../raft/state/types.ts';

/**
 * Decides which node should lead. Raft is safe under any leader, so this is policy and stays outside the core: it reads
 * the core's state, and its only output is a `transferLeadership` input. Like the core, it is pure and counts time in
 * ticks. There are two rules, in order of priority:
 *
 *   `DiskRule`    leadership leaves a disk that is full, stalled or much slower than the others
 *   `WriteRule`   leadership moves to the follower that receives nearly all writes
 */
export class LeaderPlacement {
  readonly #core: CoreView;
  readonly #disk: DiskRule;
  readonly #writes: WriteRule;
  /** The leader state and tick that `afterStep` last saw. */
  #leading: LeadershipView | null = null;
  #now: number;

  /** `transfer` must pass the request to `Raft.step` synchronously. */
  constructor(core: CoreView, tickMs: number, transfer: Transfer) {
    this.#core = core;
    this.#now = core.now;
    this.#disk = new DiskRule(core, transfer);
    this.#writes = new WriteRule(core, tickMs, transfer);
  }

  /** Counts a write batch that the leader received from node `proposer`, which may be the leader itself. */
  countBatch(proposer: NodeId): void {
    this.#writes.countBatch(proposer);
  }

  /** Call after every step of the core. Both rules sample the leader's state once per tick. */
  afterStep(): void {
    const { leading, now } = this.#core;
    const hasTicked = now !== this.#now;
    this.#now = now;
    if (leading !== this.#leading) {
      this.#leading = leading;
      this.#disk.reset();
      this.#writes.reset();
    } else if (hasTicked && leading !== null) {
      this.#disk.tick(leading);
      this.#writes.tick(leading);
    }
  }
}

type Transfer = (request: TransferRequest) => void;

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
const WRITE_SLOWDOWN_MAX = 3;
/**
 * How many election timeouts a disk can lag if it is merely slow, or has already caused a transfer. Long enough to ride
 * out write bursts.
 */
const GRACE_TIMEOUTS = 10;

/** Whether the leader should transfer leadership because of its disk. `DiskRule` explains the conditions. */
export function shouldTransfer(health: DiskHealth, electionTimeoutTicks: number): boolean {
  const { backlog, quorumBacklog, stalledTicks, lastWriteTicks, behindTicks, isBacklogged, hasTransferred } = health;
  if (health.isFull) return true;
  if (2 * quorumBacklog >= backlog) return false;
  if (health.slowTicks > GRACE_TIMEOUTS * electionTimeoutTicks) return true;
  const isStalled = stalledTicks > Math.max(electionTimeoutTicks, WRITE_SLOWDOWN_MAX * lastWriteTicks);
  if (behindTicks > GRACE_TIMEOUTS * electionTimeoutTicks) return isStalled || isBacklogged;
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
class DiskRule {
  readonly #core: CoreView;
  readonly #transfer: Transfer;
  /** `log.persistedIndex` at the previous tick. */
  #persistedIndex = 0;
  /** The last tick at which the disk completed a write or was idle. */
  #progressAt = 0;
  /** The last tick at which the disk held every committed entry, or at which this rule requested a transfer. */
  #caughtUpAt = 0;
  /** These three are described in `DiskHealth`. */
  #lastWriteTicks = 0;
  #slowTicks = 0;
  #hasTransferred = false;

  constructor(core: CoreView, transfer: Transfer) {
    this.#core = core;
    this.#transfer = transfer;
  }

  /** Forgets the measurements of the previous term, but not `#hasTransferred`. */
  reset(): void {
    const { log, now } = this.#core;
    this.#persistedIndex = log.persistedIndex;
    this.#progressAt = now;
    this.#caughtUpAt = now;
    this.#lastWriteTicks = 0;
    this.#slowTicks = 0;
  }

  tick(leading: LeadershipView): void {
    const core = this.#core;
    const { log, now, options } = core;
    this.#trackProgress();
    const to = mostAdvancedVoter(core, leading);
    const successor = leading.progress.get(to);
    const blocksOthers = this.#progressAt < now && (successor?.readingBack === true || quorumAwaitsDisk(core, leading));
    if (!blocksOthers && log.commitIndex <= log.persistedIndex) this.#caughtUpAt = now;
    const isBacklogged = 2 * log.unpersistedBytes >= options.flow.inflightBytesMax;
    this.#slowTicks = Math.max(0, this.#slowTicks + (isBacklogged && log.commitIndex === log.lastIndex ? 1 : -1));
    if (leading.transfer !== null || successor?.hasRespondedWithin(options.electionTimeoutTicks, now) !== true) return;
    const health: DiskHealth = {
      isFull: core.diskFull && !core.clusterFull && !successor.diskFull,
      backlog: log.lastIndex - log.persistedIndex,
      quorumBacklog: blocksOthers ? 0 : log.lastIndex - log.commitIndex,
      stalledTicks: now - this.#progressAt,
      lastWriteTicks: this.#lastWriteTicks,
      behindTicks: now - this.#caughtUpAt,
      isBacklogged,
      slowTicks: this.#slowTicks,
      hasTransferred: this.#hasTransferred,
    };
    if (!shouldTransfer(health, options.electionTimeoutTicks)) return;
    this.#caughtUpAt = now;
    this.#slowTicks = 0;
    const reason = health.isFull ? 'fullDisk' : 'slowDisk';
    this.#transfer({ kind: 'transferLeadership', to, reason, force: blocksOthers });
    if (reason === 'slowDisk' && leading.transfer !== null) this.#hasTransferred = true;
  }

  #trackProgress(): void {
    const { log, now } = this.#core;
    const hasWritten = log.persistedIndex > this.#persistedIndex;
    if (hasWritten) this.#lastWriteTicks = now - this.#progressAt;
    if (hasWritten || log.persistedIndex === log.lastIndex) this.#progressAt = now;
    this.#persistedIndex = log.persistedIndex;
  }
}

/**
 * Whether commits are waiting for voters that need entries read back from the leader's disk: together with the voters
 * that have the whole log, they would form a quorum.
 */
function quorumAwaitsDisk({ configurations, log }: CoreView, { progress }: LeadershipView): boolean {
  return isQuorumOf(configurations.current, (id) => {
    const voter = progress.get(id);
    return voter?.readingBack === true || voter?.matchIndex === log.lastIndex;
  });
}

/** The minimum length of a measurement window, during which write batches are counted per proposer. */
const WINDOW_MS = 500;
/**
 * The minimum batches for a window to have a dominant writer. With fewer, one of two equal writers could win by chance.
 */
const WINDOW_BATCHES_MIN = 50;
/** The share of a window's batches that the winner must have proposed. */
const WINNER_SHARE_MIN = 0.9;
/** The number of consecutive windows that the same follower must win. */
const WINS_MIN = 2;
/**
 * A window with too few batches stays open as long as the leader had uncommitted entries for this share of it. A client
 * that writes back to back through a follower reaches 0.5 at any latency, because one of its two round trips is the
 * commit.
 */
const BUSY_SHARE_MIN = 0.25;
/** The minimum time between transfer attempts. Without it, two busy clients could move leadership back and forth. */
const COOLDOWN_MS = 10_000;

interface Window {
  readonly startedAt: number;
  /** The commit index at `startedAt`. */
  readonly commitIndex: number;
  readonly batchesByProposer: Map<NodeId, number>;
  batches: number;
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
class WriteRule {
  readonly #core: CoreView;
  readonly #tickMs: number;
  readonly #transfer: Transfer;
  #window: Window;
  /** The winner of the previous window, and how many consecutive windows it has won. */
  #winner: NodeId = NO_NODE;
  #wins = 0;
  #cooldownEndsAt = 0;

  constructor(core: CoreView, tickMs: number, transfer: Transfer) {
    this.#core = core;
    this.#tickMs = tickMs;
    this.#transfer = transfer;
    this.#window = openWindow(core);
  }

  /** Forgets the counts of the previous term, but not the cooldown. */
  reset(): void {
    this.#window = openWindow(this.#core);
    this.#winner = NO_NODE;
  }

  countBatch(proposer: NodeId): void {
    const window = this.#window;
    window.batches++;
    window.batchesByProposer.set(proposer, (window.batchesByProposer.get(proposer) ?? 0) + 1);
  }

  tick(leading: LeadershipView): void {
    const core = this.#core;
    const window = this.#window;
    if (core.log.commitIndex < core.log.lastIndex) window.busyTicks++;
    if (!acceptsProposals(core) || !this.#isOver(window)) return;
    this.#window = openWindow(core);
    const to = winnerOf(window);
    this.#wins = to === this.#winner ? this.#wins + 1 : 1;
    this.#winner = to;
    if (to === NO_NODE || to === core.id || this.#wins < WINS_MIN || core.now < this.#cooldownEndsAt) return;
    this.#cooldownEndsAt = core.now + COOLDOWN_MS / this.#tickMs;
    if (keepsUp(core, leading, to, window)) this.#transfer({ kind: 'transferLeadership', to, reason: 'writes' });
  }

  #isOver({ startedAt, batches, busyTicks }: Window): boolean {
    const ticks = this.#core.now - startedAt;
    if (ticks * this.#tickMs < WINDOW_MS) return false;
    return batches >= WINDOW_BATCHES_MIN || busyTicks < ticks * BUSY_SHARE_MIN;
  }
}

function openWindow({ now, log }: CoreView): Window {
  return { startedAt: now, commitIndex: log.commitIndex, batchesByProposer: new Map(), batches: 0, busyTicks: 0 };
}

/** The node that proposed nearly all of the window's batches, or `NO_NODE`. */
function winnerOf({ batches, batchesByProposer }: Window): NodeId {
  if (batches < WINDOW_BATCHES_MIN) return NO_NODE;
  for (const [proposer, count] of batchesByProposer) if (count >= batches * WINNER_SHARE_MIN) return proposer;
  return NO_NODE;
}

/**
 * Whether the follower's disk keeps up: its backlog is small, and it has synced what was committed before the window.
 * Otherwise leadership would follow the writes back to a node that has just given it up because of its slow disk.
 */
function keepsUp({ options }: CoreView, leading: LeadershipView, follower: NodeId, window: Window): boolean {
  const progress = leading.progress.get(follower);
  if (progress?.state !== 'replicate') return false;
  return 2 * progress.inflightBytes < options.flow.inflightBytesMax && progress.matchIndex >= window.commitIndex;
}
