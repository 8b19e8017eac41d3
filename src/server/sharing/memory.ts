import { type Clock, endOfCallback } from '../../base/clock.ts';
import { THRESHOLDS } from './limits.ts';

/** A connection, as the account of its port sees it. */
export interface MemoryHolder {
  /** What its end would free: input, queued requests with their keys and values, unread replies. */
  heldBytes(): number;
  /** `PortMemory.chunks` as of when it last got on: it took a request, or its client read replies. */
  readonly lastProgressAt: number;
  /** Frees all that it holds, at once. */
  evict(): void;
}

/**
 * The account of all that a port holds for its clients. When it fills up, the port first reads less from each client
 * (`share`). At the limit it closes the connections that hold the most for the longest. So a client that comes with a
 * request and reads its replies is served, whatever the others hold.
 */
export class PortMemory {
  /** At least what is held. Values that the store still holds count, too. */
  bytes = 0;
  /**
   * Large values that are being sent. They cost nothing while the store holds them, too, which is only looked at when
   * it matters.
   */
  #valueBytes = 0;
  /**
   * Chunks of input that the port has received: the measure of how long a connection has stood still. Costs no look at
   * the clock.
   */
  chunks = 0;
  readonly #bytesMax: number;
  readonly #pressureBytes: number;
  readonly #clock: Clock;
  readonly #holders: Iterable<MemoryHolder>;
  /** Told how many connections were closed. */
  readonly #onClosed: (count: number) => void;
  /** All connections are looked at when more than this is held. */
  #scanAtBytes: number;
  readonly #reclaimAtEndOfCallback = endOfCallback(() => this.reclaim());
  #isRescanScheduled = false;

  constructor(bytesMax: number, clock: Clock, holders: Iterable<MemoryHolder>, onClosed: (count: number) => void) {
    this.#bytesMax = bytesMax;
    this.#pressureBytes = bytesMax * THRESHOLDS.memoryPressureRatio;
    this.#clock = clock;
    this.#holders = holders;
    this.#onClosed = onClosed;
    this.#scanAtBytes = bytesMax;
  }

  /**
   * Never to be called with -0. V8 counts in floating point from then on, and compiles all functions again that had
   * counted in integers: seven on the path of each request.
   */
  add(bytes: number): void {
    this.bytes += bytes;
  }

  addValue(bytes: number): void {
    this.#valueBytes += bytes;
  }

  #upperBound(): number {
    return this.bytes + this.#valueBytes;
  }

  get isUnderPressure(): boolean {
    return this.bytes > this.#pressureBytes;
  }

  /**
   * What is left of a limit of one client: all of it while there is room, and less the less there is, but at least 1.
   */
  share(limit: number): number {
    if (!this.isUnderPressure) return limit;
    const left = (this.#bytesMax - this.bytes) / (this.#bytesMax - this.#pressureBytes);
    return Math.max(1, Math.floor(limit * left));
  }

  /** Makes room, if necessary, at the end of the present callback. */
  reclaimSoon(): void {
    if (this.#upperBound() > this.#scanAtBytes) this.#reclaimAtEndOfCallback();
  }

  /** Makes room at once. A connection must not call it, because that one may have to make room. */
  reclaim(): void {
    if (this.#upperBound() <= this.#scanAtBytes) return;
    this.#evictWorst();
    this.#scanAtBytes = Math.max(this.#bytesMax, this.#upperBound() + this.#bytesMax * THRESHOLDS.memoryRescanRatio);
    if (this.#upperBound() > this.#bytesMax) this.#scheduleRescan();
  }

  #evictWorst(): void {
    let total = 0;
    const found: { readonly holder: MemoryHolder; readonly bytes: number; readonly weight: number }[] = [];
    for (const holder of this.#holders) {
      const bytes = holder.heldBytes();
      if (bytes === 0) continue;
      total += bytes;
      found.push({ holder, bytes, weight: bytes * (1 + this.chunks - holder.lastProgressAt) });
    }
    if (total <= this.#bytesMax) return;
    found.sort((a, b) => b.weight - a.weight);
    let closed = 0;
    for (const { holder, bytes } of found) {
      if (total <= this.#bytesMax * THRESHOLDS.memoryAfterEvictionRatio) break;
      holder.evict();
      total -= bytes;
      closed++;
    }
    this.#onClosed(closed);
  }

  #scheduleRescan(): void {
    if (this.#isRescanScheduled) return;
    this.#isRescanScheduled = true;
    this.#clock.after(THRESHOLDS.memoryRescanMs, () => {
      this.#isRescanScheduled = false;
      this.#scanAtBytes = this.#bytesMax;
      this.reclaim();
    });
  }
}
