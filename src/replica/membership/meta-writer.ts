import { createRateLimitedLog, type RateLimitedLog } from '../../base/logger.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { Meta, MetaState } from '../../storage/meta.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';

const WAITS = new Error('disk full: this node cannot record its place in the cluster until space is freed');

/** Writes changes of `meta` in their order. One that finds the disk full is tried again; any other failure is final. */
export class MetaWriter {
  readonly #parts: Parts;
  readonly #loop: Loop;
  readonly #meta: Meta;
  readonly #rateLimitedLog: RateLimitedLog;
  /** Oldest first. That one is being written, or waits for `#retryAtMs`. */
  readonly #changes: { readonly change: Partial<MetaState>; readonly onDurable: () => void }[] = [];
  #retryAtMs: number | null = null;

  constructor(parts: Parts, loop: Loop, meta: Meta) {
    this.#parts = parts;
    this.#loop = loop;
    this.#meta = meta;
    this.#rateLimitedLog = createRateLimitedLog(parts.clock, parts.logger);
  }

  /** `onDurable` runs as an action. */
  write(change: Partial<MetaState>, onDurable = () => {}): void {
    this.#changes.push({ change, onDurable });
    if (this.#changes.length === 1) this.#writeOldest();
  }

  timePassed(nowMs: number): void {
    if (this.#retryAtMs !== null && nowMs >= this.#retryAtMs) this.#writeOldest();
  }

  #writeOldest(): void {
    const [oldest] = this.#changes;
    this.#retryAtMs = null;
    if (oldest === undefined) return;
    const goOn = () => {
      this.#changes.shift();
      this.#writeOldest();
      oldest.onDurable();
    };
    this.#meta.persist(oldest.change).then(
      () => this.#loop.run(goOn),
      (error) => (isDiskFull(error) ? this.#retryLater() : this.#loop.fail(error)),
    );
  }

  #retryLater(): void {
    this.#rateLimitedLog.warn('meta', WAITS, {});
    this.#retryAtMs = this.#parts.clock.monotonicMs() + this.#parts.timing.electionTimeoutMs;
  }
}
