/** One wait for a turn in the leader's queue. A client that cannot join the queue polls instead. */
import { randomInt } from 'node:crypto';
import { createDeferred, pause } from '../base/abort.ts';
import { previewValue } from '../base/errors.ts';
import type { Client, Item } from '../client/api.ts';
import { followTurn } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS } from './held-items.ts';

/** A waiter reads the lock this often, because a subscription does not report an outage. */
const OUTAGE_CHECK_MS = 5_000;

export type TurnWaitEnd =
  /** The turn has begun while the previous holder was releasing the lock. */
  | 'handover'
  /** The turn has begun, and the lock was already free. */
  | 'turn'
  /** A read has found the lock free while the client was still connecting. */
  | 'free'
  /** The client cannot queue, and a read has found the lock free. */
  | 'polled-free'
  /**
   * Likewise, but the lock is held, and has changed hands during this wait. The client tries anyway, because only
   * attempts make the leader leave a gap. Each costs a log entry, which is wasted until there are others to overtake it.
   */
  | 'polled-held';

export class TurnWait {
  readonly #controller = new AbortController();
  readonly #context: Context;
  readonly #key: string;
  readonly #turn = createDeferred<TurnWaitEnd>();
  /** `refused` if the node or the user is at a limit, or a wrapper has dropped the request. */
  #state: 'connecting' | 'queued' | 'refused' | 'spent' = 'connecting';
  #checking: Promise<TurnWaitEnd> | null = null;
  /** The cas unique of the first holder that a read has found. */
  #firstHolder: string | undefined;

  constructor(context: Context, key: string, sinceMs: number, turnMs: number) {
    this.#context = context;
    this.#key = key;
    void this.#join(turnMs, () => context.clock.monotonicMs() - sinceMs);
  }

  /** False if only a read has ended the wait. A new subscription might have to start connecting all over again. */
  get isSpent(): boolean {
    return this.#state === 'spent';
  }

  next(): Promise<TurnWaitEnd> {
    this.#checking ??= this.#check().finally(() => (this.#checking = null));
    return Promise.race([this.#turn.promise.finally(() => (this.#state = 'spent')), this.#checking]);
  }

  /** Leaves the queue, or gives up the turn. */
  stop(): void {
    // The default reason would cost a stack trace.
    this.#controller.abort('stopped');
  }

  /** Keeps trying after a refusal, because a limit may be reached only for a while. */
  async #join(turnMs: number, waitedMs: () => number): Promise<void> {
    const { client, clock, closeSignal } = this.#context;
    const { signal } = this.#controller;
    const onQueuedChange = (isQueued: boolean) => {
      if (this.#state !== 'spent') this.#state = isQueued ? 'queued' : 'connecting';
    };
    while (!signal.aborted && !closeSignal.aborted) {
      const mirror = await followTurn(client, this.#key, { turnMs, waitedMs, onQueuedChange }, signal).catch(
        () => null,
      );
      // Not `has`, because a wrapper may have rewritten the key.
      if (mirror && this.#state === 'queued') return this.#turn.resolve(mirror.items.size > 0 ? 'handover' : 'turn');
      if (signal.aborted) return;
      this.#state = 'refused';
      if (mirror) return;
      await pause(OUTAGE_CHECK_MS, signal, clock);
    }
  }

  /** Also takes the place of the subscription while that is connecting or refused. */
  async #check(): Promise<TurnWaitEnd> {
    const { client, clock } = this.#context;
    const { signal } = this.#controller;
    for (;;) {
      // Waiters that read in step would leave the lock idle in between.
      await pause(RETRY_DELAY_MS / 2 + randomInt(RETRY_DELAY_MS), signal, clock);
      if (this.#state === 'queued' || this.isSpent) await pause(OUTAGE_CHECK_MS, signal, clock);
      if (signal.aborted) return 'free';
      const holder = (await readLock(client, this.#key))?.unique;
      this.#firstHolder ??= holder;
      if (this.#state === 'refused' && holder === undefined) return 'polled-free';
      if (this.#state === 'refused' && holder !== this.#firstHolder) return 'polled-held';
      if (this.#state === 'connecting' && holder === undefined) return 'free';
    }
  }
}

/** Once per client rather than per key, because the mistake is usually made for many keys. */
const warnedClients = new WeakSet<Client>();

export async function readLock(client: Client, key: string): Promise<Item | null> {
  const item = await client.getItem(key);
  if (item?.ttlSeconds === null && !warnedClients.has(client)) {
    warnedClients.add(client);
    const message =
      `raftkv: waiting for the lock ${previewValue(key)}, whose item never expires and is probably data. ` +
      `Give the lock its own key, such as ${previewValue(`lock:${key}`)}.`;
    process.emitWarning(message, { code: 'RAFTKV_LOCK_NEVER_EXPIRES' });
  }
  return item;
}
