import { reasonOf } from '../../../src/base/errors.ts';
import { type Client, connect, type RaftkvClient, RaftkvError } from '../../../src/client/main.ts';
import type { Random } from '../../support/random.ts';
import { describe } from '../incarnation.ts';
import { addressOf } from '../node.ts';
import { ALL_KINDS, type DisturbanceKind } from './disturbances.ts';
import { CLUSTER_HOST } from './link.ts';
import { hostOf, SimProcess } from './process.ts';
import type { Stage } from './stage.ts';

/** What an application's own function throws, and the reason with which it aborts a signal. */
export class OwnError extends Error {}

export type Outcome<Result> =
  | { readonly status: 'done'; readonly result: Result }
  /** `failed` promises that the call has changed nothing, and never will. */
  | { readonly status: 'failed' | 'unknown'; readonly error: unknown };

export interface CallOptions {
  /** The error codes that this call may have without any fault. */
  readonly mayFailWith?: readonly string[];
  /** Recognizes an error that the faults explain only for this kind of call. */
  readonly isExcused?: (code: string) => boolean;
  /** The key that decides whether a revoked grant explains an error. */
  readonly key?: string;
  /** The signal of a call that must reject at once if it is aborted. */
  readonly signal?: AbortSignal | undefined;
}

interface PendingCall {
  readonly name: string;
  readonly startMs: number;
}

/** The methods of the type `Client` that return a promise. */
const ASYNC_METHODS = [
  ...['get', 'getJson', 'getItem', 'getMany', 'set', 'setJson', 'add', 'cas', 'delete', 'incr', 'touch'],
  ...['update', 'transact', 'list', 'deleteAll', 'follow'],
] as const;

/** `close` promises to take at most a second, and an aborted `lead` half a second. */
const CLOSE_MS_MAX = 1_100;

/**
 * A simulated application with one client. Every call goes through `call`, which checks what holds for all of them:
 * that it settles, and that its error names a real cause.
 */
export class Application {
  readonly name: string;
  readonly process: SimProcess;
  readonly random: Random;
  readonly timeoutMs: number;
  /** The keys of a workload are the same in all applications, so they share the prefix. */
  readonly store: RaftkvClient;
  /** What the application passes to locks and adapters: the client, or a wrapper that delays some of its calls. */
  readonly client: Client;
  readonly pendingCalls = new Set<PendingCall>();
  /** Each is called once, when the application next makes a call during its work. */
  readonly onNextCall: (() => void)[] = [];
  /** How many of the application's loops are still running. */
  taskCount = 0;
  /** When the application closed its client or was killed; null until then. */
  endedAtMs: number | null = null;
  mayLoseSession = false;
  readonly #stage: Stage;

  /** Must be called in `process`. */
  constructor(stage: Stage, name: string, process: SimProcess) {
    const { cluster, keyPrefix } = stage;
    this.#stage = stage;
    this.name = name;
    this.process = process;
    this.random = process.random;
    this.timeoutMs = name === 'operator' ? 15_000 : this.random.pick([1_000, 4_000, 15_000, 15_000]);
    const nodes = this.random.pick([
      cluster.nodes.map(hostOf),
      cluster.nodes.map(({ id }) => addressOf(id).host),
      [CLUSTER_HOST],
    ]);
    const password = () => cluster.passwords[name] ?? '';
    this.store = connect({ nodes, user: name, password, keyPrefix, timeoutMs: this.timeoutMs });
    this.client = stage.hasWrappers && this.random.chance(0.6) ? this.wrap(this.store) : this.store;
  }

  get nowMs(): number {
    return this.#stage.world.nowMs;
  }

  /** Whether the application should start more work. */
  get isWorking(): boolean {
    return this.endedAtMs === null && this.nowMs < this.#stage.workUntilMs;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.process.post(ms, resolve, true));
  }

  /** Simulates a synchronous function that takes `ms`. */
  compute(ms: number): void {
    if (ms === 0) return;
    this.process.spend(ms);
    this.#stage.disturbances.add({ kind: 'frozen', user: this.name, fromMs: this.nowMs, untilMs: this.process.nowMs });
  }

