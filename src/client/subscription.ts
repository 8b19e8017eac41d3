/**
 * Subscriptions (`Client.follow`): applies a node's `follow` stream to a local mirror
 * (docs/reference/memcached-protocol.md, Listing and following). `nodes/subscription-stream.ts` keeps the stream
 * connected, and `mirror.ts` holds the items.
 */

import { liftListenerLimit } from '../base/abort.ts';
import type { RaftkvError } from '../base/errors.ts';
import type { Subscription } from './api.ts';
import { itemFromMetaFlags } from './items.ts';
import { decodeListedKey, encodePrefixArgument, parseListedItem } from './listing.ts';
import { Mirror } from './mirror.ts';
import { notDoneError } from './nodes/outcomes.ts';
import type { NodePool } from './nodes/pool.ts';
import type { Reply } from './nodes/reply-reader.ts';
import { SubscriptionStream } from './nodes/subscription-stream.ts';
import { IdleTimer } from './nodes/timers.ts';

/**
 * Resolves when the initial items have arrived. The subscription lasts until any of `signals` is aborted.
 * @throws RaftkvError NOT_DONE if no node sends anything within the timeout; ACCESS_REFUSED; CONFIG_INVALID if the
 * nodes belong to different clusters; the reason of the aborted signal
 */
export function subscribe(
  pool: NodePool,
  prefix: string,
  isExact: boolean,
  signals: readonly AbortSignal[],
): Promise<Subscription> {
  const request = `follow ${encodePrefixArgument(prefix)} v f t b${isExact ? ' o' : ''}`;
  return new Promise((resolve, reject) => {
    for (const signal of signals) signal.throwIfAborted();
    const subscription: SubscriptionState = new SubscriptionState(pool, request, signals, {
      resolve: () => resolve(publicViewOf(subscription)),
      reject,
    });
  });
}

function publicViewOf(subscription: SubscriptionState): Subscription {
  return {
    items: subscription.mirror.items,
    get status() {
      return subscription.status;
    },
    get lastError() {
      return subscription.lastError;
    },
    current: () => subscription.sync(),
    [Symbol.asyncIterator]: () => subscription.mirror.changes(),
  };
}

interface Deferred {
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
}

/** A caller that waits for the initial items, or for `current()`. */
interface Waiter extends Deferred {
  readonly timer: IdleTimer;
}

class SubscriptionState {
  readonly mirror = new Mirror();
  /** Null while connected. */
  lastError: RaftkvError | null = null;
  readonly #pool: NodePool;
  readonly #signals: readonly AbortSignal[];
  readonly #stream: SubscriptionStream;
  /** Null once the initial items have arrived. Its timeout restarts with every line, so any amount of data can load. */
  #initialLoad: Waiter | null;
  /** The callers that the sync request in flight is for. */
  #waitersOfCurrentSync = new Set<Waiter>();
  /** Later callers share the next sync request: the one in flight may miss writes that they have seen. */
  #waitersOfNextSync = new Set<Waiter>();
  /** Only the first `EN` after the node's `MN` completes a sync. An earlier one may miss writes. */
  #syncState: 'idle' | 'requested' | 'acknowledged' = 'idle';
  #termination: { readonly reason: unknown } | null = null;
  readonly #onAbort = () => this.#terminate(this.#signals.find(({ aborted }) => aborted)?.reason);

