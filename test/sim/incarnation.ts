import type { Clock } from '../../src/base/clock.ts';
import type { Random } from '../support/random.ts';
import type { Binary } from './binaries.ts';
import type { Event } from './event-queue.ts';
import { drainMicrotasks, type World } from './world.ts';

/**
 * One incarnation of a simulated process, from start to exit. All callbacks into production code go through `call`, one
 * at a time as in Node's event loop: microtasks are drained after each callback, and end-of-iteration callbacks run
 * after all others of that iteration. A dead process gets no more callbacks, and a paused process gets them when it
 * resumes.
 */

/** A scheduled crash. A process can be killed between any two of its externally visible effects. */
export interface ScheduledCrash {
  effectsLeft: number;
  readonly die: () => void;
}

export interface ClockOptions {
  /** How much faster than true time its clocks run: 0.001 gains a millisecond a second. */
  readonly drift: number;
  readonly random: Random;
  /** The longest time for which one event loop iteration collects events. */
  readonly iterationMs: number;
}

export class Incarnation {
  readonly world: World;
  readonly nodeId: number;
  /** The version that the process runs. */
  readonly binary: Binary;
  alive = true;
  paused = false;
  /** Code takes no time, so pauses stand in for work. */
  pausedMs = 0;
  scheduledCrash: ScheduledCrash | null = null;
  /** Added to the wall clock to simulate clock jumps. */
  wallOffsetMs: number;
  readonly clock: Clock;
  readonly #options: ClockOptions;
  readonly #startedAtMs: number;
  #pausedAtMs = 0;
  #held: { readonly isTimer: boolean; readonly run: () => void }[] = [];
  #endOfIterationCallbacks: (() => void)[] = [];

  constructor(world: World, nodeId: number, binary: Binary, wallOffsetMs: number, options: ClockOptions) {
    this.world = world;
    this.nodeId = nodeId;
    this.binary = binary;
    this.wallOffsetMs = wallOffsetMs;
    this.#options = options;
    this.#startedAtMs = world.nowMs;
    const rate = 1 + options.drift;
    this.clock = {
      wallMs: () => Math.floor(this.nowMs * rate + this.wallOffsetMs),
      monotonicMs: () => (this.nowMs - this.#startedAtMs) * rate,
      after: (delayMs, callback) => {
        const event = this.post(Math.max(1, delayMs) / rate, callback, true);
        return () => {
          event.run = null;
        };
      },
      endOfIteration: (callback) => this.#endOfIteration(callback),
    };
  }

  get nowMs(): number {
    return this.world.nowMs;
  }

  /** Schedules a callback in this process. */
  post(delayMs: number, callback: () => void, isTimer = false): Event {
    const event = this.world.after(delayMs, () => {
      if (!this.alive) return;
      if (!this.paused) {
        this.call(callback);
        return;
      }
      const run = () => {
        if (event.run !== null) callback();
      };
      this.#held.push({ isTimer, run });
    });
    return event;
  }

  /** Runs one event loop callback, and then the microtasks that it triggers. */
  call(callback: () => void): void {
    if (!this.alive) return;
    try {
      callback();
      drainMicrotasks();
    } catch (error) {
      this.world.fail('no uncaught error', `node ${this.nodeId}: ${describe(error)}`);
    }
  }

  /** Must be called before each externally visible effect. Returns false if the process died first. */
  effect(): boolean {
    if (!this.alive) return false;
    const crash = this.scheduledCrash;
    if (crash === null) return true;
    if (crash.effectsLeft-- > 0) return true;
    this.scheduledCrash = null;
    crash.die();
    return this.alive;
  }

  /** How long the current pause has lasted by the process's own clock; 0 while it runs. */
  get currentPauseMs(): number {
    return this.paused ? (this.nowMs - this.#pausedAtMs) * (1 + this.#options.drift) : 0;
  }

  pause(): void {
    if (!this.paused) this.#pausedAtMs = this.nowMs;
    this.paused = true;
  }

  /**
   * Resumes a paused process and delivers its pending callbacks. Due timers run either first or last, as they may in a
   * real event loop.
   */
  resume(): void {
    if (!this.alive || !this.paused) return;
    this.paused = false;
    this.pausedMs += this.nowMs - this.#pausedAtMs;
    const held = this.#held;
    this.#held = [];
    const timersFirst = this.#options.random.chance(0.5);
    // Reschedule the callbacks instead of calling them, because any of them may pause or terminate the process.
    for (const { isTimer, run } of held) if (isTimer === timersFirst) this.post(0, run, isTimer);
    for (const { isTimer, run } of held) if (isTimer !== timersFirst) this.post(0, run, isTimer);
  }

  #endOfIteration(callback: () => void): void {
    this.#endOfIterationCallbacks.push(callback);
    if (this.#endOfIterationCallbacks.length > 1) return;
    const delayMs = this.#options.random.next() * this.#options.iterationMs;
    this.post(delayMs, () => {
      const callbacks = this.#endOfIterationCallbacks;
      this.#endOfIterationCallbacks = [];
      for (const each of callbacks) this.call(each);
    });
  }
}

export function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const code = (error as { code?: unknown }).code;
  return `${code === undefined ? '' : `${String(code)} `}${error.stack ?? error.message}`;
}
