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
 * Here it is decided when this node takes a snapshot, and which part of the log goes then.
 *
 *   enough log since the last ─▶ state-writer.ts ─▶ durable ─▶ compact: all but a tail, and what a transfer needs
 */

/** After a snapshot that found the disk full: long enough not to fill it again at once. */
const RETRY_MS = 10_000;
/**
 * Staggers the snapshots of the nodes, which apply the same log at the same time: the first voter takes its snapshot at
 * this share of the limit, the last one at the limit.
 */
const EARLIEST_SHARE = 0.75;

/** How often the log is compacted. Not at each entry, because finding the tail visits thousands of entries. */
const COMPACTION_INTERVAL_MS = 1000;

/** Somebody waits for a snapshot that holds the entry at `index`, for a backup. */
interface Request {
  readonly index: number;
  readonly isWanted: () => boolean;
  /** A snapshot that was begun for it is over, with or without success. */
  wasTried: boolean;
}

export class Snapshotter extends Component<Changes<'snapshots' | 'stateMachine' | 'wal'>> {
  readonly #applier: Pick<Applier, 'bytesApplied'>;
  readonly #requests = new Set<Request>();
  #isWriting = false;
  /** `Applier.bytesApplied` as of the newest snapshot. Negative if the snapshot is older than this process. */
  #bytesAtSnapshot: number;
  #notBeforeMs = Number.NEGATIVE_INFINITY;
  #compactedAtMs = Number.NEGATIVE_INFINITY;

  /** @param bytesSince the length of the log after the newest snapshot */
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
    return this.#isWriting && this.loop.ended === null;
  }

  override entriesApplied(): void {
    this.#beginIfDue();
  }

  #beginIfDue(): void {
    if (this.#isWriting || !this.parts.stateMachine.isWhole) return;
    const bytesSince = this.#applier.bytesApplied - this.#bytesAtSnapshot;
    const isNeeded = this.#newestIsMissing() || bytesSince >= this.#thresholdBytes();
    const isDue = isNeeded && this.parts.clock.monotonicMs() >= this.#notBeforeMs;
    if (!isDue && this.#requests.size === 0) return;
    const requests = [...this.#requests].filter((request) => this.#isOpen(request));
    // A snapshot that only backups want is abandoned when they no longer do.
    if (isDue || requests.length > 0) this.#begin(requests, () => isDue || requests.some(({ isWanted }) => isWanted()));
  }

  /** A backup may have waited for another snapshot to end. */
  override endTurn(): void {
    if (this.#requests.size > 0) this.#beginIfDue();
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
    this.loop.step({ kind: 'compact', index });
    this.loop.background(wal.compact(this.core.log.snapshotIndex, this.#thresholdBytes()));
  }

  /**
   * Whether the newest snapshot was found damaged. The log may lack entries before it, so another is needed even
   * without new entries.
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
    const request = { index: this.parts.stateMachine.appliedIndex, isWanted, wasTried: false };
    this.#requests.add(request);
    this.loop.run(() => this.#beginIfDue());
    await this.loop.outcomes.wait({
      find: () => !this.#isOpen(request) || undefined,
      timeoutMs: null,
      giveUp: () => true,
    });
    this.#requests.delete(request);
    // The state of a node that is out of service may be wrong.
    return this.loop.ended === null && isWanted() && this.#isMet(request) ? this.parts.snapshots.newest : null;
  }

  /** Also by a snapshot that was received from the leader. */
  #isMet({ index }: Request): boolean {
    return (this.parts.snapshots.newest?.index ?? -1) >= index;
  }

  #isOpen(request: Request): boolean {
    return !request.wasTried && !this.#isMet(request) && request.isWanted();
  }

  override snapshotInstalled(): void {
    this.#bytesAtSnapshot = this.#applier.bytesApplied;
  }

  #begin(requests: readonly Request[], isWanted: () => boolean): void {
    const index = this.parts.stateMachine.appliedIndex;
    const bytesAtBegin = this.#applier.bytesApplied;
    const startedMs = this.parts.clock.monotonicMs();
    this.#isWriting = true;
    this.loop.background(writeState(this.parts, this.loop, isWanted), (outcome) => {
      this.#isWriting = false;
      for (const request of requests) request.wasTried = true;
      if (outcome === 'diskFull') this.#putOff();
      // A snapshot that was fetched meanwhile may reach further. The core hears of that once its state is installed.
      else if (outcome !== 'abandoned' && outcome.index === index) this.#taken(outcome, bytesAtBegin, startedMs);
    });
  }

  #taken({ index, term, byteLength }: SnapshotInfo, bytesAtBegin: number, startedMs: number): void {
    const { clock, metrics, logger } = this.parts;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    metrics.snapshots.recordMs(tookMs);
    logger.info({ index, bytes: byteLength, tookMs }, 'took a snapshot');
    this.#bytesAtSnapshot = bytesAtBegin;
    this.loop.step({ kind: 'snapshotStored', index, term });
    this.#compact();
  }

  #putOff(): void {
    this.#notBeforeMs = this.parts.clock.monotonicMs() + RETRY_MS;
    this.parts.logger.warn({ retryMs: RETRY_MS }, 'disk full: no snapshot taken; retrying later');
  }
}
