import type { Clock } from '../../src/base/clock.ts';
import type { Random } from '../support/random.ts';
import type { Program } from './binaries.ts';
import type { Event } from './event-queue.ts';
import { drainMicrotasks, type World } from './world.ts';

/**
 * One incarnation of a simulated process, from start to exit. All callbacks into production code go through `call`, one
 * at a time as in Node's event loop: microtasks are drained after each callback, and end-of-iteration callbacks run
 * after all others of that iteration. A dead process gets no more callbacks, and a paused process gets them when it
 * resumes.
 */

/** A scheduled crash. A process can be killed between any two of its externally visible effects. */
export interface DeathWish {
  effectsLeft: number;
  readonly die: () => void;
}

export interface ClockHabits {
  /** How much faster than true time its clocks run: 0.001 gains a millisecond a second. */
  readonly drift: number;
  readonly random: Random;
  /** The longest time for which one event loop iteration collects events. */
  readonly turnMs: number;
}

export class Incarnation {
  readonly world: World;
  readonly nodeId: number;
  /** The version that the process runs. */
  readonly program: Program;
  alive = true;
  paused = false;
  deathWish: DeathWish | null = null;
  /** Added to the wall clock to simulate clock jumps. */
  wallOffsetMs: number;
  readonly clock: Clock;
  readonly #habits: ClockHabits;
  readonly #bornMs: number;
  #held: { readonly isTimer: boolean; readonly run: () => void }[] = [];
  #turn: (() => void)[] = [];

  constructor(world: World, nodeId: number, program: Program, wallOffsetMs: number, habits: ClockHabits) {
    this.world = world;
    this.nodeId = nodeId;
    this.program = program;
    this.wallOffsetMs = wallOffsetMs;
    this.#habits = habits;
    this.#bornMs = world.nowMs;
    const rate = 1 + habits.drift;
    this.clock = {
      wallMs: () => Math.floor(world.nowMs * rate + this.wallOffsetMs),
      monotonicMs: () => (world.nowMs - this.#bornMs) * rate,
      after: (delayMs, callback) => {
        const event = this.post(Math.max(1, delayMs) / rate, callback, true);
        return () => {
          event.run = null;
        };
      },
      endOfIteration: (callback) => this.#endOfIteration(callback),
    };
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
    const wish = this.deathWish;
    if (wish === null) return true;
    if (wish.effectsLeft-- > 0) return true;
    this.deathWish = null;
    wish.die();
    return this.alive;
  }

  pause(): void {
    this.paused = true;
  }

  /**
   * Resumes a paused process and delivers its pending callbacks. Due timers run either first or last, as they may in a
   * real event loop.
   */
  goOn(): void {
    if (!this.alive || !this.paused) return;
    this.paused = false;
    const held = this.#held;
    this.#held = [];
    const timersFirst = this.#habits.random.chance(0.5);
    // Reschedule the callbacks instead of calling them, because any of them may pause or terminate the process.
    for (const { isTimer, run } of held) if (isTimer === timersFirst) this.post(0, run, isTimer);
    for (const { isTimer, run } of held) if (isTimer !== timersFirst) this.post(0, run, isTimer);
  }

  #endOfIteration(callback: () => void): void {
    this.#turn.push(callback);
    if (this.#turn.length > 1) return;
    const delayMs = this.#habits.random.next() * this.#habits.turnMs;
    this.post(delayMs, () => {
      const callbacks = this.#turn;
      this.#turn = [];
      for (const each of callbacks) this.call(each);
    });
  }
}

export function describe(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const code = (error as { code?: unknown }).code;
  return `${code === undefined ? '' : `${String(code)} `}${error.stack ?? error.message}`;
}
