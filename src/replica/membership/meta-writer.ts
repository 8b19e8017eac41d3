import { createRateLimitedLog } from '../../base/logger.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { MetaState } from '../../storage/meta.ts';
import { Component, NEVER } from '../component.ts';
import type { Mutating } from '../parts.ts';

const WAITS = new Error('disk full: this node cannot record its place in the cluster until space is freed');

/** Writes changes of `meta`. One that finds the disk full is tried again, and later ones wait for it. */
export class MetaWriter extends Component<Mutating<'meta'>> {
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  /** Oldest first. That one is being written, or waits for `#retryAtMs`. */
  readonly #changes: { readonly change: Partial<MetaState>; readonly onDurable: () => void }[] = [];
  #retryAtMs = NEVER;

  /** `onDurable` runs as an action. */
  write(change: Partial<MetaState>, onDurable = () => {}): void {
    this.#changes.push({ change, onDurable });
    if (this.#changes.length === 1) this.#writeOldest();
  }

  override deadlineMs(): number {
    return this.#retryAtMs;
  }

  override timePassed(nowMs: number): void {
    if (nowMs >= this.#retryAtMs) this.#writeOldest();
  }

  #writeOldest(): void {
    this.#retryAtMs = NEVER;
    const [oldest] = this.#changes;
    if (oldest === undefined) return;
    this.loop.background(this.#persist(oldest.change), (isDurable) => {
      if (!isDurable) {
        this.#rateLimitedLog.warn('meta', WAITS, {});
        this.#retryAtMs = this.parts.clock.monotonicMs() + this.parts.timing.electionTimeoutMs;
        return;
      }
      this.#changes.shift();
      this.#writeOldest();
      oldest.onDurable();
    });
  }

  /** Resolves with false if the disk is full. Any other failure is final. */
  async #persist(change: Partial<MetaState>): Promise<boolean> {
    try {
      await this.parts.meta.persist(change);
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }
}
