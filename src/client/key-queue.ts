/**
 * Orders the calls that cannot be sent yet, and the later calls on their keys. All others bypass it.
 *
 * Each key has a *lane*. A request that is first in all its lanes goes to the sender, which keeps the order from there
 * on. An update that is first starts a *round* (`update-round.ts`) with the calls that wait only for that round.
 *
 * - A call takes effect only after every earlier call on its keys has taken effect or failed.
 * - A call stays in the queue after a round only if none of its attempts can take effect.
 */
import { createDeferred, pause } from '../base/abort.ts';
import type { UpdateOptions } from './api.ts';
import { ConflictBackoff, type RetrySettings } from './backoff.ts';
import type { CallScope } from './calls.ts';
import type { GracefulSender, Send } from './nodes/failover.ts';
import type { Reply } from './nodes/reply-reader.ts';
import { type Change, QueuedCall, type QueueSettings, type Request, type Update } from './queued-call.ts';
import { PipelineSlots, RoundSize } from './round-limits.ts';
import { UpdateRounds, type WriteOutcome } from './update-round.ts';

/** The place of a call whose request is not known yet. */
export interface Place {
  /** May be called once. */
  readonly send: Send;
  /** Gives the place up, unless it has been used. */
  release(): void;
}

interface Link {
  readonly call: QueuedCall;
  next: Link | undefined;
}

interface Lane {
  /** A linked list. Settled calls are removed when they reach the front. */
  first: Link | undefined;
  last: Link;
  isInRound: boolean;
  /** Whether updates wait for a backoff or cooldown. */
  isPaused: boolean;
  backoff?: ConflictBackoff;
  readonly roundSize: RoundSize;
}

/** Limits the work that a failed guard wastes. */
const ROUND_CALLS_MAX = 4096;
/** After this many, an update is sent without a guard, which makes a refusal final. */
const GUARDED_REFUSALS_MAX = 2;

export class KeyQueue {
  readonly #sender: GracefulSender;
  readonly #settings: QueueSettings;
  readonly #closedSignal: AbortSignal;
  readonly #rounds: UpdateRounds;
  readonly #slots = new PipelineSlots();
  readonly #lanes = new Map<string, Lane>();

  constructor(sender: GracefulSender, settings: RetrySettings, closed: AbortSignal) {
    this.#sender = sender;
    this.#settings = { ...settings, explainTimeout: () => sender.explainTimeout() };
    this.#closedSignal = closed;
    this.#rounds = new UpdateRounds(sender, closed, settings.clock, this.#slots);
  }