  /** Starts a task, which the run waits for. */
  spawn(task: () => Promise<unknown>): void {
    this.taskCount++;
    task().then(
      () => this.taskCount--,
      (error: unknown) => this.#stage.world.fail('no simulator error', describe(error)),
    );
  }

  /** Starts a task that repeats `step` with random pauses. */
  loop(pauseMsMax: number, step: () => Promise<unknown>): void {
    this.spawn(async () => {
      for (;;) {
        await this.sleep(this.random.between(0, pauseMsMax));
        if (!this.isWorking) return;
        await step();
      }
    });
  }

  /** With this probability, returns a signal that is aborted after up to `ms`. */
  maybeSignal(probability: number, ms: number): AbortSignal | undefined {
    if (!this.random.chance(probability)) return undefined;
    const controller = new AbortController();
    const abort = () => controller.abort(new OwnError('aborted'));
    if (this.random.chance(0.1)) abort();
    else this.process.post(this.random.skewed(0, ms), abort, true);
    return controller.signal;
  }

  /** For how long since `sinceMs` faults of these kinds have affected this application. */
  disturbedMs(sinceMs: number, kinds: readonly DisturbanceKind[] = ALL_KINDS, key?: string): number {
    // A call that fails at once must still overlap the fault.
    return this.#stage.disturbances.totalMs(kinds, this.name, sinceMs - 1, this.nowMs + 1, key);
  }

  /** Whether nothing has been wrong since `sinceMs`, so that the manual's promises about time apply. */
  isCalmSince(sinceMs: number): boolean {
    return this.endedAtMs === null && this.disturbedMs(sinceMs) === 0;
  }

  /** Checks that something that began at `sinceMs` has not taken more than `limitMs`, unless a fault explains it. */
  checkWithin(property: string, what: string, sinceMs: number, limitMs: number): void {
    if (!this.isCalmSince(sinceMs)) return;
    const tookMs = Math.round(this.nowMs - sinceMs);
    this.check(property, tookMs <= limitMs, () => `${what} took ${tookMs} ms instead of ${Math.round(limitMs)} ms`);
  }

  check(property: string, holds: boolean, describeViolation: () => string): void {
    this.#stage.check(property, holds, () => `${this.name}: ${describeViolation()}`);
  }

  trace(line: string): void {
    this.#stage.world.hashBytes(Buffer.from(`${this.nowMs} ${this.name} ${line}`));
    this.#stage.world.trace(() => `${this.name}: ${line}`);
  }

  /** Makes a call of the library at once, and never rejects. */
  async call<Result>(name: string, start: () => Promise<Result>, options: CallOptions = {}): Promise<Outcome<Result>> {
    const pending = { name, startMs: this.nowMs };
    this.pendingCalls.add(pending);
    this.trace(`calls ${name}`);
    if (this.isWorking) for (const callback of this.onNextCall.splice(0)) callback();
    const { signal } = options;
    const checkSettled = () =>
      this.check('aborts', !this.pendingCalls.has(pending), () => `${name} is still pending after its abort`);
    signal?.addEventListener('abort', () => this.process.post(0, checkSettled));
    try {
      const result = await start();
      this.trace(`${name} returns ${typeof result === 'object' && result !== null ? '' : result}`);
      this.#stage.count('callsDone');
      return { status: 'done', result };
    } catch (error) {
      const code = error instanceof OwnError ? 'own error' : String(Object(error).code);
      this.trace(`${name} fails: ${code} ${Object(error).message}`);
      this.#stage.count(`failed with ${code}`);
      const isAborted = signal?.aborted === true && reasonOf(error) === 'ABORTED';
      const isExplained =
        error instanceof OwnError || isAborted || this.#explains(code, `${error}`, pending.startMs, options);
      const property = code === 'NOT_DONE' || code === 'OUTCOME_UNKNOWN' ? 'completion' : 'true errors';
      this.check(property, isExplained, () => `${name} failed without a cause: ${code} ${Object(error).message}`);
      return { status: error instanceof RaftkvError && code === 'OUTCOME_UNKNOWN' ? 'unknown' : 'failed', error };
    } finally {
      this.pendingCalls.delete(pending);
    }
  }

