/** One wait for a lock: until its turn in the leader's queue or, if the client cannot queue, until the lock is free. */
import { randomInt } from 'node:crypto';
import { pause } from '../base/abort.ts';
import { previewValue } from '../base/errors.ts';
import type { Client } from '../client/api.ts';
import type { TurnRequest } from '../client/nodes/shared-connection.ts';
import { followTurn } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS } from './held-items.ts';

/** A waiter reads the lock this often, because a subscription does not report an outage. */
const OUTAGE_CHECK_MS = 5_000;

/** A `handover` is a turn that began while the previous holder was releasing the lock. */
export type WaitEnd = 'handover' | 'turn' | 'race';

export class TurnWait {
  readonly #controller = new AbortController();
  readonly #context: Context;
  readonly #key: string;
  readonly #turn: TurnRequest;
  /** Never settles if the subscription fails. */
  readonly #notified: Promise<WaitEnd>;
  #subscription: 'loading' | 'loaded' | 'used' | 'failed' = 'loading';

  constructor(context: Context, key: string, sinceMs: number, turnMs: number) {
    this.#context = context;
    this.#key = key;
    this.#turn = { turnMs, waitedMs: () => context.clock.monotonicMs() - sinceMs, isQueued: false };
    this.#notified = new Promise((resolve) => this.#follow().then(resolve, () => (this.#subscription = 'failed')));
  }

  /** False if only a read has ended the wait. A new subscription might have to start connecting all over again. */
  get isSpent(): boolean {
    return this.#subscription === 'used' || this.#subscription === 'failed';
  }

  next(): Promise<WaitEnd> {
    return Promise.race([this.#notified.finally(() => (this.#subscription = 'used')), this.#check()]);
  }

  /** Leaves the queue, or gives up the turn. */
  stop(): void {
    // The default reason would cost a stack trace.
    this.#controller.abort('stopped');
  }

  async #follow(): Promise<WaitEnd> {
    const mirror = await followTurn(this.#context.client, this.#key, this.#turn, this.#controller.signal);
    // Not `has`, because a wrapper may have rewritten the key.
    if (this.#turn.isQueued) return mirror.items.size > 0 ? 'handover' : 'turn';
    this.#subscription = 'loaded';
    for await (const _ of mirror) if (mirror.items.size === 0) return 'race';
    throw new Error('the subscription has ended');
  }

  /** Also takes the place of the subscription while there is none, such as at a node's connection limit. */
  async #check(): Promise<WaitEnd> {
    const { client, clock } = this.#context;
    const { signal } = this.#controller;
    const isSubscribed = () => this.#subscription !== 'loading' || this.#turn.isQueued;
    for (;;) {
      // Waiters that read in step would leave the lock idle in between.
      await pause(RETRY_DELAY_MS / 2 + randomInt(RETRY_DELAY_MS), signal, clock);
      if (this.#subscription === 'failed') return 'race';
      if (isSubscribed()) await pause(OUTAGE_CHECK_MS, signal, clock);
      if (signal.aborted || (!(await isLockHeld(client, this.#key)) && !this.#turn.isQueued)) return 'race';
    }
  }
}

/** Once per client rather than per key, because the mistake is usually made for many keys. */
const warnedClients = new WeakSet<Client>();

export async function isLockHeld(client: Client, key: string): Promise<boolean> {
  const item = await client.getItem(key);
  if (item?.ttlSeconds === null && !warnedClients.has(client)) {
    warnedClients.add(client);
    const message =
      `raftkv: waiting for the lock ${previewValue(key)}, whose item never expires and is probably data. ` +
      `Give the lock its own key, such as ${previewValue(`lock:${key}`)}.`;
    process.emitWarning(message, { code: 'RAFTKV_LOCK_NEVER_EXPIRES' });
  }
  return item !== null;
}
