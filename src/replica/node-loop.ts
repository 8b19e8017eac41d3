// The replica's main loop, which serializes all access to the Raft core and dispatches its effects.

import { RaftkvError } from '../base/errors.ts';
import type { Raft } from '../raft/raft.ts';
import { emptyEffects } from '../raft/state/core.ts';
import type { CoreView } from '../raft/state/core-view.ts';
import type { Effects, Input } from '../raft/state/types.ts';
import type { ReplicaContext } from './context.ts';
import type { StepObserver } from './observer.ts';
import { PendingRequests } from './pending-requests.ts';
import { Ticker } from './ticker.ts';

/** How much longer a lagging node waits for others. It covers a garbage collection on a tenth of a core. */
const LAG_GRACE_MS = 1000;

/** Why a replica stopped. A stopped replica never resumes: the process exits or opens a new replica. */
export type StopReason =
  | { readonly kind: 'stopping' }
  /** The replica's state diverged from the others. The process keeps running so that operators can query the reason. */
  | { readonly kind: 'outOfService'; readonly reason: string }
  /** A fatal error occurred, such as a failed disk write. */
  | { readonly kind: 'failed' };

/** The callbacks that the loop invokes. Implemented by `EffectHandler`. */
export interface LoopHandler {
  /** Passes a step's messages to the transport and its entries to the WAL. Must not step the core. */
  sendAndPersist(effects: Effects): void;
  /** Notifies the components of the changes made by a step. */
  notify(effects: Effects): void;
  applyCommitted(): void;
  /** These three calls are forwarded to all components; see `Component`. */
  onIterationEnd(nowMs: number): void;
  onTimer(nowMs: number): void;
  deadlineMs(): number;
  /** Persists the commit index for the next startup. Not called after a fatal error. */
  beforeStop(): void;
  /** Fails all pending requests because the loop has stopped. Called again if more requests arrive later. */
  failAll(end: StopReason): void;
}

/**
 * The main loop of a replica. Every change to the core, the state machine or the transport happens inside an *action*,
 * a function that the loop runs as follows:
 *
 * 1. The core receives any *ticks* (Raft's unit of time) that are due.
 * 2. The function runs. It may `step` the core, which immediately sends that step's messages and starts its writes.
 * 3. The components are notified of each step, oldest first, and may step the core again.
 * 4. Committed entries are applied. If that causes more steps, the loop returns to 3.
 * 5. Pending admin requests are polled, and the timer is rearmed.
 *
 * `step` is therefore not reentrant: when it returns, the core has changed, but no component has been notified or has
 * stepped the core again. Actions have four triggers:
 *
 *   `run`                   an external event: a frame, a completed WAL write or an admin request
 *   `runInBackground`       background file I/O has completed
 *   the timer               the core needs a tick, or a component's deadline has expired; calls `onTimer`
 *   `scheduleIterationEnd`  the current event loop iteration is ending; calls `onIterationEnd`
 *
 * The first three are always followed by `onIterationEnd`, so work that they unblock can resume there without a
 * callback.
 *
 * After `stop`, no more actions run, and new requests fail at the end of the iteration.
 *
 * Notifying during a step would require every component to be reentrant. Queueing inputs would invalidate what a
 * component had just checked, and require a callback for every result.
 */
export class NodeLoop {
  readonly core: CoreView;
  readonly pendingRequests: PendingRequests;
  readonly observers: StepObserver[] = [];
  readonly #raft: Raft;
  readonly #context: ReplicaContext;
  readonly #handler: () => LoopHandler;
  readonly #ticker: Ticker;
  /** Effects of the steps that the components have not been notified of yet, oldest first. */
  readonly #unnotifiedEffects: Effects[] = [];
  readonly #backgroundTasks = new Set<Promise<void>>();
  #isIterationEndScheduled = false;
  /** Whether an action is currently running. */
  #isInAction = false;
  #stopReason: StopReason | null = null;

  /**
   * Starts the tick timer immediately. `handler` is a getter because the handler's components need the loop and are
   * created after it.
   */
  constructor(raft: Raft, context: ReplicaContext, handler: () => LoopHandler) {
    const { clock, timing } = context;
    this.core = raft.core;
    this.#raft = raft;
    this.#context = context;
    this.#handler = handler;
    this.pendingRequests = new PendingRequests(clock);
    // Limit the ticks counted for a process pause. The leader's heartbeats may be waiting in the socket, so a pause
    // must not trigger an election.
    const pauseTicksMax = this.core.options.electionTimeoutTicks >> 1;
    this.#ticker = new Ticker(clock, timing.tickMs, pauseTicksMax, () => this.run(this.#onTimer));
  }

  /** Why the loop stopped, or null while it is running. */
  get stopReason(): StopReason | null {
    return this.#stopReason;
  }