  /** Closes the client, and checks that this settles every call and leaves nothing behind. */
  async close(drain: boolean): Promise<void> {
    if (this.endedAtMs !== null) return;
    const startMs = this.nowMs;
    this.endedAtMs = startMs;
    this.trace(`closes its client${drain ? ' and drains it' : ''}`);
    const closing = this.call('close', () => this.store.close({ drain }));
    if (drain) await Promise.race([closing, this.sleep(this.timeoutMs)]);
    const { sockets, libraryTimers } = this.process;
    const isBusy = () => this.pendingCalls.size + sockets.size + libraryTimers.size > 0;
    for (let left = 10; left > 0 && isBusy(); left--) await this.sleep(CLOSE_MS_MAX / 10);
    if (this.disturbedMs(startMs, ['frozen']) > 0) return;
    const [call] = this.pendingCalls;
    this.check('cleanup', call === undefined, () => `${call?.name} is still pending after close()`);
    this.check('cleanup', sockets.size === 0, () => `${sockets.size} sockets are open after close()`);
    const [timer] = libraryTimers;
    this.check('cleanup', timer === undefined, () => `a timer of ${timer?.delayMs} ms is left after close()`);
  }

  #explains(
    code: string,
    message: string,
    sinceMs: number,
    { mayFailWith = [], isExcused, key }: CallOptions,
  ): boolean {
    if (mayFailWith.includes(code) || isExcused?.(code)) return true;
    // A new password or grant works only once a leader has heard of it, so an outage prolongs a denial.
    if (code === 'ACCESS_REFUSED')
      return this.disturbedMs(this.#stage.disturbances.outageStartMs(sinceMs), ['denied'], key) > 0;
    if (code !== 'NOT_DONE' && code !== 'OUTCOME_UNKNOWN') return false;
    // "A write's response is lost, and its session has ended." The calls that depend on that write fail with it.
    const isLostResponse = code === 'OUTCOME_UNKNOWN' || /could not be confirmed|an earlier save/.test(message);
    if (isLostResponse && this.mayLoseSession && !this.isCalmSince(sinceMs)) return true;
    // During these faults a write may have no session, or be refused after an attempt whose response was lost.
    const lastRequestMs = Math.max(sinceMs, this.nowMs - this.timeoutMs);
    if (this.endedAtMs !== null || this.disturbedMs(lastRequestMs, ['denied', 'full']) > 0) return true;
    // A failover can take `nodeTimeoutMs`, which is three seconds.
    const kinds = ALL_KINDS.filter((kind) => kind !== 'degraded' || this.timeoutMs < 15_000);
    // A shorter fault is no excuse, because the client retries. A queued call may share an earlier call's timeout.
    return this.disturbedMs(this.nowMs - this.timeoutMs, kinds) > this.timeoutMs / 2;
  }

  /** As for tracing or rate limiting, some methods await something before they call the client. */
  wrap(store: RaftkvClient): Client {
    const wrapper: Client = { ...store };
    const delays = [async () => {}, () => this.sleep(this.random.between(0, WRAPPER_DELAY_MS_MAX))];
    for (const name of ASYNC_METHODS.filter(() => this.random.chance(0.5))) {
      const delay = this.random.pick(delays);
      Reflect.set(wrapper, name, async (...args: unknown[]) => {
        await delay();
        return Reflect.apply(store[name], undefined, args);
      });
    }
    return wrapper;
  }
}

export const WRAPPER_DELAY_MS_MAX = 5;

/** A login works only once the nodes have agreed on it, so users are added before their applications start. */
const UPCOMING_USERS = 10;

export function startApplication(stage: Stage, name: string, onStarted: (application: Application) => void): void {
  const { world, cluster, random, applications } = stage;
  const process = new SimProcess(world, 100 + applications.length, random.fork(applications.length), cluster.nodes);
  const upcoming = Array.from({ length: UPCOMING_USERS }, (_, i) => `app${applications.length + 1 + i}`);
  cluster.addUsers([name, ...upcoming]);
  process.call(() => {
    const application = new Application(stage, name, process);
    applications.push(application);
    onStarted(application);
  });
}