  constructor(pool: NodePool, request: string, signals: readonly AbortSignal[], loaded: Deferred) {
    this.#pool = pool;
    this.#signals = signals;
    this.#stream = new SubscriptionStream(pool, {
      createRequest: () => `${request}${this.mirror.position && ` P${this.mirror.position}`}\r\n`,
      onSubscribed: () => {
        this.#waitersOfNextSync = new Set([...this.#waitersOfCurrentSync, ...this.#waitersOfNextSync]);
        this.#startSync();
      },
      onLine: (reply) => this.#handleLine(reply),
      onDisconnected: (error) => this.#handleDisconnected(error),
      onDenied: (error) => this.#handleDenied(error),
    });
    this.#initialLoad = this.#createWaiter(loaded, (error) => this.#terminate(error));
    for (const signal of signals) liftListenerLimit(signal).addEventListener('abort', this.#onAbort);
  }

  get status(): 'connected' | 'reconnecting' | 'denied' {
    if (this.lastError === null) return 'connected';
    return this.lastError.code === 'ACCESS_REFUSED' ? 'denied' : 'reconnecting';
  }

  /** Resolves when the mirror has every write that was acknowledged before this call. */
  sync(): Promise<void> {
    if (this.#termination !== null) return Promise.reject(this.#termination.reason);
    if (this.status === 'denied') return Promise.reject(this.lastError);
    return new Promise((resolve, reject) => {
      const waiter = this.#createWaiter({ resolve, reject }, (error) => {
        this.#waitersOfNextSync.delete(waiter);
        this.#waitersOfCurrentSync.delete(waiter);
        reject(error);
      });
      this.#waitersOfNextSync.add(waiter);
      if (this.#syncState === 'idle') this.#startSync();
    });
  }

  #createWaiter(deferred: Deferred, onTimeout: (error: RaftkvError) => void): Waiter {
    const { clock, timeoutMs } = this.#pool.settings;
    const timer = new IdleTimer(clock, timeoutMs, () =>
      onTimeout(
        notDoneError(`no answer within ${timeoutMs} ms; ${this.lastError?.message ?? 'no node has answered yet'}`),
      ),
    );
    timer.restart();
    return { ...deferred, timer };
  }

  #startSync(): void {
    this.#waitersOfCurrentSync = this.#waitersOfNextSync;
    this.#waitersOfNextSync = new Set();
    this.#syncState = this.#waitersOfCurrentSync.size > 0 ? 'requested' : 'idle';
    if (this.#syncState === 'requested') this.#stream.requestSync();
  }

  #handleLine(reply: Reply): void {
    this.#initialLoad?.timer.restart();
    const [word, position = ''] = reply.line.split(' ', 2);
    if (word === 'EN') this.#commitStagedChanges(position);
    else if (word === 'RS') this.mirror.beginSnapshot();
    else if (word === 'MN') this.#syncState = 'acknowledged';
    else {
      const { key, metaFlags: words, value } = parseListedItem(reply);
      const text = decodeListedKey(key);
      if (text !== null)
        this.mirror.stage(text, word === 'NF' ? null : itemFromMetaFlags(words, copyOutOfBufferPool(value)));
    }
  }

  #commitStagedChanges(position: string): void {
    this.mirror.commit(position);
    this.lastError = null;
    if (this.#initialLoad !== null) resolveWaiter(this.#initialLoad);
    this.#initialLoad = null;
    if (this.#syncState === 'acknowledged') {
      for (const waiter of this.#waitersOfCurrentSync) resolveWaiter(waiter);
      this.#startSync();
    }
    if (this.#syncState === 'idle') this.#stream.markCaughtUp();
  }

  #handleDisconnected(error: RaftkvError): void {
    this.mirror.discardStaged();
    const isTransient = error.code === 'PEER_UNREACHABLE';
    // A node that is down must not hide that the others refuse the login.
    if (!isTransient || this.status !== 'denied') this.lastError = error;
    // An established subscription keeps retrying, and resumes when the configuration has been fixed.
    if (!isTransient && this.#initialLoad !== null) this.#terminate(error);
    else if (error.code === 'ACCESS_REFUSED') this.#rejectSyncs(error);
  }

  #handleDenied(error: RaftkvError): void {
    this.lastError = error;
    this.#terminate(error);
    // After the initial load, there may be no pending call to reject.
    if (this.#initialLoad === null) this.#pool.settings.observer?.onError(error);
  }

  #rejectSyncs(reason: unknown): void {
    for (const waiter of [...this.#waitersOfCurrentSync, ...this.#waitersOfNextSync]) rejectWaiter(waiter, reason);
    this.#waitersOfCurrentSync.clear();
    this.#waitersOfNextSync.clear();
  }

  #terminate(reason: unknown): void {
    this.#termination = { reason };
    for (const signal of this.#signals) signal.removeEventListener('abort', this.#onAbort);
    this.#stream.close();
    this.mirror.end();
    this.#rejectSyncs(reason);
    if (this.#initialLoad !== null) rejectWaiter(this.#initialLoad, reason);
  }
}

function resolveWaiter({ timer, resolve }: Waiter): void {
  timer.stop();
  resolve();
}

function rejectWaiter({ timer, reject }: Waiter, reason: unknown): void {
  timer.stop();
  reject(reason);
}

/** Small buffers are slices of Node.js's 8 KiB pool, and a long-lived one would keep the whole slab in memory. */
function copyOutOfBufferPool(value: Buffer): Buffer {
  if (value.length === value.buffer.byteLength) return value;
  const copy = Buffer.allocUnsafeSlow(value.length);
  value.copy(copy);
  return copy;
}
