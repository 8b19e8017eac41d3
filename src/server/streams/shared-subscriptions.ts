import type { Clock } from '../../base/clock.ts';
import type { Replica } from '../../replica/replica.ts';
import type { ListingRequest, WaitRequest } from '../../requests/arguments.ts';
import type { User } from '../access/credentials.ts';
import type { PageFormat } from '../requests/page.ts';
import type { PortMemory } from '../sharing/memory.ts';
import type { UserShares } from '../sharing/user-shares.ts';
import type { DenialCheck, Stream, StreamContext, StreamSink } from './stream.ts';
import type { SharedConnection, Subscriber } from './subscriber.ts';
import type { Subscribers } from './subscribers.ts';

/** The approximate memory of an idle subscription with a key of typical length. */
export const SUBSCRIPTION_BYTES = 1536;
/**
 * Copies pause after this much until the client has read it. TCP's backpressure alone would let them fill megabytes of
 * socket buffers, and the changes of the other subscriptions would wait behind those.
 */
const COPY_WINDOW_BYTES = 256 * 1024;
/** One log entry can change the items of thousands of subscriptions. This many updates take under a millisecond. */
const UPDATES_PER_TIME_CHECK = 64;

/** The lines that a shared connection has in addition to the updates. */
export interface SharedFormat {
  header(id: number): string;
  denied(id: number, message: string): Buffer;
  heartbeat(position: string | null): string;
  readonly paused: string;
}

interface Services {
  readonly clock: Clock;
  readonly replica: Pick<Replica, 'lockWaiters'>;
  readonly subscribers: Subscribers;
  readonly sharedFormat: SharedFormat;
  readonly memory: Pick<PortMemory, 'add'>;
  readonly userShares: UserShares;
}

/**
 * The stream of all `follow` requests with an id on one connection. It visits only the subscriptions that have
 * something to send, round-robin and one update at a time. All copies of prefixes together take a single place in that
 * queue, so a change waits for at most one page of them.
 */
export class SharedSubscriptions implements Stream, SharedConnection {
  readonly allowsRequests = true;
  readonly #services: Services;
  /** Whose share the subscriptions count toward. */
  readonly #user: User | null;
  readonly wake: () => void;
  /** The requests that wait for their read confirmation. */
  readonly #requestedFormats = new WeakMap<ListingRequest, PageFormat>();
  readonly #subscribersById = new Map<number, Subscriber>();
  readonly #queue = new Set<Subscriber | 'copies'>();
  readonly #copies = new Set<Subscriber>();
  /** The subscribers that have lost their permission, and get this message instead of their next update. */
  readonly #denials = new Map<Subscriber, string>();
  /** The subscribers that get one update, at their turn for a lock, each with the function that leaves its queue. */
  readonly #lockWaiters = new Map<Subscriber, () => void>();
  /** The locks whose turn has come. A client that has lost its turn joins again before it ends that subscription. */
  readonly #calledKeys = new Set<string>();
  /** The subscriber that has left the queue, until its update is sent. */
  #current: Subscriber | null = null;
  #copiedBytes = 0;
  #isCopyingPaused = false;
  #updateCount = 0;
  #isHeartbeatDue = false;
  #isFinishing = false;

  constructor(services: Services, user: User | null, wake: () => void) {
    this.#services = services;
    this.#user = user;
    this.wake = wake;
  }

  get isMidMessage(): boolean {
    return this.#current?.isMidUpdate ?? false;
  }

  get owesOutput(): boolean {
    return this.#current !== null || this.#queue.size > 0 || this.#copies.size > 0;
  }

  /** Keeps the format of a request for `add`, by which time the parser has moved on. */
  prepare(request: ListingRequest, format: PageFormat): void {
    this.#requestedFormats.set(request, format);
  }

