/**
 * Decides when a connection may take another call (docs/internals/design/client.md, Overload). A request in the socket
 * cannot be taken back, so a backlog has to stay in the client.
 *
 * - **A call waits if the requests in flight would keep it from finishing in time.** A wrong estimate costs little,
 *   because the connection is busy meanwhile, and an idle one takes any call.
 * - **Calls are rejected only after the backlog has made one time out.** An estimate alone rejects nothing.
 */
import type { Call } from './call.ts';
import type { Channel } from './channel.ts';

/** A response is late if it has been queued for this long. */
const LATE_SHARE_OF_TIMEOUT = 1 / 8;
/** Bounds a burst that is sent before any response can be late. Linux buffers no more for a socket by default. */
const UNCHECKED_BYTES_MAX = 4 * 1024 * 1024;
/** While requests are queueing, a response may take this much longer than estimated. */
const SAFETY_FACTOR = 1.5;
/** In an overload, a call needs time for this many responses, so the requests in flight can double per round trip. */
const RESPONSE_TIMES_NEEDED = 2 * SAFETY_FACTOR;
/**
 * A response with little ahead of it can overstate the rate, because that little may already have been served,
 * and other clients are refilling their connections too.
 */
const GROWTH_FACTOR_MAX = 2;

type Verdict = 'send' | 'wait' | 'reject';

export class Admission {
  readonly #timeoutMs: number;
  readonly #lateMs: number;
  /** The latest response: when it came, how long it took, and the bytes in flight up to and including its request. */
  #respondedAtMs = Number.NEGATIVE_INFINITY;
  #responseMs = 0;
  #responseBytes = 0;
  /** The response time without a queue. */
  #baseMs = 0;
  #jumpedAtMs = Number.NEGATIVE_INFINITY;
  #isLate = false;
  /** Whether any response has been late since the queue was last empty. */
  #wasLate = false;
  /** The response times of two requests that were never in flight together, so that one pause cannot inflate both. */
  #sampleMs = 0;
  #previousSampleMs = 0;
  #sampledAtMs = Number.NEGATIVE_INFINITY;
  #overloadedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#lateMs = LATE_SHARE_OF_TIMEOUT * timeoutMs;
  }

  /**
   * For a call that finds the queue empty. Without a sign of a backlog, a burst is sent at once: earlier, lighter
   * traffic says nothing about the capacity.
   */
  isOpen({ bytesInFlight }: Channel<Call>, nowMs: number): boolean {
    if (bytesInFlight === 0) this.#isLate = false;
    this.#wasLate = this.#isLate;
    return !this.#isLate && bytesInFlight < UNCHECKED_BYTES_MAX && nowMs >= this.#overloadedUntilMs;
  }

  judge(call: Call, { bytesInFlight }: Channel<Call>, nowMs: number): Verdict {
    if (call.skipsQueue) return 'send';
    const leftMs = call.deadlineMs - nowMs;
    const isOverloaded = nowMs < this.#overloadedUntilMs;
    if (isOverloaded && leftMs < this.#neededMs()) return 'reject';
    if (bytesInFlight === 0) return 'send';
    const isQueueing = isOverloaded || this.#wasLate;
    if (isQueueing && bytesInFlight > GROWTH_FACTOR_MAX * this.#responseBytes) return 'wait';
    const factor = isQueueing ? SAFETY_FACTOR : 1;
    return factor * this.#estimateMs(bytesInFlight + call.byteLength) <= leftMs ? 'send' : 'wait';
  }

  /** Whether new calls would have to wait long for requests that have all timed out. */
  isClogged({ bytesInFlight, lastDeadlineMs }: Channel<Call>, nowMs: number): boolean {
    return this.#isLate && nowMs > lastDeadlineMs && this.#estimateMs(bytesInFlight) > this.#lateMs;
  }

  recordResponse({ sentAtMs, bytesAhead, byteLength }: Call, nowMs: number): void {
    const responseMs = nowMs - sentAtMs;
    // A jump is an outage or a slower link. If later requests see one too, the node is short of CPU time.
    const isJump = responseMs > this.#responseMs + this.#lateMs;
    if (isJump && nowMs > this.#jumpedAtMs + this.#timeoutMs) this.#jumpedAtMs = nowMs;
    const showsNoQueue = bytesAhead === 0 || (isJump && sentAtMs < this.#jumpedAtMs);
    this.#baseMs = showsNoQueue ? responseMs : Math.min(this.#baseMs, responseMs);
    this.#isLate = responseMs > this.#baseMs + this.#lateMs;
    this.#wasLate ||= this.#isLate;
    this.#respondedAtMs = nowMs;
    this.#responseMs = responseMs;
    this.#responseBytes = bytesAhead + byteLength;
    if (sentAtMs < this.#sampledAtMs) return;
    this.#previousSampleMs = this.#sampleMs;
    this.#sampleMs = responseMs;
    this.#sampledAtMs = nowMs;
  }

  /** A call that runs out of time although responses kept coming shows an overload, which then lasts for a timeout. */
  recordExpiry(nowMs: number): void {
    const isOutage =
      nowMs - this.#respondedAtMs > this.#timeoutMs - this.#lateMs || nowMs < this.#jumpedAtMs + this.#lateMs;
    if (!isOutage) this.#overloadedUntilMs = nowMs + this.#timeoutMs;
  }

  /** Assumes that the time grows with the bytes in flight, as it does once the link or the node is saturated. */
  #estimateMs(bytes: number): number {
    if (this.#responseBytes === 0) return Number.POSITIVE_INFINITY;
    return Math.max(Math.min(this.#baseMs, this.#confirmedMs), (this.#responseMs * bytes) / this.#responseBytes);
  }

  get #confirmedMs(): number {
    return Math.min(this.#responseMs, this.#sampleMs, this.#previousSampleMs);
  }

  /** The upper limit keeps the queue on the connection short, and lets a new call pass however slow responses are. */
  #neededMs(): number {
    const halfMs = this.#timeoutMs / 2;
    // The latest responses may have been much smaller than the next.
    const neededMs = Math.max(this.#lateMs, RESPONSE_TIMES_NEEDED * this.#confirmedMs);
    return Math.min(neededMs, halfMs + Math.min(this.#baseMs, halfMs) / 2);
  }
}
