import type { Clock } from '../base/clock.ts';
import type { Logger } from '../base/logger.ts';
import { isBaseDue, type Retention } from './retention.ts';
import type { SourceNode } from './source.ts';
import type { ArchiveWriter, StagedBase } from './writer.ts';

/** A log file is finished at this age, which bounds what a tool that copies only finished files can miss. */
const LOG_FILE_MS_MAX = 5 * 60_000;
/** Delay after a failed base. Each attempt makes a node write its whole store to disk. */
const BASE_RETRY_MS = 60_000;
/** How often the files are checked. A lost entry can be fetched again only until the nodes compact it. */
const CHECK_INTERVAL_MS = 10_000;

export interface MaintenanceOptions {
  readonly writer: ArchiveWriter;
  readonly retention: Retention;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The earliest time for a new base, on the monotonic clock: what the previous instance's `stop` returned. */
  readonly baseNotBeforeMs: number;
  /** Called if a new base fails. The log is still being archived. */
  onError(error: unknown): void;
}

type NextBase =
  | { readonly state: 'idle'; readonly notBeforeMs: number }
  | { readonly state: 'downloading'; readonly done: Promise<void> }
  | { readonly state: 'staged'; readonly staged: StagedBase };

/** Checks the files, finishes old logs, adds new bases and prunes. A base is downloaded in the background. */
export class Maintenance {
  readonly #options: MaintenanceOptions;
  readonly #stop = new AbortController();
  #nextBase: NextBase;
  #checkedAtMs = Number.NEGATIVE_INFINITY;
  #openLog: { readonly path: string | null; readonly sinceMs: number } = { path: null, sinceMs: 0 };

  constructor(options: MaintenanceOptions) {
    this.#options = options;
    this.#nextBase = { state: 'idle', notBeforeMs: options.baseNotBeforeMs };
  }

  /** Does whatever is due. Call it between appends. */
  async step(node: SourceNode): Promise<void> {
    const { writer, retention, clock, logger } = this.#options;
    const { position } = writer;
    if (position === null) return;
    if (clock.monotonicMs() - this.#checkedAtMs >= CHECK_INTERVAL_MS) await this.#checkFiles();
    await this.#finishOldLog();
    const next = this.#nextBase;
    // Adding a base that is ahead of the log would skip the entries in between.
    if (next.state === 'staged' && next.staged.base.position.index <= position.index) {
      await this.#addBase(next.staged);
    } else if (next.state === 'idle' && clock.monotonicMs() >= next.notBeforeMs) {
      if (isBaseDue(writer.files, retention, writer.nowMs))
        this.#nextBase = { state: 'downloading', done: this.#download(node) };
    }
    if (!writer.isPruneDue) return;
    // If a newer base has been removed, the files that are due may be the only ones that can restore anything.
    await this.#checkFiles();
    await writer.prune();
    logger.info({ firstIndex: writer.files.bases[0]?.position.index }, 'pruned the archive');
  }

  async #checkFiles(): Promise<void> {
    await this.#options.writer.checkFiles();
    this.#checkedAtMs = this.#options.clock.monotonicMs();
  }

  async #addBase(staged: StagedBase): Promise<void> {
    const { writer, logger } = this.#options;
    const { position, bytes } = staged.base;
    // A gap may have overtaken this base. Adding it inside the gap would make the entries before it look lost.
    if (writer.files.bases.some((base) => base.position.index > position.index)) await staged.file.discard();
    else {
      await writer.addBase(staged);
      logger.info({ index: position.index, bytes }, 'archived a base snapshot');
    }
    this.#nextBase = { state: 'idle', notBeforeMs: Number.NEGATIVE_INFINITY };
  }

  async #finishOldLog(): Promise<void> {
    const { writer, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    if (writer.openPath !== this.#openLog.path) this.#openLog = { path: writer.openPath, sinceMs: nowMs };
    else if (nowMs - this.#openLog.sinceMs >= LOG_FILE_MS_MAX) await writer.finishLog();
  }

  async #download(node: SourceNode): Promise<void> {
    const { writer, clock, onError } = this.#options;
    try {
      const staged = await writer.stageBase(node.downloadSnapshot('new', this.#stop.signal));
      this.#nextBase = { state: 'staged', staged };
    } catch (error) {
      this.#nextBase = { state: 'idle', notBeforeMs: clock.monotonicMs() + BASE_RETRY_MS };
      if (!this.#stop.signal.aborted) onError(error);
    }
  }

  /**
   * Abandons a base that has not been added yet. Returns the earliest time for the next attempt, so that an archiver
   * with a full disk does not request a snapshot after every recovery.
   */
  async stop(): Promise<number> {
    this.#stop.abort();
    if (this.#nextBase.state === 'downloading') await this.#nextBase.done;
    const next = this.#nextBase;
    if (next.state === 'staged') await next.staged.file.discard();
    return next.state === 'idle' ? next.notBeforeMs : this.#options.clock.monotonicMs() + BASE_RETRY_MS;
  }
}
