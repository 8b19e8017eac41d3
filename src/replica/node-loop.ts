import { RaftkvError } from '../base/errors.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import type { Raft } from '../raft/raft.ts';
import type { CoreView } from '../raft/state/core-view.ts';
import type { Effects, Input } from '../raft/state/types.ts';
import type { StepObserver } from './observer.ts';
import { Outcomes } from './outcomes.ts';
import type { Parts } from './parts.ts';
import { Ticker } from './ticker.ts';

type SnapshotReceived = Extract<Input, { readonly kind: 'snapshotReceived' }>;

/**
 * An input of the core. A snapshot from another node brings its state
 * with it, because the core only keeps track of snapshots.
 */
export type ReplicaInput = Exclude<Input, SnapshotReceived> | (SnapshotReceived & { readonly state: StateMachine });

type Afterwards = (effects: Effects) => void;

/**
 * While requests are under way, a node looks every so many ticks whether something hangs (docs/why/speed.md, "A busy
 * node looks every 50 ms for what hangs").
 */
export const BUSY_TICKS = 5;

/** How a replica has ended. It never goes on: its process ends too, or opens another replica. */
export type End =
  | { readonly kind: 'stopping' }
  /** Its state differs from that of the others. Its process goes on, so that operators can ask why. */
  | { readonly kind: 'outOfService'; readonly reason: string }
  /** It can't go on, for example after a failed write. */
  | { readonly kind: 'failed' };

/** What the loop calls; `EffectHandler` implements it. */
export interface LoopHandler {
  /** Carries out all effects of `input`. */
  carryOut(input: ReplicaInput, effects: Effects): void;
  /** No input waits: applies what is committed. */
  applyCommitted(): void;
  /** The first action at the end of a turn: hands on the requests that the turn has gathered. */
  endTurn(): void;
  /** The second one: sends the messages that the appends of the first one have not made needless. */
  sendHeldBack(): void;
  /** The timer of the loop has gone off. */
  timePassed(nowMs: number): void;
  /** No request waits for anything, so the timer may sleep as long as the core allows. */
  isIdle(): boolean;
  /** Records how far the log is committed, for the next start. Not called if the replica has failed. */
  beforeEnd(): void;
  /** Fails all pending requests, because the loop has ended. Called again if more arrive after that. */
  failAll(end: End): void;
}

/**
 * The loop of one replica. It alone steps the core. Only in an *action* does the core get an input, a message leave or
 * an entry get applied. Each action runs in the same way:
 *
 *   1. The core gets the *ticks* that are due, its unit of time.
 *   2. The code of the action runs. It may look at the core, and `enqueue` inputs for it.
 *   3. The core takes each input in turn (`Raft.step`), and its effects are carried out. They may enqueue more.
 *   4. When no input is left, committed entries are applied. If that enqueues inputs, step 3 follows again.
 *   5. Operators who wait are told their `outcomes`, and the timer for the next tick is set.
 *
 * So the core never changes within an action's own code, and no effect of a later input overtakes one of an earlier
 * input (docs/why/raft.md, "One input is carried out before the next"). Actions come from four places:
 *
 *   `run`           something has arrived: a frame, a completed write, the request of an operator
 *   `after`         a timer has gone off; the loop's own one brings `timePassed`
 *   `background`    work that has waited for files has its result
 *   `scheduleTurn`  a *turn*, one round of Node's event loop, is over: what it has gathered is sent as one batch
 *
 * The first three are always followed by the end of a turn. So work that has to wait for something needs no callback:
 * its component looks again in `endTurn`.
 *
 * Only `end` acts at once. After it no action runs any more, and requests that still come fail at the end of the turn.
 */
export class NodeLoop {
  readonly core: CoreView;
  readonly outcomes: Outcomes;
  readonly observers: StepObserver[] = [];
  readonly #raft: Raft;
  readonly #parts: Parts;
  readonly #handler: () => LoopHandler;
  readonly #ticker: Ticker;
  /** The inputs that wait, oldest first. */
  readonly #inputs: { readonly input: ReplicaInput; readonly afterwards: Afterwards | undefined }[] = [];
  /** Each cancels a timer of `after`. */
  readonly #timers = new Set<() => void>();
  readonly #background = new Set<Promise<void>>();
  #turnScheduled = false;
  /** An action is on the stack. */
  #isActing = false;
  #ended: End | null = null;

  /** Ticks begin at once. `handler` is asked for later: its components need the loop. */
  constructor(raft: Raft, parts: Parts, handler: () => LoopHandler) {
    const { clock, timing } = parts;
    this.core = raft.core;
    this.#raft = raft;
    this.#parts = parts;
    this.#handler = handler;
    // Its time limits must also hold while the node may not act, so they are not timers of `after`.
    this.outcomes = new Outcomes(clock);
    // After a pause of the process, the leader's heartbeats may be waiting to be read. So a pause proves no silence.
    const pauseTicksMax = this.core.options.electionTimeoutTicks >> 1;
    this.#ticker = new Ticker(clock, timing.tickMs, pauseTicksMax, () => this.run(this.#onTimer));
  }