  add(id: number, request: ListingRequest): 'subscriptionIdInUse' | ReturnType<UserShares['addSubscription']> {
    const { subscribers, userShares, memory } = this.#services;
    const format = this.#requestedFormats.get(request);
    if (format === undefined) throw new Error('a subscription was added without being prepared');
    if (this.#subscribersById.has(id)) return 'subscriptionIdInUse';
    const verdict = userShares.addSubscription(this.#user, this.#subscribersById.size);
    if (verdict !== 'ok') return verdict;
    const subscriber = subscribers.add(request, format, this.wake, this);
    subscriber.id = id;
    this.#subscribersById.set(id, subscriber);
    subscribers.sharedConnections.add(this);
    memory.add(SUBSCRIPTION_BYTES);
    if (request.turn === undefined) this.#enqueue(subscriber);
    else this.#awaitTurn(subscriber, request.key.toString('latin1'), request.turn);
    return 'ok';
  }

  #awaitTurn(subscriber: Subscriber, key: string, { limitMs, waitedMs }: WaitRequest): void {
    const { clock, replica } = this.#services;
    const onTurn = () => {
      this.#calledKeys.add(key);
      this.#enqueue(subscriber);
      this.wake();
    };
    const sinceMs = clock.monotonicMs() - waitedMs;
    const hasLostTurn = this.#calledKeys.has(key);
    const leaveQueue = replica.lockWaiters.join({ key, sinceMs, turnMs: limitMs, hasLostTurn, onTurn });
    this.#lockWaiters.set(subscriber, () => {
      this.#calledKeys.delete(key);
      leaveQueue();
    });
  }

  /** Returns false if there is no such subscription. */
  remove(id: number): boolean {
    const { subscribers, userShares, memory } = this.#services;
    const subscriber = this.#subscribersById.get(id);
    if (subscriber === undefined) return false;
    this.#subscribersById.delete(id);
    this.#lockWaiters.get(subscriber)?.();
    for (const collection of [this.#queue, this.#copies, this.#denials, this.#lockWaiters])
      collection.delete(subscriber);
    if (this.#current === subscriber) this.#current = null;
    if (this.#subscribersById.size === 0) subscribers.sharedConnections.delete(this);
    userShares.removeSubscription(this.#user);
    memory.add(-SUBSCRIPTION_BYTES);
    subscriber.end();
    return true;
  }

  onChanged(subscriber: Subscriber): void {
    // Otherwise steady writes could keep a closing connection open forever.
    if (!this.#isFinishing && !this.#lockWaiters.has(subscriber)) this.#enqueue(subscriber);
  }

  onHeartbeat(): void {
    this.#isHeartbeatDue = !this.#isFinishing;
  }

  /** Each subscription starts in `add`. */
  start(): void {}

  sync(id: number | null): void {
    const subscriber = id === null ? undefined : this.#subscribersById.get(id);
    if (id === null) this.#resumeCopying();
    if (subscriber === undefined || this.#lockWaiters.has(subscriber)) return;
    subscriber.mustSendPosition = true;
    this.#enqueue(subscriber);
  }

  reauthorize(denialOf: DenialCheck): true {
    for (const subscriber of this.#subscribersById.values()) {
      const denial = this.#denials.has(subscriber) ? null : denialOf(subscriber.mirrorCursor.selection);
      if (denial === null) continue;
      this.#denials.set(subscriber, denial.message);
      this.#queue.add(subscriber);
      this.wake();
    }
    return true;
  }

  sendNext(sink: StreamSink, context: StreamContext): boolean {
    if (!this.isMidMessage) {
      if (!sink.ensureCapacity()) return false;
      this.#current ??= this.#dequeue();
      if (this.#sendNotice(context)) return true;
    }
    return this.#current !== null && this.#sendUpdate(this.#current, sink, context);
  }

  finish(): void {
    this.#isFinishing = true;
    this.#isHeartbeatDue = false;
    this.#resumeCopying();
  }

  close(): void {
    for (const id of this.#subscribersById.keys()) this.remove(id);
  }

  heldBytes(): number {
    let bytes = this.#subscribersById.size * SUBSCRIPTION_BYTES;
    for (const subscriber of new Set([this.#current, ...this.#copies]))
      if (subscriber !== null) bytes += this.#services.subscribers.heldBytes(subscriber);
    return bytes;
  }

  #enqueue(subscriber: Subscriber): void {
    if (subscriber.isComplete || subscriber.mirrorCursor.selection.isExact) this.#queue.add(subscriber);
    else {
      this.#copies.add(subscriber);
      this.#queue.add('copies');
    }
  }

  #dequeue(): Subscriber | null {
    for (const next of this.#queue) {
      this.#queue.delete(next);
      if (next !== 'copies') return next;
      const [copy] = this.#copies;
      if (copy === undefined || this.#isCopyingPaused) continue;
      this.#copies.delete(copy);
      if (this.#copies.size > 0) this.#queue.add('copies');
      return copy;
    }
    return null;
  }

  #resumeCopying(): void {
    this.#isCopyingPaused = false;
    if (this.#copies.size > 0) this.#queue.add('copies');
  }

  /** Writes a heartbeat or a denial. Returns false if neither is due. */
  #sendNotice({ output }: StreamContext): boolean {
    const { subscribers, sharedFormat } = this.#services;
    if (this.#isHeartbeatDue) {
      this.#isHeartbeatDue = false;
      // The position must hold for every mirror: a client that resumed from it would never get an unsent change.
      const position = subscribers.scanToPosition();
      output.latin1(sharedFormat.heartbeat(this.owesOutput ? null : position));
      return true;
    }
    const subscriber = this.#current;
    const denial = subscriber && this.#denials.get(subscriber);
    if (!subscriber || !denial) return false;
    output.bytes(sharedFormat.denied(subscriber.id, denial));
    return this.remove(subscriber.id);
  }

  #sendUpdate(subscriber: Subscriber, sink: StreamSink, context: StreamContext): boolean {
    const { sharedFormat } = this.#services;
    if (subscriber.isMidUpdate || !subscriber.isCaughtUp) {
      if (!subscriber.sendUpdate(sink, context, sharedFormat.header(subscriber.id))) return false;
      this.#copiedBytes += subscriber.lastCopiedBytes;
    }
    this.#current = null;
    if (!subscriber.isComplete) this.#enqueue(subscriber);
    if (this.#copiedBytes >= COPY_WINDOW_BYTES && !this.#isFinishing) {
      this.#copiedBytes = 0;
      this.#isCopyingPaused = true;
      context.output.latin1(sharedFormat.paused);
    }
    return ++this.#updateCount % UPDATES_PER_TIME_CHECK !== 0 || context.continueOrYield();
  }
}
