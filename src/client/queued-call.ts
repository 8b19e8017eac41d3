/** The calls that wait in the `KeyQueue`. Each has its own deadline, whichever round or batch it joins. */
import { onAbort } from '../base/abort.ts';
import type { RaftkvError } from '../base/errors.ts';
import type { UpdateOptions } from './api.ts';
import { conflictTimeoutError, type RetrySettings } from './backoff.ts';
import type { CallScope } from './calls.ts';
import type { Write } from './items.ts';
import type { GracefulSender, RequestEffect } from './nodes/failover.ts';
import { notDoneError } from './nodes/outcomes.ts';
import type { Reply } from './nodes/reply-reader.ts';

/** Returns the caller's result and the value to store. Null stands for no item. */
export type Change<Result> = (stored: Buffer | null) => { readonly result: Result; readonly value: Uint8Array | null };

/** Keeps the order of a call whose request is not known yet. */
interface Placeholder {
  readonly kind: 'placeholder';
}

export interface Request {
  readonly kind: 'request';
  readonly bytes: Buffer;
  readonly effect: RequestEffect;
  send(speculation?: 'dependent'): Promise<Reply>;
  resolve(reply: Reply | Promise<Reply>): void;
}

export interface Update {
  readonly kind: 'update';
  readonly key: string;
  /** Runs the application's function. The result is a function that resolves the call. */
  readonly change: Change<() => void>;
  readonly options: UpdateOptions;
  /** False after a shared write was refused, to find out whose value was the cause. */
  mayShareWrite: boolean;
  /** How many more of its guarded writes may be refused, which a node may do without checking the guard. */
  guardsLeft: number;
  /** A write to the same key that a node has refused while this update was waiting. */
  refusal?: { readonly write: Write; readonly error: RaftkvError };
}

export type QueueSettings = RetrySettings & Pick<GracefulSender, 'explainTimeout'>;

export class QueuedCall {
  /** Distinct, and with the key prefix. */
  readonly keys: readonly string[];
  work: Placeholder | Request | Update;
  /** Only for an update. A request carries its scope to the sender. */
  scope: CallScope | undefined;
  readonly #settings: QueueSettings;
  readonly #reject: (error: unknown) => void;
  readonly #onGivenUp: () => void;
  /** A `running` call may take effect, so a timeout or abort applies only once it is `waiting` again. */
  #state: 'waiting' | 'running' | 'settled' = 'waiting';
  #interruption: { readonly error: unknown } | null = null;
  #hasConflicted = false;
  readonly #deadlineMs: number;
  /** Checking this key first keeps a call on many keys from taking quadratic time. */
  #blockingKeyIndex = 0;
  #cancelTimeout: () => void;
  #stopListening = () => {};

  constructor(
    keys: readonly string[],
    work: Placeholder | Update,
    settings: QueueSettings,
    reject: (error: unknown) => void,
    onGivenUp: () => void,
  ) {
    const { clock, timeoutMs } = settings;
    this.keys = keys;
    this.work = work;
    this.#settings = settings;
    this.#reject = reject;
    this.#onGivenUp = onGivenUp;
    this.#deadlineMs = clock.monotonicMs() + timeoutMs;
    this.#cancelTimeout = clock.after(timeoutMs, () => this.interrupt(this.timeoutError()));
  }

  get msLeft(): number {
    return Math.floor(this.#deadlineMs - this.#settings.clock.monotonicMs());
  }

  get isSettled(): boolean {
    return this.#state === 'settled';
  }

  get isRunning(): boolean {
    return this.#state === 'running';
  }

  timeoutError(): RaftkvError {
    const { message, reason, remedy } = this.#settings.explainTimeout();
    return notDoneError(message, reason, remedy);
  }

  isNextOnAllKeys(nextOn: (key: string) => QueuedCall | undefined): boolean {
    for (let left = this.keys.length; left > 0; left--) {
      if (nextOn(this.keys[this.#blockingKeyIndex] ?? '') !== this) return false;
      this.#blockingKeyIndex = (this.#blockingKeyIndex + 1) % this.keys.length;
    }
    return true;
  }

  abortOn(signal: AbortSignal): void {
    this.#stopListening = onAbort(signal, () => this.interrupt(signal.reason));
  }

  interrupt(error: unknown): void {
    this.#interruption = { error };
    if (this.#state !== 'waiting') return;
    this.fail(error);
    this.#onGivenUp();
  }

  startRunning(): void {
    if (this.#state === 'waiting') this.#state = 'running';
  }

  /** Declares that the call has had no effect, unless it is settled. */
  resumeWaiting(): void {
    if (this.#state !== 'running') return;
    this.#state = 'waiting';
    if (this.scope) this.scope.mayHaveWritten = false;
    if (this.#interruption !== null) this.interrupt(this.#interruption.error);
  }

  /** An update has `timeoutMs` again from its first conflict. */
  recordConflict(): void {
    if (this.#hasConflicted || this.isSettled) return;
    const { clock, timeoutMs } = this.#settings;
    this.#hasConflicted = true;
    if (this.scope) this.scope.trace.contendedKey = this.scope.trace.key;
    this.#interruption = null;
    this.#cancelTimeout();
    this.#cancelTimeout = clock.after(timeoutMs, () => this.interrupt(conflictTimeoutError(timeoutMs)));
  }

  /** @param deliver passes the outcome to the caller */
  settle(deliver: () => void): void {
    this.#state = 'settled';
    this.#cancelTimeout();
    this.#stopListening();
    deliver();
  }

  fail(error: unknown): void {
    this.settle(() => this.#reject(error));
  }
}
