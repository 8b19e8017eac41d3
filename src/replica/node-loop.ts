import { RaftkvError } from '../base/errors.ts';
import type { Raft } from '../raft/raft.ts';
import { emptyEffects } from '../raft/state/core.ts';
import type { CoreView } from '../raft/state/core-view.ts';
import type { Effects, Input } from '../raft/state/types.ts';
import type { StepObserver } from './observer.ts';
import type { Parts } from './parts.ts';
import { PendingRequests } from './pending-requests.ts';
import { Ticker } from './ticker.ts';

/** How a replica has ended. It never goes on: its process ends too, or opens another replica. */
export type StopReason =
  | { readonly kind: 'stopping' }
  /** Its state differs from that of the others. Its process goes on, so that operators can ask why. */
  | { readonly kind: 'outOfService'; readonly reason: string }
  /** It can't go on, for example after a failed write. */
  | { readonly kind: 'failed' };

/** What the loop calls; `EffectHandler` implements it. */
export interface LoopHandler {
  /** Gives the messages of a step to the links, and its entries to the log file. Never steps the core. */
  sendAndPersist(effects: Effects): void;
  /** Tells the components what a step has changed. */
  notify(effects: Effects): void;
  applyCommitted(): void;
  /** These three go to all components: see `Component`. */
  onIterationEnd(nowMs: number): void;
  onTimer(nowMs: number): void;
  deadlineMs(): number;
  /** Records how far the log is committed, for the next start. Not called if the replica has failed. */
  beforeStop(): void;
  /** Fails all pending requests, because the loop has ended. Called again if more arrive after that. */
  failAll(end: StopReason): void;
}

/**
 * The loop of one replica. All that the replica does to the core, the state machine and the links happens in an
 * *action*, a function that the loop runs in this way:
 *
 *   1. The core gets the *ticks* that are due, its unit of time.
 *   2. The function runs. It may `step` the core, which sends the messages and begins the writes of that step at once.
 *   3. The components are notified of each step, oldest first. They may step the core again.
 *   4. Committed entries are applied. If that leads to steps, 3 follows again.
 *   5. Waiting operators are answered (`outcomes`), and the timer is set.
 *
 * So `step` is a plain call: the core has changed when it returns, and no component was notified or has stepped it
 * (docs/why/raft.md, "A step notifies no component"). Four things cause an action:
 *
 *   `run`           something has arrived: a frame, a completed write, the request of an operator
 *   `background`    work on files has its result
 *   the timer       the core needs a tick, or the deadline of a component has come: `timePassed`
 *   `scheduleTurn`  a *turn*, one round of Node's event loop, is over: `endTurn`
 *
 * The first three are always followed by `endTurn`. So work that they unblock needs no callback: it goes on there.
 *
 * After `end` no action runs any more, and requests that still come fail at the end of the turn.
 */
export class NodeLoop {
  readonly core: CoreView;
  readonly pendingRequests: PendingRequests;
  readonly observers: StepObserver[] = [];
  readonly #raft: Raft;
  readonly #parts: Parts;
  readonly #handler: () => LoopHandler;
  readonly #ticker: Ticker;
  /** The effects of the steps that the components were not notified of yet, oldest first. */
  readonly #unnotifiedEffects: Effects[] = [];
  readonly #background = new Set<Promise<void>>();
  #isIterationEndScheduled = false;
  /** An action is on the stack. */
  #isInAction = false;
  #stopReason: StopReason | null = null;

  /** Ticks begin at once. `handler` is a function because the handler is made later: its components need the loop. */
  constructor(raft: Raft, parts: Parts, handler: () => LoopHandler) {
    const { clock, timing } = parts;
    this.core = raft.core;
    this.#raft = raft;
    this.#parts = parts;
    this.#handler = handler;
    this.pendingRequests = new PendingRequests(clock);
    // After a pause of the process, the leader's heartbeats may be waiting to be read. So a pause proves no silence.
    const pauseTicksMax = this.core.options.electionTimeoutTicks >> 1;
    this.#ticker = new Ticker(clock, timing.tickMs, pauseTicksMax, () => this.run(this.#onTimer));
  }

  /** Null while the loop runs. */
  get stopReason(): StopReason | null {
    return this.#stopReason;
  }

