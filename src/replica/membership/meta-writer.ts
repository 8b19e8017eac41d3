import { createRateLimitedLog, type RateLimitedLog } from '../../base/logger.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { MetaState } from '../../storage/meta.ts';
import type { Loop } from '../node-loop.ts';
import type { Changes } from '../parts.ts';

const WAITS = new Error('disk full: this node cannot record its place in the cluster until space is freed');

/** Writes changes of `meta` in their order. One that finds the disk full is tried again; any other failure is final. */
export class MetaWriter {
  readonly #parts: Changes<'meta'>;
  readonly #loop: Loop;
  readonly #rateLimitedLog: RateLimitedLog;
  /** Oldest first. That one is being written, or waits for another try. */
  readonly #changes: { readonly change: Partial<MetaState>; readonly onDurable: () => void }[] = [];

  constructor(parts: Changes<'meta'>, loop: Loop) {
    this.#parts = parts;
    this.#loop = loop;
    this.#rateLimitedLog = createRateLimitedLog(parts.clock, parts.logger);
  }

  /** `onDurable` runs as an action. */
  write(change: Partial<MetaState>, onDurable = () => {}): void {
    this.#changes.push({ change, onDurable });
    if (this.#changes.length === 1) this.#writeOldest();
  }

  #writeOldest(): void {
    const [oldest] = this.#changes;
    if (oldest === undefined) return;
    this.#loop.background(this.#persist(oldest.change), (isDurable) => {
      if (!isDurable) {
        this.#retryLater();
        return;
      }
      this.#changes.shift();
      this.#writeOldest();
      oldest.onDurable();
    });
  }

  /** Resolves with false if the disk is full. */
  async #persist(change: Partial<MetaState>): Promise<boolean> {
    try {
      await this.#parts.meta.persist(change);
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }

  #retryLater(): void {
    this.#rateLimitedLog.warn('meta', WAITS, {});
    this.#loop.after(this.#parts.timing.electionTimeoutMs, () => this.#writeOldest());
  }
}