  /** Null while the loop runs. */
  get ended(): End | null {
    return this.#ended;
  }

  /**
   * Has the core take an input when the present action is done. `afterwards` gets its effects, once they are carried
   * out. Inputs before it may change the core, so only these effects say what has become of it.
   * @throws RaftkvError INVARIANT_BROKEN outside an action: callbacks and promises come back through `run`
   */
  enqueue(input: ReplicaInput, afterwards?: Afterwards): void {
    if (!this.#isActing) throw new RaftkvError('INVARIANT_BROKEN', `the input "${input.kind}" came outside an action`);
    this.#inputs.push({ input, afterwards });
  }

  /** Runs an action, unless the loop has ended. An error ends the loop. Within an action, it is a part of that one. */
  run(action: () => void): void {
    if (this.#ended !== null) return;
    if (this.#isActing) {
      action();
      return;
    }
    this.#act(action);
    if (this.#ended === null) this.scheduleTurn();
  }

  #act(action: () => void): void {
    if (this.#ended !== null || !this.#parts.mayAct()) return;
    this.#isActing = true;
    try {
      // So the time of the core is exact however long the node has slept.
      for (let due = this.#ticker.takeDue(); due > 0; due--) this.enqueue({ kind: 'tick' });
      this.#takeInputs();
      if (this.#ended === null) action();
      do {
        this.#takeInputs();
        if (this.#ended === null) this.#handler().applyCommitted();
      } while (this.#ended === null && this.#inputs.length > 0);
      if (this.#ended !== null) return;
      this.outcomes.settle();
      const { idleTicks } = this.#raft;
      this.#ticker.wakeWithin(this.#handler().isIdle() ? idleTicks : Math.min(idleTicks, BUSY_TICKS));
    } catch (error) {
      this.fail(error);
    } finally {
      this.#isActing = false;
    }
  }

  #takeInputs(): void {
    // An effect of one input may end the loop.
    while (this.#ended === null) {
      const next = this.#inputs.shift();
      if (next === undefined) return;
      const { input, afterwards } = next;
      for (const observer of this.observers) observer.stepping?.(input);
      const effects = this.#raft.step(input);
      for (const observer of this.observers) observer.stepped(input, effects);
      this.#handler().carryOut(input, effects);
      if (this.#ended === null) afterwards?.(effects);
    }
  }

  readonly #onTimer = (): void => this.#handler().timePassed(this.#parts.clock.monotonicMs());

  /** Runs an action after a delay, unless the loop ends before, or the returned function is called. */
  after(delayMs: number, action: () => void): () => void {
    const cancel = () => {
      this.#timers.delete(cancel);
      cancelTimer();
    };
    const cancelTimer = this.#parts.clock.after(delayMs, () => {
      this.#timers.delete(cancel);
      this.run(action);
    });
    this.#timers.add(cancel);
    return cancel;
  }

  /**
   * Has `endTurn` called once this turn of the event loop is over, or if that is being done, after the next turn. `run`
   * does so by itself. A request of a client is no action, because it only joins a batch, so it calls this.
   */
  scheduleTurn(): void {
    if (this.#turnScheduled) return;
    this.#turnScheduled = true;
    this.#parts.clock.endOfTurn(this.#turnEnds);
  }

  readonly #turnEnds = (): void => {
    this.#turnScheduled = false;
    // A connection that is itself being closed may still have asked for something.
    if (this.#ended !== null) this.#handler().failAll(this.#ended);
    this.#act(this.#endTurn);
    this.#act(this.#sendHeldBack);
  };

  readonly #endTurn = (): void => this.#handler().endTurn();
  readonly #sendHeldBack = (): void => this.#handler().sendHeldBack();

  /**
   * The way back from work that waits, for files or for turns: runs `action` with its result. If the work fails, the
   * node can't go on. Resolves after either, so that further work can wait for this one.
   */
  background<T>(work: Promise<T>, action: (result: T) => void = () => {}): Promise<void> {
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

  /**
   * Resolves when there is time for the next piece of long work. Rejects once the loop has ended, which is where such
   * work breaks off.
   */
  async longWorkTurn(): Promise<void> {
    await this.#parts.longWork.turn();
    if (this.#ended !== null) throw new Error('the node has ended');
  }

  /** The node can't go on. An error after the end is ignored, because the end has caused it. */
  fail(error: unknown): void {
    if (this.#ended !== null) return;
    this.#parts.onFatal(error);
    this.end({ kind: 'failed' });
  }

  /** Ends the loop. All who wait for something are told. */
  end(how: End): void {
    if (how.kind !== 'failed') this.run(() => this.#handler().beforeEnd());
    // If `beforeEnd` failed, the loop has ended already.
    if (this.#ended !== null) return;
    this.#ended = how;
    this.#raft.end();
    this.#ticker.stop();
    for (const cancel of this.#timers) cancel();
    this.#handler().failAll(how);
    this.outcomes.end();
  }
}

/** What is public of the loop, so that a test can give a component another one. */
export type Loop = Pick<NodeLoop, keyof NodeLoop>;