  /**
   * Gives the core an input, and returns its effects. There are none if the present action has ended the loop.
   * @throws RaftkvError INVARIANT_BROKEN outside an action: callbacks and promises come back through `run`
   */
  step(input: Input): Effects {
    if (!this.#isInAction)
      throw new RaftkvError('INVARIANT_BROKEN', `the input "${input.kind}" came outside an action`);
    if (this.#stopReason !== null) return emptyEffects();
    for (const observer of this.observers) observer.stepping?.(input);
    const effects = this.#raft.step(input);
    for (const observer of this.observers) observer.stepped(input, effects);
    this.#unnotifiedEffects.push(effects);
    this.#handler().sendAndPersist(effects);
    return effects;
  }

  /** Runs an action, unless the loop has ended. An error ends the loop. Within an action, it is a part of that one. */
  run(action: () => void): void {
    if (this.#stopReason !== null) return;
    if (this.#isInAction) {
      action();
      return;
    }
    this.#runAction(action);
    if (this.#stopReason === null) this.scheduleIterationEnd();
  }

  #runAction(action: () => void): void {
    if (this.#stopReason !== null || !this.#parts.mayAct()) return;
    this.#isInAction = true;
    try {
      for (let due = this.#ticker.takeDueTicks(); due > 0; due--) {
        this.step({ kind: 'tick' });
        this.#notify();
      }
      if (this.#stopReason === null) action();
      do {
        this.#notify();
        if (this.#stopReason === null) this.#handler().applyCommitted();
      } while (this.#unnotifiedEffects.length > 0);
      if (this.#stopReason !== null) return;
      this.pendingRequests.settle();
      this.#ticker.schedule(this.#raft.idleTicks, this.#handler().deadlineMs());
    } catch (error) {
      this.fail(error);
    } finally {
      this.#isInAction = false;
    }
  }

  #notify(): void {
    for (
      let effects = this.#unnotifiedEffects.shift();
      effects !== undefined;
      effects = this.#unnotifiedEffects.shift()
    )
      this.#handler().notify(effects);
  }

  readonly #onTimer = (): void => this.#handler().onTimer(this.#parts.clock.monotonicMs());
  readonly #onIterationEnd = (): void => this.#handler().onIterationEnd(this.#parts.clock.monotonicMs());

  /**
   * Has `endTurn` called when this turn of the event loop is over; within `endTurn`, when the next one is. `run` does
   * so by itself. A request of a client is no action, because it only joins a batch, so it calls this.
   */
  scheduleIterationEnd(): void {
    if (this.#isIterationEndScheduled) return;
    this.#isIterationEndScheduled = true;
    this.#parts.clock.endOfTurn(this.#finishIteration);
  }

  readonly #finishIteration = (): void => {
    this.#isIterationEndScheduled = false;
    // A connection that is itself being closed may still have asked for something.
    if (this.#stopReason !== null) this.#handler().failAll(this.#stopReason);
    else this.#runAction(this.#onIterationEnd);
  };

  /**
   * Runs `action` with the result of `work`. If the work fails, the node can't go on. Resolves after either, so that
   * further work can wait for this one.
   */
  runInBackground<T>(work: Promise<T>, action: (result: T) => void = () => {}): Promise<void> {
    const done = work
      .then(
        (result) => this.run(() => action(result)),
        (error) => this.fail(error),
      )
      .finally(() => this.#background.delete(done));
    this.#background.add(done);
    return done;
  }

  /** For a loop that has ended: resolves once no work touches a file any more. */
  async whenBackgroundDone(): Promise<void> {
    await Promise.all(this.#background);
  }

  /** Work in the background awaits this between its pieces. Rejects once the loop has ended, to stop that work. */
  async waitForTimeSlice(): Promise<void> {
    await this.#parts.longWork.turn();
    if (this.#stopReason !== null) throw new Error('the node has ended');
  }

  /** The node can't go on. An error after the end is ignored, because the end has caused it. */
  fail(error: unknown): void {
    if (this.#stopReason !== null) return;
    this.#parts.onFatal(error);
    this.stop({ kind: 'failed' });
  }

  /** Ends the loop at once, also within an action. All pending requests fail. */
  stop(reason: StopReason): void {
    if (reason.kind !== 'failed') this.run(() => this.#handler().beforeStop());
    // If `beforeEnd` failed, the loop has ended already.
    if (this.#stopReason !== null) return;
    this.#stopReason = reason;
    this.#unnotifiedEffects.length = 0;
    this.#raft.end();
    this.#ticker.stop();
    this.#handler().failAll(reason);
    this.pendingRequests.end();
  }
}

/** What is public of the loop, so that a test can give a component another one. */
export type Loop = Pick<NodeLoop, keyof NodeLoop>;
