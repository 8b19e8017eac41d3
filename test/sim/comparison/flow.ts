/** Makes the calls of one flow on one client, and records how each ends. */
import { Random } from '../../support/random.ts';
import type { SimProcess } from '../applications/process.ts';
import { type Context, type createStores, kindOf } from './calls.ts';
import { keyOf } from './environment.ts';
import type { Flow, Program } from './program.ts';
import { type CallRecord, VALUE_SPACING } from './promises.ts';

export interface Participant {
  readonly index: number;
  readonly process: SimProcess;
  readonly stores: ReturnType<typeof createStores>;
}

/** For all clients together. */
export interface FlowOutcome {
  readonly calls: CallRecord[];
  /** The first failed call. A refusal or an abort is a result, and no failure. */
  failure: string | null;
  brokenPromise: string | null;
  totalMs: number;
  slowestMs: number;
  functionRuns: number;
  locksTaken: number;
  /** The latest holder of each lock. */
  readonly holders: Map<string, { readonly token: bigint; isHolding(): boolean }>;
}

export function emptyFlowOutcome(): FlowOutcome {
  const costs = { totalMs: 0, slowestMs: 0, functionRuns: 0, locksTaken: 0 };
  return { calls: [], failure: null, brokenPromise: null, holders: new Map(), ...costs };
}

/** The reason of a call's signal. */
class Abort {}

export const sleep = (process: SimProcess, ms: number) => new Promise<void>((resolve) => process.post(ms, resolve));

export class FlowRunner {
  readonly #flow: Flow;
  readonly #participant: Participant;
  readonly #outcome: FlowOutcome;
  /** The arguments are part of the program, so they do not depend on the schedule. */
  readonly #random: Random;
  readonly #startMs: number;
  #callNumber: number;

  constructor({ seed }: Program, flow: Flow, participant: Participant, outcome: FlowOutcome) {
    this.#flow = flow;
    this.#participant = participant;
    this.#outcome = outcome;
    this.#startMs = participant.process.nowMs;
    this.#random = new Random(seed, 1_000 + participant.index);
    this.#callNumber = participant.index * flow.steps * flow.kinds.length;
  }

  async run(): Promise<void> {
    const { loops = 1 } = this.#flow;
    await Promise.all(Array.from({ length: loops }, (_, i) => this.#runLoop(i + 1, loops)));
  }

  async #runLoop(firstStep: number, stride: number): Promise<void> {
    const { kinds, steps, startMs, burst, gapMs } = this.#flow;
    const { process } = this.#participant;
    const pending: Promise<void>[] = [];
    let dueMs = process.nowMs + startMs;
    for (let step = firstStep; step <= steps; step += stride) {
      if (dueMs > process.nowMs) await sleep(process, dueMs - process.nowMs);
      pending.push(...kinds.map((kind) => this.#call(kind, step)));
      if (step % burst !== 0) continue;
      if (gapMs === null) await Promise.all(pending.splice(0));
      else dueMs += gapMs;
    }
    await Promise.all(pending);
  }

  async #call(kind: string, step: number): Promise<void> {
    const [flow, outcome] = [this.#flow, this.#outcome];
    const { index, process } = this.#participant;
    const key = keyOf(flow, index, step);
    const own = ++this.#callNumber * VALUE_SPACING;
    const madeAtMs = process.nowMs - this.#startMs;
    const call: CallRecord = { flow, kind, key, own, madeAtMs, status: 'pending', isInDoubt: false };
    outcome.calls.push(call);
    const context = this.#contextOf(call);
    const startMs = process.nowMs;
    try {
      call.result = await kindOf(kind).run(context);
      call.status = 'done';
    } catch (error) {
      this.#recordError(call, `${kind} in step ${step} of flow ${flow.name}`, error, context.options?.signal);
    }
    call.endedAtMs = process.nowMs - this.#startMs;
    outcome.totalMs += process.nowMs - startMs;
    outcome.slowestMs = Math.max(outcome.slowestMs, process.nowMs - startMs);
  }

  #recordError(call: CallRecord, name: string, error: unknown, signal: AbortSignal | undefined): void {
    const { code, message, cause, reason } = Object(error);
    const abort = [error, cause].find((each) => each instanceof Abort);
    call.isInDoubt = code === 'OUTCOME_UNKNOWN';
    call.sawOutage = reason === 'NO_QUORUM' || reason === 'UNREACHABLE';
    call.status = abort ? 'aborted' : ['REQUEST_REFUSED', 'QUOTA_EXCEEDED'].includes(code) ? 'refused' : 'failed';
    if (abort && abort !== signal?.reason) this.#outcome.brokenPromise ??= `another call's signal aborted ${name}`;
    if (call.status !== 'failed') return;
    call.failure = `${name} failed with ${code}: ${message}`;
    this.#outcome.failure ??= call.failure;
  }

  #contextOf(call: CallRecord): Context {
    const { key, own } = call;
    const { valueBytes, paddingBytesMax, functionMs, ttlSeconds } = this.#flow;
    const { index, process, stores } = this.#participant;
    const other = keyOf(this.#flow, index, this.#random.below(this.#flow.keys));
    const options = this.#createOptions();
    const work = <Result>(result: Result) => {
      this.#outcome.functionRuns++;
      process.spend(functionMs);
      return result;
    };
    const value = `${own}`.padEnd(valueBytes);
    const padding = ' '.repeat(this.#random.skewed(0, paddingBytesMax));
    const lease = { ttlSeconds, ...options };
    return { key, other, value, padding, options, lease, work, keep: (held) => this.#keep(call, held), ...stores };
  }

  #createOptions(): Context['options'] {
    const { aborts } = this.#flow;
    if (aborts === null || !this.#random.chance(aborts.share)) return undefined;
    const controller = new AbortController();
    this.#participant.process.post(this.#random.between(0, aborts.msMax), () => controller.abort(new Abort()));
    return { signal: controller.signal };
  }

  async #keep(call: CallRecord, { token, signal }: Parameters<Context['keep']>[0] = {}): Promise<void> {
    const { process } = this.#participant;
    const outcome = this.#outcome;
    const { key } = call;
    call.keptFromMs = process.nowMs - this.#startMs;
    let isKept = true;
    if (token !== undefined) {
      const previous = outcome.holders.get(key);
      if (previous && (previous.isHolding() || previous.token >= token))
        outcome.brokenPromise ??= `the lock of ${key} has two holders, or a token that has not increased`;
      // A blocked process cannot be told that it has lost its lock.
      const isHolding = () => isKept && !signal?.aborted && process.nowMs === process.world.nowMs;
      outcome.locksTaken++;
      outcome.holders.set(key, { token, isHolding });
    }
    if (this.#flow.keepMs > 0) await sleep(process, this.#flow.keepMs);
    isKept = false;
    signal?.throwIfAborted();
  }
}