  readonly send: Send = (keys, bytes, effect, shape, options) => {
    const mustWait = this.#lanes.size > 0 && keys.some((key) => this.#lanes.has(key));
    return (mustWait ? this.reserve(keys, options?.signal) : this.#sender).send(keys, bytes, effect, shape, options);
  };

  /** @param signal the call's, which cancels both the place and the request that is sent from it */
  reserve(keys: readonly string[], signal: AbortSignal | undefined): Place {
    // The place may time out before it is used.
    const { promise: result, resolve, reject } = createDeferred<Reply>();
    const call = this.#add([...new Set(keys)], { kind: 'placeholder' }, reject);
    if (signal !== undefined) call.abortOn(signal);
    return {
      send: (usedKeys, bytes, effect, shape, options) => {
        const send: Request['send'] = (speculation) => {
          const timeoutMs = call.msLeft;
          // Its timer is about to fire, and sending it would make its outcome unknown.
          if (timeoutMs <= 0) return Promise.reject(call.timeoutError());
          return this.#sender.send(usedKeys, bytes, effect, shape, { ...options, signal, timeoutMs, speculation });
        };
        call.work = { kind: 'request', bytes, effect, send, resolve };
        if (this.#isFirst(call)) this.#advance(call.keys);
        return result;
      },
      release() {
        if (call.work.kind === 'placeholder') call.interrupt('released');
      },
    };
  }

  update<Result>(key: string, run: Change<Result>, options: UpdateOptions, scope?: CallScope): Promise<Result> {
    return new Promise((resolve, reject) => {
      let runCount = 0;
      const change: Update['change'] = (stored) => {
        // Once the function has run, its value is part of a batch, which an abort cannot take apart.
        scope?.signal?.throwIfAborted();
        scope?.onAttempt(++runCount, true);
        const { result, value } = run(stored);
        return { result: () => resolve(result), value };
      };
      const call = this.#add(
        [key],
        { kind: 'update', key, change, options, mayShareWrite: true, guardsLeft: GUARDED_REFUSALS_MAX },
        reject,
      );
      call.scope = scope;
      if (scope?.signal) call.abortOn(scope.signal);
      if (this.#isFirst(call)) this.#startRound(key);
    });
  }

  #add(keys: string[], work: Exclude<QueuedCall['work'], Request>, reject: (error: unknown) => void): QueuedCall {
    const call = new QueuedCall(keys, work, this.#settings, reject, () => this.#advance(keys));
    if (this.#lanes.size === 0) this.#slots.forgetHalts();
    for (const key of keys) {
      const link = { call, next: undefined };
      const lane = this.#lanes.get(key);
      if (lane === undefined) {
        const roundSize = new RoundSize(this.#settings.timeoutMs);
        this.#lanes.set(key, { first: link, last: link, isInRound: false, isPaused: false, roundSize });
      } else {
        lane.first ??= link;
        lane.last.next = link;
        lane.last = link;
      }
    }
    return call;
  }

  /** Returns the first unsettled call of a lane that is not in a round. Removes a lane that is no longer needed. */
  #frontOf(key: string): Link | undefined {
    const lane = this.#lanes.get(key);
    if (lane === undefined || lane.isInRound) return undefined;
    lane.first = skipSettled(lane.first);
    if (lane.first === undefined && !lane.isPaused) {
      this.#lanes.delete(key);
      this.#rounds.forget(lane.roundSize);
    }
    return lane.first;
  }

  #isFirst(call: QueuedCall): boolean {
    return call.isNextOnAllKeys((key) => this.#frontOf(key)?.call);
  }

  /** Starts whatever can start on these keys, and on the other keys of the requests that it sends. */
  #advance(keys: Iterable<string>): void {
    const visited = [...keys];
    for (const key of visited) {
      const call = this.#frontOf(key)?.call;
      if (call?.work.kind !== 'request' || !this.#isFirst(call)) continue;
      const { resolve, send } = call.work;
      call.settle(() => resolve(send()));
      visited.push(...call.keys);
    }
    for (const key of visited) this.#startRound(key);
  }

  #startRound(key: string): void {
    if (this.#frontOf(key)?.call.work.kind !== 'update' || this.#lanes.get(key)?.isPaused) return;
    void this.#runRound(this.#collectRound(key));
  }

  /** Follows calls on several keys into their other lanes. Keys that no call connects get rounds of their own. */
  #collectRound(firstKey: string): QueuedCall[] {
    const round: QueuedCall[] = [];
    const cursors = new Map<string, Link | undefined>();
    const nextOn = (key: string) => (cursors.has(key) ? cursors.get(key) : this.#frontOf(key));
    const seen = new Set<QueuedCall>();
    const visited = [firstKey];
    let updatesLeft = this.#lanes.get(firstKey)?.roundSize.updatesMax ?? 0;
    for (const key of visited) {
      const call = nextOn(key)?.call;
      if (call === undefined || call.work.kind === 'placeholder') continue;
      if (call.work.kind === 'update' && (this.#lanes.get(key)?.isPaused || --updatesLeft < 0)) continue;
      const isNext = call.isNextOnAllKeys((each) => nextOn(each)?.call);
      if (isNext || !seen.has(call)) visited.push(...call.keys);
      seen.add(call);
      if (!isNext) continue;
      if (round.push(call) === ROUND_CALLS_MAX) break;
      for (const each of call.keys) cursors.set(each, skipSettled(nextOn(each)?.next));
    }
    return round;
  }

  async #runRound(round: readonly QueuedCall[]): Promise<void> {
    const { clock } = this.#settings;
    const startMs = clock.monotonicMs();
    const keys = new Set(round.flatMap((call) => call.keys));
    const lanes = [...keys].flatMap((key) => this.#lanes.get(key) ?? []);
    for (const lane of lanes) lane.isInRound = true;
    const sizes = lanes.map(({ roundSize }) => roundSize);
    const ends = new Map(lanes.map((lane) => [lane, lane.last]));
    const backlogOf = (key: string) => unsettledCalls(this.#lanes.get(key), ends);
    for (const [key, outcome] of await this.#rounds.run(round, sizes, backlogOf))
      void this.#backOff(key, outcome, clock.monotonicMs() - startMs);
    for (const lane of lanes) lane.isInRound = false;
    this.#advance(keys);
  }

  async #backOff(key: string, outcome: WriteOutcome, attemptMs: number): Promise<void> {
    const lane = this.#lanes.get(key);
    if (lane === undefined) return;
    lane.backoff ??= new ConflictBackoff(this.#settings);
    const delayMs = outcome === 'conflict' ? lane.backoff.recordConflict(attemptMs) : lane.backoff.recordCommit();
    // A cooldown after each part of a round would make the calls pay many times for one conflict.
    if (delayMs === 0 || outcome === 'unfinished') return;
    lane.isPaused = true;
    await pause(delayMs, this.#closedSignal, this.#settings.clock);
    lane.isPaused = false;
    this.#advance([key]);
  }
}

function* unsettledCalls(lane: Lane | undefined, ends: ReadonlyMap<Lane, Link>): Generator<QueuedCall> {
  const end = lane && ends.get(lane)?.next;
  for (let link = lane?.first; link !== undefined && link !== end; link = link.next)
    if (!link.call.isSettled) yield link.call;
}

function skipSettled(first: Link | undefined): Link | undefined {
  let link = first;
  while (link?.call.isSettled) link = link.next;
  return link;
}
