import { encodeConfiguration } from '../../raft/state/configuration.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { SnapshotInfo, SnapshotWriter } from '../../storage/snapshots/types.ts';
import type { Wal } from '../../storage/wal/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import type { Applier } from '../writes/applier.ts';

/**
 * This folder takes, sends and receives snapshots. The state of a received one is installed by `Applier`.
 *
 *   own state ─▶ snapshotter.ts ─▶ file ─▶ server.ts ═ bulk link ═▶ fetcher.ts ─▶ file ─▶ state-loader.ts ─▶ state
 *                                   └───▶ backup.ts
 *
 * Here, snapshots of this node's state are taken while it works, and the log before them goes.
 *
 *   enough log since the last ─▶ iterator at the applied index ─▶ one chunk in each turn ─▶ file, durable
 *                                (what changes meanwhile is kept aside)                       │
 *   oldest segments of the log go ◀── all but a tail, and what a transfer needs ◀── compact ◀─┘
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

export class Snapshotter extends Component {
  readonly #wal: Pick<Wal, 'compact'>;
  readonly #applier: Pick<Applier, 'bytesApplied'>;
  /** The snapshot that is being written. */
  #running: Promise<SnapshotInfo | null> | null = null;
  /** `Applier.bytesApplied` as of the newest snapshot. Negative if the snapshot is older than this process. */
  #bytesAtSnapshot: number;
  #notBeforeMs = Number.NEGATIVE_INFINITY;
  #compactedAtMs = Number.NEGATIVE_INFINITY;

  /** @param bytesSince the length of the log behind the newest snapshot */
  constructor(
    parts: Parts,
    loop: Loop,
    wal: Pick<Wal, 'compact'>,
    applier: Pick<Applier, 'bytesApplied'>,
    bytesSince: number,
  ) {
    super(parts, loop);
    this.#wal = wal;
    this.#applier = applier;
    this.#bytesAtSnapshot = -bytesSince;
  }

  get isRunning(): boolean {
    return this.#running !== null;
  }

  override entriesApplied(): void {
    this.#beginIfDue();
  }

  #beginIfDue(): void {
    if (this.#running !== null || !this.parts.stateMachine.isWhole) return;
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
    this.loop.put({ kind: 'compact', index }, () => {
      this.#wal.compact(this.core.log.snapshotIndex, this.#thresholdBytes()).catch((error) => this.loop.fail(error));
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
    for (;;) {
      // The state of a node that is out of service may be wrong.
      if (this.loop.ended !== null || !isWanted()) return null;
      if (isThere()) return snapshots.newest;
      if (this.#running !== null) await this.#running;
      else if (!stateMachine.isWhole) await this.#endOfTurn();
      else if ((await this.#begin(isWanted)) === null && !isThere()) return null;
    }
  }

  #endOfTurn(): Promise<void> {
    return new Promise((resolve) => this.parts.clock.endOfTurn(resolve));
  }

  /** A snapshot for a backup is abandoned once `isWanted` returns false. */
  #begin(isWanted = () => true): Promise<SnapshotInfo | null> {
    this.#running = this.#write(isWanted)
      .catch((error: unknown) => this.#failed(error))
      .finally(() => {
        this.#running = null;
      });
    return this.#running;
  }

  override snapshotInstalled(): void {
    this.#bytesAtSnapshot = this.#applier.bytesApplied;
  }

  override async whenFilesDone(): Promise<void> {
    await this.#running;
  }

  async #write(isWanted: () => boolean): Promise<SnapshotInfo | null> {
    const { snapshots, clock, observer, limits } = this.parts;
    const { core } = this;
    const index = this.parts.stateMachine.appliedIndex;
    const term = core.log.termAt(index);
    const logDigest = core.log.digestAt(index);
    const members = core.configurations.asOf(index);
    // A new node has not received an entry with a configuration yet.
    if (members.voters.length === 0) return null;
    const configuration = encodeConfiguration(members, 0);
    const bytesAtBegin = this.#applier.bytesApplied;
    const startedMs = clock.monotonicMs();
    observer?.snapshotBegins(index);
    // This ends a digest that `StateCheck` is computing: the state has one iterator at a time.
    const iterator = this.parts.stateMachine.beginSnapshot();
    let writer: SnapshotWriter | null = null;
    try {
      writer = await snapshots.write({ index, term, configuration, logDigest });
      for (;;) {
        await this.loop.longWorkTurn();
        // A received snapshot that replaces the state closes the iterator.
        if (!iterator.isOpen || !isWanted()) {
          await writer.abandon();
          return null;
        }
        const chunk = iterator.next(limits.snapshotChunkBytes);
        if (chunk === null) break;
        await writer.write(chunk);
      }
      const info = await writer.finish();
      // A snapshot that was fetched meanwhile may reach further. The core hears of that once its state is installed.
      if (info.index === index) this.loop.run(() => this.#taken(info, bytesAtBegin, startedMs));
      return info;
    } catch (error) {
      await writer?.abandon().catch(() => {});
      throw error;
    } finally {
      iterator.close();
    }
  }

  #taken({ index, term, byteLength }: SnapshotInfo, bytesAtBegin: number, startedMs: number): void {
    const { clock, metrics, logger } = this.parts;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    metrics.snapshots.recordMs(tookMs);
    logger.info({ index, bytes: byteLength, tookMs }, 'took a snapshot');
    this.#bytesAtSnapshot = bytesAtBegin;
    this.loop.put({ kind: 'snapshotStored', index, term });
    this.#compact();
  }

  /** Nothing was promised of a snapshot that is not finished, so a full disk only puts it off. */
  #failed(error: unknown): null {
    const { clock, logger } = this.parts;
    if (!isDiskFull(error)) {
      this.loop.fail(error);
      return null;
    }
    this.#notBeforeMs = clock.monotonicMs() + RETRY_MS;
    logger.warn({ retryMs: RETRY_MS }, 'disk full: no snapshot taken; retrying later');
    return null;
  }
}
