import { encodeConfiguration } from '../../raft/state/configuration.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { SnapshotInfo, SnapshotWriter } from '../../storage/snapshots/types.ts';
import type { Applier } from '../applying/applier.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable } from '../parts.ts';

/**
 * This folder takes, sends and receives snapshots. The state of a received one is installed by `fetcher.ts`.
 *
 *   own state ─▶ snapshotter.ts ─▶ file ─▶ server.ts ═ bulk link ═▶ fetcher.ts ─▶ file ─▶ state-loader.ts ─▶ state
 *                                   └───▶ backup.ts
 *
 * Here it is decided when this node takes a snapshot, and which part of the log goes then.
 *
 *   enough log since the last ─▶ `writeState` ─▶ durable ─▶ compact: all but a tail, and what a transfer needs
 */

/** After a snapshot that found the disk full: long enough not to fill it again at once. */
const RETRY_MS = 10_000;
/**
 * Staggers the snapshots of the nodes, which apply the same log at the same time: the first voter takes its snapshot at
 * this share of the limit, the last one at the limit.
 */
const EARLIEST_THRESHOLD_FRACTION = 0.75;

/** How often the log is compacted. Not at each entry, because finding the tail visits thousands of entries. */
const COMPACTION_INTERVAL_MS = 1000;

export class Snapshotter extends Component<ContextWithMutable<'snapshots' | 'stateMachine' | 'wal'>> {
  readonly #applier: Pick<Applier, 'bytesApplied'>;
  #isWriting = false;
  /** `Applier.bytesApplied` as of the newest snapshot. Negative if the snapshot is older than this process. */
  #bytesAtSnapshot: number;
  #notBeforeMs = Number.NEGATIVE_INFINITY;
  #compactedAtMs = Number.NEGATIVE_INFINITY;

  /** @param bytesSince the length of the log after the newest snapshot */
  constructor(
    parts: ContextWithMutable<'snapshots' | 'stateMachine' | 'wal'>,
    loop: Loop,
    applier: Pick<Applier, 'bytesApplied'>,
    bytesSince: number,
  ) {
    super(parts, loop);
    this.#applier = applier;
    this.#bytesAtSnapshot = -bytesSince;
  }

  get isRunning(): boolean {
    return this.#isWriting && this.loop.stopReason === null;
  }

  /** One snapshot is written at a time, and it needs the state between two entries. */
  get canStart(): boolean {
    return !this.#isWriting && this.parts.stateMachine.isWhole;
  }

  override entriesApplied(): void {
    this.#startIfDue();
  }

  #startIfDue(): void {
    if (!this.canStart) return;
    const bytesSince = this.#applier.bytesApplied - this.#bytesAtSnapshot;
    const isNeeded = this.#isNewestMissing() || bytesSince >= this.#thresholdBytes();
    if (isNeeded && this.parts.clock.monotonicMs() >= this.#notBeforeMs) this.start(() => true);
  }

  /** Compacts again, because a follower may need less of the log by now, and a log file that lagged has caught up. */
  override onTimer(nowMs: number): void {
    this.#startIfDue();
    if (nowMs - this.#compactedAtMs >= COMPACTION_INTERVAL_MS) this.#compact();
  }

  /** Asks the core to drop its log up to the newest snapshot, but for a tail. The log file drops what the core has. */
  #compact(): void {
    const { wal, limits, clock, snapshots } = this.parts;
    this.#compactedAtMs = clock.monotonicMs();
    const newest = snapshots.newest?.index ?? 0;
    const isDone = newest <= this.core.log.snapshotIndex;
    const index = isDone ? newest : Math.min(newest, wal.indexBeforeTail(limits.logTailBytes));
    this.loop.step({ kind: 'compact', index });
    this.loop.runInBackground(wal.compact(this.core.log.snapshotIndex, this.#thresholdBytes()));
  }

  /**
   * Whether the newest snapshot was found damaged. The log may lack entries before it, so another is needed even
   * without new entries.
   */
  #isNewestMissing(): boolean {
    return (this.parts.snapshots.newest?.index ?? 0) < (this.core.snapshot?.index ?? 0);
  }

  #thresholdBytes(): number {
    const { limits, snapshots } = this.parts;
    const { core } = this;
    const { voters } = core.configurations.current;
    const position = Math.max(0, voters.indexOf(core.id));
    const fraction =
      EARLIEST_THRESHOLD_FRACTION + ((1 - EARLIEST_THRESHOLD_FRACTION) * position) / Math.max(1, voters.length - 1);
    // Writing a large state again for every little log would cost more than the log.
    return fraction * Math.max(limits.snapshotLogBytes, snapshots.newest?.byteLength ?? 0);
  }

