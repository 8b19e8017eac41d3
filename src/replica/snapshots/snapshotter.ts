import type { SnapshotInfo } from '../../storage/snapshots/types.ts';
import type { Applier } from '../applying/applier.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Changes } from '../parts.ts';
import { writeState } from './state-writer.ts';

/**
 * This folder takes, sends and receives snapshots. The state of a received one is installed by `Applier`.
 *
 *   own state ─▶ state-writer.ts ─▶ file ─▶ server.ts ═ bulk link ═▶ fetcher.ts ─▶ file ─▶ state-loader.ts ─▶ state
 *                                    └───▶ backup.ts
 *
 * In each of them, the work on files is an `async` function that changes nothing of the core. `loop.background` brings
 * its result back as an action.
 *
 * Here it is decided when this node takes a snapshot, and which part of the log goes then.
 *
 *   enough log since the last ─▶ state-writer.ts ─▶ durable ─▶ compact: all but a tail, and what a transfer needs
 */

/** After a snapshot that found the disk full: long enough not to fill it again at once. */
const RETRY_MS = 10_000;
/**
 * Nodes apply the same log at the same time. The first in line takes its snapshot at this share of the limit, the last
 * at all of it, so that they don't all write theirs at once.
 */
const EARLIEST_SHARE = 0.75;

/** How often the log is compacted: to measure its tail is to look at each entry in it, some thousands. */
const COMPACTION_INTERVAL_MS = 1000;

export class Snapshotter extends Component<Changes<'snapshots' | 'stateMachine' | 'wal'>> {
  readonly #applier: Pick<Applier, 'bytesApplied'>;
  /** The snapshot that is being written. */
  #running: Promise<void> | null = null;
  /** `Applier.bytesApplied` as of the newest snapshot. Negative if the snapshot is older than this process. */
  #bytesAtSnapshot: number;
  #notBeforeMs = Number.NEGATIVE_INFINITY;
  #compactedAtMs = Number.NEGATIVE_INFINITY;

  /** @param bytesSince the length of the log behind the newest snapshot */
  constructor(
    parts: Changes<'snapshots' | 'stateMachine' | 'wal'>,
    loop: Loop,
    applier: Pick<Applier, 'bytesApplied'>,
    bytesSince: number,
  ) {
    super(parts, loop);
    this.#applier = applier;
    this.#bytesAtSnapshot = -bytesSince;
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  override entriesApplied(): void {
    this.#beginIfDue();
  }

  get #mayBegin(): boolean {
    return this.#running === null && this.parts.stateMachine.isWhole;
  }

  #beginIfDue(): void {
    if (!this.#mayBegin) return;
    const bytesSince = this.#applier.bytesApplied - this.#bytesAtSnapshot;
    const isDue = this.#newestIsMissing() || bytesSince >= this.#thresholdBytes();
    if (isDue && this.parts.clock.monotonicMs() >= this.#notBeforeMs) void this.#begin();
  }

  /** Compacts again, because a follower may need less of the log by now, and a log file that lagged has caught up. */
  override timePassed(nowMs: number): void {
    this.#beginIfDue();
    if (nowMs - this.#compactedAtMs >= COMPACTION_INTERVAL_MS) this.#compact();
  }

  /** Asks the core to drop its log up to the newest snapshot, but for a tail. The log file drops what the core has. */
  #compact(): void {
    const { wal, limits, clock, snapshots } = this.parts;
    this.#compactedAtMs = clock.monotonicMs();
    const newest = snapshots.newest?.index ?? 0;
    const isDone = newest <= this.core.log.snapshotIndex;
    const index = isDone ? newest : Math.min(newest, wal.indexBehind(limits.logTailBytes));
    this.loop.enqueue({ kind: 'compact', index }, () => {
      wal.compact(this.core.log.snapshotIndex, this.#thresholdBytes()).catch((error) => this.loop.fail(error));
    });
  }

  /**
   * Whether the newest snapshot was found damaged. The log may lack entries
   * before it, so another is needed even without new entries.
   */
  #newestIsMissing(): boolean {
    return (this.parts.snapshots.newest?.index ?? 0) < (this.core.snapshot?.index ?? 0);
  }

  #thresholdBytes(): number {
    const { limits, snapshots } = this.parts;
    const { core } = this;
    const { voters } = core.configurations.current;
    const place = Math.max(0, voters.indexOf(core.id));
    const share = EARLIEST_SHARE + ((1 - EARLIEST_SHARE) * place) / Math.max(1, voters.length - 1);
    // Writing a large state again for every little log would cost more than the log.
    return share * Math.max(limits.snapshotLogBytes, snapshots.newest?.byteLength ?? 0);
  }

  /**
   * A snapshot that holds all that is applied now. Null if the disk is full, the node belongs to no cluster or has
   * ended, or it is not wanted any more.
   */
  async take(isWanted = () => true): Promise<SnapshotInfo | null> {
    const { snapshots, stateMachine } = this.parts;
    const wanted = stateMachine.appliedIndex;
    // A received snapshot that has replaced the state meanwhile holds what is wanted, too.
    const isThere = () => (snapshots.newest?.index ?? -1) >= wanted;
    // The state of a node that is out of service may be wrong.
    while (this.loop.ended === null && isWanted()) {
      if (isThere()) return snapshots.newest;
      if (this.#mayBegin) {
        await this.#begin(isWanted);
        if (!isThere()) break;
      } else await (this.#running ?? this.#endOfTurn());
    }
    return null;
  }

  #endOfTurn(): Promise<void> {
    return new Promise((resolve) => this.parts.clock.endOfTurn(resolve));
  }

  override snapshotInstalled(): void {
    this.#bytesAtSnapshot = this.#applier.bytesApplied;
  }

  /** A snapshot for a backup is abandoned once `isWanted` returns false. */
  #begin(isWanted = () => true): Promise<void> {
    const index = this.parts.stateMachine.appliedIndex;
    const bytesAtBegin = this.#applier.bytesApplied;
    const startedMs = this.parts.clock.monotonicMs();
    const done = this.loop.background(writeState(this.parts, this.loop, isWanted), (outcome) => {
      if (outcome === 'diskFull') this.#putOff();
      // A snapshot that was fetched meanwhile may reach further. The core hears of that once its state is installed.
      else if (outcome !== 'abandoned' && outcome.index === index) this.#taken(outcome, bytesAtBegin, startedMs);
    });
    this.#running = done.then(() => {
      this.#running = null;
    });
    return this.#running;
  }

  #taken({ index, term, byteLength }: SnapshotInfo, bytesAtBegin: number, startedMs: number): void {
    const { clock, metrics, logger } = this.parts;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    metrics.snapshots.recordMs(tookMs);
    logger.info({ index, bytes: byteLength, tookMs }, 'took a snapshot');
    this.#bytesAtSnapshot = bytesAtBegin;
    this.loop.enqueue({ kind: 'snapshotStored', index, term });
    this.#compact();
  }

  #putOff(): void {
    this.#notBeforeMs = this.parts.clock.monotonicMs() + RETRY_MS;
    this.parts.logger.warn({ retryMs: RETRY_MS }, 'disk full: no snapshot taken; retrying later');
  }
}
