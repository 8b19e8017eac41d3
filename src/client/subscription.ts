/**
 * Subscriptions (`Client.follow`): applies a node's `follow` stream to a local mirror
 * (docs/reference/memcached-protocol.md, Listing and following). `nodes/shared-streams.ts` keeps the stream
 * connected, and `mirror.ts` holds the items.
 */

import { onAbort } from '../base/abort.ts';
import type { RaftkvError } from '../base/errors.ts';
import type { Subscription } from './api.ts';
import { itemFromMetaFlags } from './items.ts';
import { decodeListedKey, encodePrefixArgument, parseListedItem } from './listing.ts';
import { Mirror } from './mirror.ts';
import { notDoneError } from './nodes/outcomes.ts';
import type { Reply } from './nodes/reply-reader.ts';
import type { SharedStream, TurnRequest } from './nodes/shared-connection.ts';
import type { SharedStreams } from './nodes/shared-streams.ts';
import { IdleTimer } from './nodes/timers.ts';
import { checkMethods } from './unused-arguments.ts';

interface SubscribeOptions {
  readonly isExact: boolean;
  readonly signal: AbortSignal | undefined;
  /** For callers that can poll instead: the subscription opens no connection of its own, and ends without an event. */
  readonly isOptional: boolean;
  readonly turn?: TurnRequest | undefined;
}

/**
 * Resolves when the initial items have arrived. The subscription lasts until it is aborted or the client closes.
 * @throws RaftkvError NOT_DONE if no node sends anything within the timeout; ACCESS_REFUSED; CONFIG_INVALID if the
 * nodes belong to different clusters; the reason of the aborted signal
 */
export function subscribe(streams: SharedStreams, prefix: string, options: SubscribeOptions): Promise<Subscription> {
  const request = `follow ${encodePrefixArgument(prefix)} v f t b${options.isExact ? ' o' : ''}`;
  return new Promise((resolve, reject) => {
    options.signal?.throwIfAborted();
    const subscription: SubscriptionState = new SubscriptionState(streams, request, options, {
      resolve: () => resolve(publicViewOf(subscription)),
      reject,
    });
  });
}

function publicViewOf(subscription: SubscriptionState): Subscription {
  return checkMethods<Subscription>(
    'subscription',
    { current: 'listener' },
    {
      items: subscription.mirror.items,
      get status() {
        return subscription.status;
      },
      get lastError() {
        return subscription.lastError;
      },
      current: () => subscription.sync(),
      [Symbol.asyncIterator]: () => subscription.mirror.changes(),
    },
  );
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
  readonly #streams: SharedStreams;
  readonly #options: SubscribeOptions;
  readonly #stream: SharedStream;
  /** Null once the initial items have arrived. Its timeout restarts with every line, so any amount of data can load. */
  #initialLoad: Waiter | null;
  /** The callers that the sync request in flight is for. */
  #waitersOfCurrentSync = new Set<Waiter>();
  /** Later callers share the next sync request: the one in flight may miss writes that they have seen. */
  #waitersOfNextSync = new Set<Waiter>();
  /** Only the first `EN` after the node's `MN` completes a sync. An earlier one may miss writes. */
  #syncState: 'idle' | 'requested' | 'acknowledged' = 'idle';
  /** Every retry is denied again, but one loss of the permission is only one `error` event. */
  #hasReportedDenial = false;
  #termination: { readonly reason: unknown } | null = null;
  readonly #stopListening: () => void;

  constructor(streams: SharedStreams, request: string, options: SubscribeOptions, loaded: Deferred) {
    this.#streams = streams;
    this.#options = options;
    this.#stream = {
      mayFallBack: !options.isOptional && options.turn === undefined,
      turn: options.turn,
      createRequest: () => `${request}${this.mirror.position && ` P${this.mirror.position}`}`,
      onSubscribed: () => {
        // A turn may take any time to come.
        if (options.turn) this.#initialLoad?.timer.stop();
        options.turn?.onQueuedChange(true);
        this.mirror.discardStaged();
        this.#waitersOfNextSync = new Set([...this.#waitersOfCurrentSync, ...this.#waitersOfNextSync]);
        this.#startSync();
      },
      onLine: (reply) => this.#handleLine(reply),
      onDisconnected: (error) => this.#handleDisconnected(error),
      onDenied: (error) => this.#handleDenied(error),
      onEnded: (reason) => this.#terminate(reason),
      onHeartbeat: () => this.#initialLoad?.timer.restart(),
      onPosition: (position) => {
        this.mirror.position = position;
      },
    };
    this.#initialLoad = this.#createWaiter(loaded, (error) => this.#terminate(error));
    this.#stopListening = onAbort(options.signal, () => this.#terminate(options.signal?.reason));
    streams.add(this.#stream);
  }

  get status(): Subscription['status'] {
    if (this.#termination !== null) return 'ended';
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
    const { clock, timeoutMs } = this.#streams.pool.settings;
    const timer = new IdleTimer(clock, timeoutMs, () => {
      const { message, reason, remedy } = this.#streams.pool.explainOutage(this.lastError);
      onTimeout(notDoneError(`no answer within ${timeoutMs} ms; ${message}`, reason, remedy));
    });
    timer.restart();
    return { ...deferred, timer };
  }

  #startSync(): void {
    this.#waitersOfCurrentSync = this.#waitersOfNextSync;
    this.#waitersOfNextSync = new Set();
    this.#syncState = this.#waitersOfCurrentSync.size > 0 ? 'requested' : 'idle';
    if (this.#syncState === 'requested') this.#streams.requestSync(this.#stream);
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
    this.#hasReportedDenial = false;
    if (this.#initialLoad !== null) resolveWaiter(this.#initialLoad);
    this.#initialLoad = null;
    if (this.#syncState === 'acknowledged') {
      for (const waiter of this.#waitersOfCurrentSync) resolveWaiter(waiter);
      this.#startSync();
    }
    if (this.#syncState === 'idle') this.#streams.markCaughtUp(this.#stream);
  }

  #handleDisconnected(error: RaftkvError): void {
    this.mirror.discardStaged();
    this.#options.turn?.onQueuedChange(false);
    const isTransient = error.code === 'PEER_UNREACHABLE';
    // A node that is down must not hide that the others refuse the login or the permission.
    if (!isTransient || this.status !== 'denied') this.lastError = error;
    // An established subscription keeps retrying, and resumes when the configuration has been fixed. An optional one
    // ends instead, because its caller must poll while no changes arrive.
    if (this.#initialLoad === null ? this.#options.isOptional : !isTransient) this.#terminate(error);
    else if (error.code === 'ACCESS_REFUSED') this.#rejectSyncs(error);
  }

  #handleDenied(error: RaftkvError): void {
    // During the initial load, the rejection reports the error. After it, there may be no pending call to reject.
    const mustReport = this.#initialLoad === null && !this.#options.isOptional && !this.#hasReportedDenial;
    this.#hasReportedDenial = true;
    // A lock's waiter must not rejoin the queue for a turn that it has already had.
    if (this.#options.turn) this.#terminate(error);
    else this.#handleDisconnected(error);
    if (mustReport) this.#streams.pool.settings.observer?.onError(error);
  }

  #rejectSyncs(reason: unknown): void {
    for (const waiter of [...this.#waitersOfCurrentSync, ...this.#waitersOfNextSync]) rejectWaiter(waiter, reason);
    this.#waitersOfCurrentSync.clear();
    this.#waitersOfNextSync.clear();
  }

  #terminate(reason: unknown): void {
    this.#termination = { reason };
    this.#stopListening();
    this.#streams.remove(this.#stream);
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
