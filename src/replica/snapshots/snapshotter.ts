import { encodeConfiguration } from '../../raft/state/configuration.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { SnapshotHead, SnapshotInfo, SnapshotWriter, TemporarySnapshot } from '../../storage/snapshots/types.ts';
import type { Applier } from '../applying/applier.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import type { Loop } from '../node-loop.ts';

/**
 * Decides when this node takes a snapshot, writes it, and then compacts the log, keeping a tail and any entries that a
 * snapshot transfer still needs. The other files in this module send, receive and load snapshots:
 *
 *   state ─▶ snapshotter.ts ─▶ file ─▶ server.ts ═ network ═▶ fetcher.ts ─▶ file ─▶ state-loader.ts ─▶ state
 *                  └─▶ temporary file ─▶ backup.ts
 */

/** Delay before retrying a snapshot that failed on a full disk, so that the disk is not immediately filled again. */
const DISK_FULL_RETRY_MS = 10_000;
/**
 * Staggers snapshots across nodes, which would otherwise all reach the size threshold together. The first voter takes
 * its snapshot at this fraction of the threshold, and the last voter at the full threshold.
 */
const STAGGERED_THRESHOLD_FRACTION_MIN = 0.75;

/**
 * How often the log is compacted. Doing it after every entry would be too costly, since finding the tail scans
 * thousands of entries.
 */
const COMPACTION_INTERVAL_MS = 1000;

export class Snapshotter extends Component<ContextWithMutable<'snapshots' | 'stateMachine' | 'wal'>> {
  readonly #applier: Pick<Applier, 'bytesApplied'>;
  #isWriting = false;
  /** The value of `Applier.bytesApplied` at the newest snapshot. Negative if that snapshot predates this process. */
  #bytesAppliedAtLastSnapshot: number;
  #retryAtMs = Number.NEGATIVE_INFINITY;
  #compactedAtMs = Number.NEGATIVE_INFINITY;

  /** @param bytesSince size of the log after the newest snapshot */
  constructor(
    context: ContextWithMutable<'snapshots' | 'stateMachine' | 'wal'>,
    loop: Loop,
    applier: Pick<Applier, 'bytesApplied'>,
    bytesSince: number,
  ) {
    super(context, loop);
    this.#applier = applier;
    this.#bytesAppliedAtLastSnapshot = -bytesSince;
  }

  get isRunning(): boolean {
    return this.#isWriting && this.loop.stopReason === null;
  }

  /** Whether a snapshot can start now: no other is being written, and no entry is partially applied. */
  get canStart(): boolean {
    return !this.#isWriting && this.context.stateMachine.isAtEntryBoundary;
  }

  override onEntriesApplied(): void {
    this.#startIfDue();
  }

  #startIfDue(): void {
    if (this.canStart && this.#isDue()) this.#start();
  }

