import { type Event, EventQueue } from './event-queue.ts';

/**
 * The simulated world, in which one seed determines everything that happens. Time jumps from event to event, so an idle
 * hour costs nothing.
 *
 * ```
 *  plan.ts (the seed's parameters) ───▶ run.ts
 *                                        │ builds
 *        ┌───────────────┬───────────────┼──────────────┬───────────────┐
 *   network.ts       node.ts          clients.ts     faults.ts       checks.ts
 *   connections,     disk, clock and  bytes over     random and      after every step of every core,
 *   partitions       production node  socket.ts      targeted        and for the whole cluster
 *        └───────────────┴───────────────┴──────────────┘
 *                          world.ts: event queue, time, trace
 * ```
 *
 * The production code runs on real promises. After every callback, `drainMicrotasks` runs all pending microtasks before
 * anything else can happen, as Node does between callbacks.
 */

/** An invariant violation, which ends the run. */
export class Violation extends Error {
  /** The name of the failed check, for the table of mutants. */
  readonly check: string;

  constructor(check: string, message: string) {
    super(`${check}: ${message}`);
    this.name = 'Violation';
    this.check = check;
  }
}

const EVENTS_PER_CHECK = 16;
/** More events than any healthy run needs. Reaching this limit indicates an endless message loop. */
const EVENTS_MAX = 30_000_000;

export class World {
  nowMs = 0;
  /** How many events have happened. */
  events = 0;
  /** The first invariant violation. The run ends with the event that caused it. */
  violation: Violation | null = null;
  /** Receives human-readable trace lines; null if tracing is off. */
  readonly onTrace: ((line: string) => void) | null;
  readonly #queue = new EventQueue();
  #lastTimestamp = 0;
  #hashA = 0x811c9dc5;
  #hashB = 0x9e3779b9;

  constructor(onTrace: ((line: string) => void) | null) {
    this.onTrace = onTrace;
  }

  after(delayMs: number, run: () => void): Event {
    return this.#queue.add(this.nowMs + delayMs, run);
  }

  /** Advances time until `untilMs`, or until `done` returns true. Must be called from outside any promise. */
  run(untilMs: number, done: () => boolean): void {
    while (this.violation === null && !done()) {
      if (this.#queue.nextAtMs > untilMs) {
        this.nowMs = untilMs;
        return;
      }
      const event = this.#queue.take();
      if (event === undefined) return;
      if (event.run === null) continue;
      if (++this.events > EVENTS_MAX) {
        this.fail('progress', `${EVENTS_MAX} events in ${Math.round(this.nowMs)} ms of simulated time`);
        return;
      }
      this.nowMs = event.atMs;
      try {
        event.run();
      } catch (error) {
        this.fail('no simulator error', error instanceof Error ? (error.stack ?? error.message) : String(error));
      }
    }
  }

  /** As `run`, for a condition that is slow to evaluate: it is evaluated only once in `EVENTS_PER_CHECK` events. */
  stabilize(untilMs: number, isStable: () => boolean): void {
    let events = 0;
    this.run(untilMs, () => events++ % EVENTS_PER_CHECK === 0 && isStable());
  }

  /** Returns a logical timestamp that orders client events with the same simulated time. */
  nextTimestamp(): number {
    return ++this.#lastTimestamp;
  }

  fail(check: string, message: string): void {
    if (this.violation !== null) return;
    this.violation = new Violation(check, message);
    this.trace(() => `VIOLATION ${check}: ${message}`);
  }

  /** Mixes a number into the trace hash. */
  hash(number: number): void {
    const low = number | 0;
    this.#hashA = Math.imul(this.#hashA ^ low, 0x01000193);
    this.#hashB = Math.imul((this.#hashB << 5) ^ (this.#hashB >>> 27) ^ low, 0xc2b2ae35);
  }

  hashBytes(bytes: Uint8Array): void {
    let a = this.#hashA;
    for (let i = 0; i < bytes.length; i++) a = Math.imul(a ^ (bytes[i] as number), 0x01000193);
    this.#hashA = a;
    this.hash(bytes.length);
  }

  trace(line: () => string): void {
    if (this.onTrace !== null) this.onTrace(`${this.nowMs.toFixed(3).padStart(12)} ${line()}`);
  }

  traceHash(): string {
    const hex = (number: number) => (number >>> 0).toString(16).padStart(8, '0');
    return hex(this.#hashA) + hex(this.#hashB);
  }
}

/**
 * Runs all pending microtasks, including those that they queue. Node has no public API for this; the function used here
 * is the long-standing internal one that Node calls between callbacks.
 */
export function drainMicrotasks(): void {
  runTicks();
}

const runTicks = (process as unknown as { _tickCallback: () => void })._tickCallback;
