import { type Clock, coalesceInMicrotask } from '../../base/clock.ts';
import { THRESHOLDS } from './limits.ts';

/** A connection, as the memory accounting sees it. */
export interface MemoryHolder {
  /** The memory that evicting it would free: input, queued requests and unsent replies. */
  heldBytes(): number;
  /** The value of `PortMemory.receivedChunkCount` when it last submitted a request or was served. */
  readonly lastProgressAt: number;
  /** Closes the connection and frees its memory immediately. */
  evict(): void;
}

/**
 * Accounts for all memory that the port holds for its clients. As the total grows, the port first reads less from each
 * client (`share`). At the limit, it evicts the connections that have held the most for the longest. A client that
 * sends a request and reads its reply is therefore served, whatever the others hold.
 *
 * The budget is shared because a per-connection limit that suits one client is too generous for thousands. Rejecting
 * the next request at the limit would punish the wrong client.
 */
export class PortMemory {
  /** An upper bound, because it includes values that the store also references. */
  bytes = 0;
  /**
   * Large values that are being sent. They cost nothing while the store also references them, which only a scan of the
   * connections can tell.
   */
  #largeValueBytesBeingSent = 0;
  /** The number of input chunks received: a logical clock for how long a connection has been stalled. */
  receivedChunkCount = 0;
  readonly #bytesMax: number;
  readonly #pressureThresholdBytes: number;
  readonly #clock: Clock;
  readonly #holders: Iterable<MemoryHolder>;
  /** Called with the number of evicted connections. */
  readonly #onClosed: (count: number) => void;
  /** The usage above which all connections are scanned. */
  #nextScanThresholdBytes: number;
  readonly #reclaimAtEndOfCallback = coalesceInMicrotask(() => this.reclaim());
  #isRescanScheduled = false;

  constructor(bytesMax: number, clock: Clock, holders: Iterable<MemoryHolder>, onClosed: (count: number) => void) {
    this.#bytesMax = bytesMax;
    this.#pressureThresholdBytes = bytesMax * THRESHOLDS.memoryPressureRatio;
    this.#clock = clock;
    this.#holders = holders;
    this.#onClosed = onClosed;
    this.#nextScanThresholdBytes = bytesMax;
  }

  /**
   * Never pass -0. V8 would switch the total to floating point, and deoptimize several functions on the path of every
   * request.
   */
  add(bytes: number): void {
    this.bytes += bytes;
  }

  addValue(bytes: number): void {
    this.#largeValueBytesBeingSent += bytes;
  }

  #usedBytesUpperBound(): number {
    return this.bytes + this.#largeValueBytesBeingSent;
  }

  get isUnderPressure(): boolean {
    return this.bytes > this.#pressureThresholdBytes;
  }

  /** Scales a per-connection limit: all of it without memory pressure, and then less and less, but at least 1. */
  share(limit: number): number {
    if (!this.isUnderPressure) return limit;
    const left = (this.#bytesMax - this.bytes) / (this.#bytesMax - this.#pressureThresholdBytes);
    return Math.max(1, Math.floor(limit * left));
  }

  /** Calls `reclaim` at the end of the current callback, if necessary. */
  reclaimSoon(): void {
    if (this.#usedBytesUpperBound() > this.#nextScanThresholdBytes) this.#reclaimAtEndOfCallback();
  }

  /** Evicts connections if the limit is exceeded. A connection must not call this, because it could evict itself. */
  reclaim(): void {
    if (this.#usedBytesUpperBound() <= this.#nextScanThresholdBytes) return;
    this.#evictConnections();
    this.#nextScanThresholdBytes = Math.max(
      this.#bytesMax,
      this.#usedBytesUpperBound() + this.#bytesMax * THRESHOLDS.memoryRescanRatio,
    );
    if (this.#usedBytesUpperBound() > this.#bytesMax) this.#scheduleRescan();
  }

  #evictConnections(): void {
    let total = 0;
    const found: { readonly holder: MemoryHolder; readonly bytes: number; readonly weight: number }[] = [];
    for (const holder of this.#holders) {
      const bytes = holder.heldBytes();
      if (bytes === 0) continue;
      total += bytes;
      found.push({ holder, bytes, weight: bytes * (1 + this.receivedChunkCount - holder.lastProgressAt) });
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
      this.#nextScanThresholdBytes = this.#bytesMax;
      this.reclaim();
    });
  }
}