  override snapshotInstalled(): void {
    this.#bytesAtSnapshot = this.#applier.bytesApplied;
  }

  /** Only if `mayBegin`. The snapshot is abandoned once `isWanted` returns false. `onEnd` is called in any case. */
  start(isWanted: () => boolean, onEnd = () => {}): void {
    const index = this.parts.stateMachine.appliedIndex;
    const bytesAtStart = this.#applier.bytesApplied;
    const startedMs = this.parts.clock.monotonicMs();
    this.#isWriting = true;
    this.loop.runInBackground(writeState(this.parts, this.loop, isWanted), (outcome) => {
      this.#isWriting = false;
      onEnd();
      if (outcome === 'diskFull') this.#postpone();
      // A snapshot that was fetched meanwhile may reach further. The core hears of that once its state is installed.
      else if (outcome !== 'abandoned' && outcome.index === index)
        this.#finishSnapshot(outcome, bytesAtStart, startedMs);
    });
  }

  #finishSnapshot({ index, term, byteLength }: SnapshotInfo, bytesAtStart: number, startedMs: number): void {
    const { clock, metrics, logger } = this.parts;
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    metrics.snapshots.recordMs(tookMs);
    logger.info({ index, bytes: byteLength, tookMs }, 'took a snapshot');
    this.#bytesAtSnapshot = bytesAtStart;
    this.loop.step({ kind: 'snapshotStored', index, term });
    this.#compact();
  }

  #postpone(): void {
    this.#notBeforeMs = this.parts.clock.monotonicMs() + RETRY_MS;
    this.parts.logger.warn({ retryMs: RETRY_MS }, 'disk full: no snapshot taken; retrying later');
  }
}

/** Nothing was promised of a snapshot that is not finished, so a full disk does not end the node. */
type WriteOutcome = SnapshotInfo | 'abandoned' | 'diskFull';

/**
 * Writes a snapshot of the state as it is at this call, one chunk in each turn. No entry may be applied in part now.
 * All that it needs of the core, it takes before it waits for the first time.
 */
async function writeState(
  parts: ContextWithMutable<'snapshots' | 'stateMachine'>,
  loop: Loop,
  isWanted: () => boolean,
): Promise<WriteOutcome> {
  const { stateMachine, snapshots, observer, limits } = parts;
  const { log, configurations } = loop.core;
  const index = stateMachine.appliedIndex;
  const term = log.termAt(index);
  const members = configurations.asOf(index);
  // A new node has not received an entry with a configuration yet.
  if (members.voters.length === 0) return 'abandoned';
  const head = { index, term, configuration: encodeConfiguration(members, 0), logDigest: log.digestAt(index) };
  observer?.snapshotBegins(index);
  // This ends a digest that `StateCheck` is computing: the state has one iterator at a time.
  const iterator = stateMachine.beginSnapshot();
  let writer: SnapshotWriter | null = null;
  try {
    writer = await snapshots.write(head);
    for (;;) {
      await loop.waitForTimeSlice();
      // A received snapshot that replaces the state closes the iterator.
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
