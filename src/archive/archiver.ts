import { join } from 'node:path';
import { pause } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { isError, RaftkvError } from '../base/errors.ts';
import { explainFileError } from '../base/file-errors.ts';
import { createRateLimitedLog, type Logger, type RateLimitedLog } from '../base/logger.ts';
import type { RestorableRange } from '../replay/history.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { bytesOf, chainsOf, rangeOf } from './catalog.ts';
import { copyLog, unreachableSourceError } from './log-copier.ts';
import { Maintenance } from './maintenance.ts';
import type { Retention } from './retention.ts';
import { commitIndexOf, type Source, type Survey } from './source.ts';
import { ArchiveWriter } from './writer.ts';

export interface ArchiverOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly clusterName: string;
  readonly retention: Retention;
  readonly source: Source;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** The archiver's state, for its metrics. */
export interface ArchiverStatus {
  readonly archivedIndex: number;
  /** The cluster's commit index as of the last survey. */
  readonly commitIndex: number;
  /** The time since the archive was last known to hold every committed entry. It stays low on an idle cluster. */
  readonly lagMs: number;
  /** The newest restorable range. */
  readonly range: RestorableRange | null;
  readonly bytes: number;
  readonly bytesMax: number;
  readonly bases: number;
  /** Counters since this process started. */
  readonly gaps: number;
  readonly errors: number;
  readonly damage: number;
}

/** Short, so that archiving resumes soon after the nodes do. */
const RETRY_MS = 500;
const DRAIN_POLL_MS = 20;
/** After a disk error the delay doubles up to this limit, because each attempt verifies the newest base again. */
const DISK_RETRY_MS_MAX = 30_000;

/**
 * Archives a cluster continuously. It retries after every failure of the nodes or the disk, and starts a new folder
 * when the cluster id changes, as it does after a restore.
 */
export class Archiver {
  readonly #options: ArchiverOptions;
  readonly #rateLimitedLog: RateLimitedLog;
  /** The most recent writer. It is kept after a failure, so that the metrics still describe the archive. */
  #writer: ArchiveWriter | null = null;
  #isWriterOpen = false;
  /** Whether a node's log is known to continue the archive. Until then, equal indexes prove nothing. */
  #isStreaming = false;
  #commitIndex = 0;
  /** A commit index that is not archived yet, and when the leader reported it. */
  #pending: { readonly index: number; readonly atMs: number } | null = null;
  #completeAtMs: number;
  #diskRetryMs = RETRY_MS;
  #baseNotBeforeMs = Number.NEGATIVE_INFINITY;
  #gaps = 0;
  #errors = 0;
  #damage = 0;
  #presentMs = 0;

  constructor(options: ArchiverOptions) {
    this.#options = options;
    this.#rateLimitedLog = createRateLimitedLog(options.clock, options.logger);
    this.#completeAtMs = options.clock.monotonicMs();
  }

  status(): ArchiverStatus {
    const files = this.#writer?.files ?? { bases: [], logs: [] };
    const chain = chainsOf(files).at(-1);
    return {
      archivedIndex: this.#writer?.position?.index ?? 0,
      commitIndex: this.#commitIndex,
      lagMs: this.#options.clock.monotonicMs() - this.#completeAtMs,
      range: chain === undefined ? null : rangeOf(chain),
      bytes: bytesOf(files),
      bytesMax: this.#options.retention.bytesMax,
      bases: files.bases.length,
      gaps: this.#gaps,
      errors: this.#errors,
      damage: this.#damage,
    };
  }