  /**
   * Passes an input to the core and returns its effects, which are empty if the current action has stopped the loop.
   *
   * @throws RaftkvError INVARIANT_BROKEN outside an action. Callbacks and promise handlers must go through `run`.
   */
  step(input: Input): Effects {
    if (!this.#isInAction)
      throw new RaftkvError(
        'INVARIANT_BROKEN',
        `the input "${input.kind}" was passed to the core outside a loop action`,
      );
    if (this.#stopReason !== null) return emptyEffects();
    for (const observer of this.observers) observer.beforeStep?.(input);
    const effects = this.#raft.step(input);
    for (const observer of this.observers) observer.afterStep(input, effects);
    this.#unnotifiedEffects.push(effects);
    this.#handler().sendAndPersist(effects);
    return effects;
  }

  /**
   * Runs an action unless the loop has stopped. An exception stops the loop. A nested call runs as part of the current
   * action.
   */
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
    if (this.#stopReason !== null || !this.#context.mayAct()) return;
    this.#isInAction = true;
    try {
      for (let due = this.#ticker.takeDueTicks(); due > 0; due--) {
        this.step(this.#nextTick());
        this.#notifyComponents();
      }
      if (this.#stopReason === null) action();
      do {
        this.#notifyComponents();
        if (this.#stopReason === null) this.#handler().applyCommitted();
      } while (this.#unnotifiedEffects.length > 0);
      if (this.#stopReason !== null) return;
      this.pendingRequests.pollAll();
      this.#ticker.schedule(this.#raft.ticksUntilNextTimer, this.#handler().deadlineMs());
    } catch (error) {
      this.fail(error);
    } finally {
      this.#isInAction = false;
    }
  }

  /** A flood reaches all nodes, so if this one lags, a silent peer probably does too. An election would not help. */
  #nextTick(): Input {
    const { isLagging, timing } = this.#context;
    return isLagging?.() ? { kind: 'tick', graceTicks: Math.ceil(LAG_GRACE_MS / timing.tickMs) } : { kind: 'tick' };
  }

  #notifyComponents(): void {
    for (
      let effects = this.#unnotifiedEffects.shift();
      effects !== undefined;
      effects = this.#unnotifiedEffects.shift()
    )
      this.#handler().notify(effects);
  }

  readonly #onTimer = (): void => this.#handler().onTimer(this.#context.clock.monotonicMs());
  readonly #onIterationEnd = (): void => this.#handler().onIterationEnd(this.#context.clock.monotonicMs());

  /**
   * Schedules `onIterationEnd` for the end of this event loop iteration, or of the next one if called from
   * `onIterationEnd`. `run` does this automatically. Client requests call it directly, because they only join a batch
   * and do not run as actions.
   */
  scheduleIterationEnd(): void {
    if (this.#isIterationEndScheduled) return;
    this.#isIterationEndScheduled = true;
    this.#context.clock.endOfIteration(this.#finishIteration);
  }

  readonly #finishIteration = (): void => {
    this.#isIterationEndScheduled = false;
    // A client connection that is being closed may still have submitted requests after the loop stopped.
    if (this.#stopReason !== null) this.#handler().failAll(this.#stopReason);
    else this.#runAction(this.#onIterationEnd);
  };

  /**
   * Awaits `work` and then runs `action` with its result as a loop action. A rejection of `work` is fatal to the node.
   * The returned promise resolves in both cases, so that further work can be chained to it.
   */
  runInBackground<T>(work: Promise<T>, action: (result: T) => void = () => {}): Promise<void> {
    const done = work
      .then(
        (result) => this.run(() => action(result)),
        (error) => this.fail(error),
      )
      .finally(() => this.#backgroundTasks.delete(done));
    this.#backgroundTasks.add(done);
    return done;
  }

  /** Call after stopping the loop. Resolves once no background work is accessing files. */
  async whenBackgroundDone(): Promise<void> {
    await Promise.all(this.#backgroundTasks);
  }

  /** Background work awaits this between time slices. Rejects once the loop has stopped, which aborts the work. */
  async waitForTimeSlice(): Promise<void> {
    await this.#context.scheduler.waitForSlice();
    if (this.#stopReason !== null) throw new Error('the replica has stopped');
  }

  /**
   * Reports a fatal error and stops the loop. Errors after the loop has stopped are ignored as side effects of
   * stopping.
   */
  fail(error: unknown): void {
    if (this.#stopReason !== null) return;
    this.#context.onFatal(error);
    this.stop({ kind: 'failed' });
  }

  /** Stops the loop immediately, even inside an action, and fails all pending requests. */
  stop(reason: StopReason): void {
    if (reason.kind !== 'failed') this.run(() => this.#handler().beforeStop());
    // If `beforeStop` threw, the loop has already stopped.
    if (this.#stopReason !== null) return;
    this.#stopReason = reason;
    this.#unnotifiedEffects.length = 0;
    this.#raft.stepDownForShutdown();
    this.#ticker.stop();
    this.#handler().failAll(reason);
    this.pendingRequests.abortAll();
  }
}

/** The public interface of `NodeLoop`, so that tests can give a component a fake loop. */
export type Loop = Pick<NodeLoop, keyof NodeLoop>;
