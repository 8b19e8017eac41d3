import { type Clock, endOfCallback } from '../../base/clock.ts';
import { THRESHOLDS } from './limits.ts';

/** A connection, as the account of its port sees it. */
export interface Holder {
  /** What its end would free: input, queued requests with their keys and values, unread replies. */
  heldBytes(): number;
  /** `PortMemory.chunks` as of when it last got on: it took a request, or its client read replies. */
  readonly movedAt: number;
  /** Frees all that it holds, at once. */
  makeRoom(): void;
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
  readonly #tightBytes: number;
  readonly #clock: Clock;
  readonly #holders: Iterable<Holder>;
  /** Told how many connections were closed. */
  readonly #onClosed: (count: number) => void;
  /** All connections are looked at when more than this is held. */
  #lookAtBytes: number;
  readonly #relieveAtEnd = endOfCallback(() => this.relieve());
  #looksAgain = false;

  constructor(bytesMax: number, clock: Clock, holders: Iterable<Holder>, onClosed: (count: number) => void) {
    this.#bytesMax = bytesMax;
    this.#tightBytes = bytesMax * THRESHOLDS.memoryPressureRatio;
    this.#clock = clock;
    this.#holders = holders;
    this.#onClosed = onClosed;
    this.#lookAtBytes = bytesMax;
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

  #atMost(): number {
    return this.bytes + this.#valueBytes;
  }

  get isTight(): boolean {
    return this.bytes > this.#tightBytes;
  }

  /**
   * What is left of a limit of one client: all of it while there is room, and less the less there is, but at least 1.
   */
  share(limit: number): number {
    if (!this.isTight) return limit;
    const left = (this.#bytesMax - this.bytes) / (this.#bytesMax - this.#tightBytes);
    return Math.max(1, Math.floor(limit * left));
  }

  /** Makes room, if necessary, at the end of the present callback. */
  relieveSoon(): void {
    if (this.#atMost() > this.#lookAtBytes) this.#relieveAtEnd();
  }

  /** Makes room at once. A connection must not call it, because that one may have to make room. */
  relieve(): void {
    if (this.#atMost() <= this.#lookAtBytes) return;
    this.#look();
    this.#lookAtBytes = Math.max(this.#bytesMax, this.#atMost() + this.#bytesMax * THRESHOLDS.memoryRescanRatio);
    if (this.#atMost() > this.#bytesMax) this.#lookAgain();
  }

  #look(): void {
    let total = 0;
    const found: { readonly holder: Holder; readonly bytes: number; readonly weight: number }[] = [];
    for (const holder of this.#holders) {
      const bytes = holder.heldBytes();
      if (bytes === 0) continue;
      total += bytes;
      found.push({ holder, bytes, weight: bytes * (1 + this.chunks - holder.movedAt) });
    }
    if (total <= this.#bytesMax) return;
    found.sort((a, b) => b.weight - a.weight);
    let closed = 0;
    for (const { holder, bytes } of found) {
      if (total <= this.#bytesMax * THRESHOLDS.memoryAfterEvictionRatio) break;
      holder.makeRoom();
      total -= bytes;
      closed++;
    }
    this.#onClosed(closed);
  }

  #lookAgain(): void {
    if (this.#looksAgain) return;
    this.#looksAgain = true;
    this.#clock.after(THRESHOLDS.memoryRescanMs, () => {
      this.#looksAgain = false;
      this.#lookAtBytes = this.#bytesMax;
      this.relieve();
    });
  }
}