  /**
   * Archives until `signal` is aborted, and then finishes the open log file.
   * @throws RaftkvError FORMAT_UNSUPPORTED if a newer version has written to the archive; DATA_DIR_LOST
   */
  async run(signal: AbortSignal): Promise<void> {
    try {
      while (!signal.aborted) {
        const delayMs = await this.#archive(signal).then(
          () => 0,
          (error) => this.#recoverFrom(error),
        );
        await pause(delayMs, signal, this.#options.clock);
      }
      if (this.#isWriterOpen) await this.#writer?.finishLog();
    } finally {
      await this.#closeWriter();
    }
  }

  /** Waits up to `msMax` until everything that is committed now has been archived. Call it before a shutdown. */
  async drain(msMax: number): Promise<void> {
    const { clock } = this.#options;
    const timeout = new AbortController();
    const cancel = clock.after(msMax, () => timeout.abort());
    const commitIndex = commitIndexOf(await this.#survey());
    while (!timeout.signal.aborted && (this.#writer?.position?.index ?? 0) < commitIndex)
      await pause(DRAIN_POLL_MS, timeout.signal, clock);
    cancel();
  }

  async #archive(signal: AbortSignal): Promise<void> {
    const { clock, logger, retention } = this.#options;
    const source = { survey: () => this.#survey() };
    const { clusterId, failures } = await source.survey();
    if (clusterId === '') throw unreachableSourceError(failures);
    const writer = await this.#writerFor(clusterId);
    const maintenance = new Maintenance({
      writer,
      retention,
      clock,
      logger,
      baseNotBeforeMs: this.#baseNotBeforeMs,
      onError: (error) => this.#report(error),
    });
    try {
      await copyLog({
        source,
        writer,
        clock,
        logger,
        signal,
        onGap: () => this.#gaps++,
        onFrame: (node) => {
          this.#diskRetryMs = RETRY_MS;
          this.#isStreaming = true;
          this.#updateLag();
          return maintenance.step(node);
        },
      });
    } finally {
      this.#isStreaming = false;
      this.#baseNotBeforeMs = await maintenance.stop();
    }
  }

  async #writerFor(clusterId: string): Promise<ArchiveWriter> {
    const { disk, directory, clusterName, retention, logger } = this.#options;
    if (this.#isWriterOpen && this.#writer !== null) {
      if (this.#writer.cluster.clusterId === clusterId) return this.#writer;
      logger.warn({ clusterId }, 'the cluster id has changed; the previous archive is kept, but no longer pruned');
      await this.#writer.finishLog();
      this.#isWriterOpen = false;
      this.#pending = null;
    }
    const folder = join(directory, clusterId);
    const cluster = { clusterName, clusterId };
    const writer = await ArchiveWriter.open({ disk, folder, cluster, retention, presentMs: () => this.#presentMs });
    for (const problem of writer.problems) if (!this.#writer?.problems.includes(problem)) this.#reportDamage(problem);
    this.#writer = writer;
    this.#isWriterOpen = true;
    logger.info({ folder, index: writer.position?.index ?? 0 }, 'opened the archive');
    return writer;
  }

  async #survey(): Promise<Survey> {
    const atMs = this.#options.clock.monotonicMs();
    const archivedIndex = this.#writer?.position?.index ?? 0;
    const survey = await this.#options.source.survey();
    if (survey.nodes.length > 0) this.#commitIndex = commitIndexOf(survey);
    // Only a leader knows what is committed. If it lacks archived entries, the cluster's disks were rolled back.
    const isReliable = survey.nodes.some(({ isLeader, lastLogIndex }) => isLeader && lastLogIndex >= archivedIndex);
    if (isReliable && survey.clusterId === this.#writer?.cluster.clusterId)
      this.#pending ??= { index: this.#commitIndex, atMs };
    // Both clocks must have reached a time, so that one wrong clock cannot empty the archive. And an archive that the
    // cluster does not continue must not age, because it may be all that is left.
    this.#presentMs = this.#isStreaming ? Math.min(survey.leaderTimeMs, this.#options.clock.wallMs()) : 0;
    if (this.#isStreaming) this.#updateLag();
    return survey;
  }

  #updateLag(): void {
    if (this.#pending === null || (this.#writer?.position?.index ?? -1) < this.#pending.index) return;
    this.#completeAtMs = this.#pending.atMs;
    this.#pending = null;
  }

  /** Returns how long to wait before the next attempt. */
  async #recoverFrom(error: unknown): Promise<number> {
    const code = error instanceof RaftkvError ? error.code : null;
    if (code === 'FORMAT_UNSUPPORTED' || code === 'DATA_DIR_LOST') throw error;
    if (error instanceof RaftkvError && code === 'ARCHIVE_DAMAGED') this.#reportDamage(error.message, error.remedy);
    else this.#report(error);
    if (code === 'PEER_UNREACHABLE') return RETRY_MS;
    await this.#closeWriter();
    const delayMs = this.#diskRetryMs;
    this.#diskRetryMs = Math.min(2 * delayMs, DISK_RETRY_MS_MAX);
    return delayMs;
  }

  #reportDamage(problem: string, remedy?: string): void {
    this.#damage++;
    this.#options.logger.error({ code: 'ARCHIVE_DAMAGED', remedy }, problem);
  }

  #report(thrown: unknown): void {
    this.#errors++;
    const error =
      explainFileError(thrown, this.#options.directory) ?? (isError(thrown) ? thrown : new Error(`${thrown}`));
    const kind = error instanceof RaftkvError ? error.code : 'other';
    this.#rateLimitedLog.warn(kind, error, { archivedIndex: this.#writer?.position?.index ?? 0 });
  }

  async #closeWriter(): Promise<void> {
    this.#isWriterOpen = false;
    // Recovery does not rely on this file, so an error from closing it changes nothing.
    await this.#writer?.close().catch(() => {});
  }
}