  #isDue(): boolean {
    const bytesSince = this.#applier.bytesApplied - this.#bytesAppliedAtLastSnapshot;
    const isNeeded = this.#wasNewestSnapshotLost() || bytesSince >= this.#thresholdBytes();
    return isNeeded && this.context.clock.monotonicMs() >= this.#retryAtMs;
  }

  /** Compacts periodically, because followers may need less of the log by now or a lagging WAL may have caught up. */
  override onTimer(nowMs: number): void {
    this.#startIfDue();
    if (nowMs - this.#compactedAtMs >= COMPACTION_INTERVAL_MS) this.#compact();
  }

  /** Has the core discard its log up to the newest snapshot, except for a tail, and then compacts the WAL to match. */
  #compact(): void {
    const { wal, limits, clock, snapshots } = this.context;
    this.#compactedAtMs = clock.monotonicMs();
    const newest = snapshots.newest?.index ?? 0;
    const isDone = newest <= this.core.log.snapshotIndex;
    const index = isDone ? newest : Math.min(newest, wal.indexBeforeTail(limits.logTailBytes));
    this.loop.step({ kind: 'compact', index });
    this.loop.runInBackground(wal.compact(this.core.log.snapshotIndex, this.#thresholdBytes()));
  }

  /**
   * Whether the newest snapshot turned out to be corrupt. The log before it may be gone, so a replacement is needed
   * even without new entries.
   */
  #wasNewestSnapshotLost(): boolean {
    return (this.context.snapshots.newest?.index ?? 0) < (this.core.snapshot?.index ?? 0);
  }

  #thresholdBytes(): number {
    const { limits, snapshots } = this.context;
    const { core } = this;
    const { voters } = core.configurations.current;
    const position = Math.max(0, voters.indexOf(core.id));
    const fraction =
      STAGGERED_THRESHOLD_FRACTION_MIN +
      ((1 - STAGGERED_THRESHOLD_FRACTION_MIN) * position) / Math.max(1, voters.length - 1);
    // Let the log grow to the size of the snapshot, since rewriting a large state more often costs more than it saves.
    return fraction * Math.max(limits.snapshotLogBytes, snapshots.newest?.byteLength ?? 0);
  }

  override onSnapshotInstalled(): void {
    this.#bytesAppliedAtLastSnapshot = this.#applier.bytesApplied;
  }

  /**
   * Starts a snapshot for a backup; requires `canStart`. It goes to a temporary file, because `undo` replays the log
   * from the stored snapshot, and so cannot reach past a new one. It is canceled once `isWanted` returns false.
   *
   * A regular snapshot that is due is taken instead. Otherwise one backup after another could let the log grow forever.
   * @param onEnd is always called, with the temporary file if there is one
   */
  startForBackup(isWanted: () => boolean, onEnd: (file: TemporarySnapshot | null) => void): void {
    if (this.#isDue()) {
      this.#start(() => onEnd(null));
      return;
    }
    const { context, loop } = this;
    const startedMs = context.clock.monotonicMs();
    this.#isWriting = true;
    const writing = writeStateSnapshot(context, loop, (head) => context.snapshots.writeTemporary(head), isWanted);
    loop.runInBackground(writing, (outcome) => {
      this.#isWriting = false;
      if (outcome === 'diskFull') context.logger.warn({}, 'disk full: no backup taken');
      else if (outcome !== 'abandoned') this.#report(outcome.info, startedMs, { isTemporary: true });
      onEnd(typeof outcome === 'string' ? null : outcome);
    });
  }

  #start(onEnd = () => {}): void {
    const index = this.context.stateMachine.appliedIndex;
    const bytesAtStart = this.#applier.bytesApplied;
    const startedMs = this.context.clock.monotonicMs();
    this.#isWriting = true;
    const writing = writeStateSnapshot(this.context, this.loop, (head) => this.context.snapshots.write(head));
    this.loop.runInBackground(writing, (outcome) => {
      this.#isWriting = false;
      onEnd();
      if (outcome === 'diskFull') this.#postponeAfterDiskFull();
      // A newer snapshot may have been fetched in the meantime. The core learns of that one when it is installed.
      else if (outcome !== 'abandoned' && outcome.index === index)
        this.#finishSnapshot(outcome, bytesAtStart, startedMs);
    });
  }

  #finishSnapshot(info: SnapshotInfo, bytesAtStart: number, startedMs: number): void {
    this.#report(info, startedMs);
    this.#bytesAppliedAtLastSnapshot = bytesAtStart;
    this.loop.step({ kind: 'snapshotStored', index: info.index, term: info.term });
    this.#compact();
  }

  #report({ index, byteLength }: SnapshotInfo, startedMs: number, fields: { readonly isTemporary?: true } = {}): void {
    const { clock, metrics, logger } = this.context;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    metrics.snapshots.recordMs(tookMs);
    logger.info({ index, bytes: byteLength, tookMs, ...fields }, 'took a snapshot');
  }

  #postponeAfterDiskFull(): void {
    this.#retryAtMs = this.context.clock.monotonicMs() + DISK_FULL_RETRY_MS;
    this.context.logger.warn({ retryMs: DISK_FULL_RETRY_MS }, 'disk full: no snapshot taken; retrying later');
  }
}

/** The result of writing a snapshot. A full disk is not fatal, because nothing depends on an unfinished snapshot. */
type WriteOutcome<Result> = Result | 'abandoned' | 'diskFull';

/**
 * Writes a snapshot of the state as of this call, one chunk per event loop iteration. No entry may be partially
 * applied. Everything needed from the core is captured before the first `await`.
 */
async function writeStateSnapshot<Result>(
  context: ContextWithMutable<'stateMachine'>,
  loop: Loop,
  startWriting: (head: SnapshotHead) => Promise<SnapshotWriter<Result>>,
  isWanted = () => true,
): Promise<WriteOutcome<Result>> {
  const { stateMachine, observer, limits } = context;
  const { log, configurations } = loop.core;
  const index = stateMachine.appliedIndex;
  const term = log.termAt(index);
  const members = configurations.asOf(index);
  // A new node may not have received a configuration entry yet.
  if (members.voters.length === 0) return 'abandoned';
  const head = { index, term, configuration: encodeConfiguration(members, 0), logDigest: log.digestAt(index) };
  observer?.beforeSnapshot(index);
  // This cancels any digest that `StateCheck` is computing, because the state supports only one iterator at a time.
  const iterator = stateMachine.beginSnapshot();
  let writer: SnapshotWriter<Result> | null = null;
  try {
    writer = await startWriting(head);
    for (;;) {
      await loop.waitForTimeSlice();
      // Installing a snapshot from the leader closes the iterator.
      if (!iterator.isOpen || !isWanted()) break;
      const chunk = iterator.next(limits.snapshotChunkBytes);
      if (chunk === null) return await writer.finish();
      await writer.write(chunk);
    }
    await writer.abandon();
    return 'abandoned';
  } catch (error) {
    await writer?.abandon().catch(() => {});
    if (isDiskFull(error)) return 'diskFull';
    throw error;
  } finally {
    iterator.close();
  }
}
