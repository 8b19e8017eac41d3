import { type Clock, coalesceInMicrotask } from '../../base/clock.ts';
import { type KeySelection, MirrorCursor } from '../../kv/items/mirror-cursor.ts';
import type { ChangeOffset } from '../../kv/items/recent-changes.ts';
import type { Replica } from '../../replica/replica.ts';
import type { ListingRequest } from '../../requests/arguments.ts';
import { PAGE_BYTES_MAX, type PageFormat } from '../requests/page.ts';
import { clusterTagOf } from '../requests/protocol.ts';
import type { PortMemory } from '../sharing/memory.ts';
import type { DenialCheck, Stream, StreamContext, StreamSink } from './stream.ts';
import { EncodedUpdate, type SharedConnection, Subscriber, type SubscriberGroup } from './subscriber.ts';

/** A client that receives nothing for twice this long may assume that the node is dead or partitioned. */
const HEARTBEAT_INTERVAL_MS = 5000;

/** About 2 ms of work per event loop iteration. Thousands of clients may subscribe to the same items. */
const WAKEUPS_PER_ITERATION = 256;

const POSITION_PATTERN = /^([0-9a-f]+)-(\d{1,15})$/;

/** For metrics and the live page. */
export interface SubscribersSummary {
  readonly clients: number;
  /** The size of the changed keys that the slowest subscriber has not received yet. */
  readonly lagBytes: number;
  /** The memory that all subscribers share: the recently changed keys, and the sorted key index. */
  readonly changesBytes: number;
  readonly orderBytes: number;
}

interface CachedUpdate {
  readonly subscriber: Subscriber;
  readonly from: ChangeOffset;
  readonly index: number;
  readonly step: EncodedUpdate;
}

/**
 * The clients that subscribe to items with `follow` or an HTTP event stream.
 *
 *   applied entries ─▶ RecentChanges ─ scanned once ─▶ groups ─ wake ─▶ subscribers ─▶ next step of each mirror
 *
 * A step is built when its subscriber can take it, and kept only until it is sent. Subscribers to the same items that
 * are at the same position get the same bytes.
 */
export class Subscribers {
  /** Each of these gets one heartbeat for all its subscribers. */
  readonly sharedConnections = new Set<SharedConnection>();
  readonly #replica: Replica;
  readonly #clock: Clock;
  readonly #memory: Pick<PortMemory, 'add' | 'addValue' | 'share'>;
  readonly #subscribers = new Set<Subscriber>();
  /** The subscribers with a connection, and therefore heartbeats, of their own. */
  readonly #unsharedSubscribers = new Set<Subscriber>();
  /** The subscribers that may be missing changes, so that statistics need not visit the idle ones. */
  readonly #laggingSubscribers = new Set<Subscriber>();
  /** The groups, by prefix and by exact key. */
  readonly #groupsByPrefix = new Map<string, SubscriberGroup>();
  readonly #groupsByExactKey = new Map<string, SubscriberGroup>();
  /** For each prefix length in use, the number of prefixes that have it. */
  readonly #prefixCountsByLength = new Map<number, number>();
  /** The changes before this offset have been matched against the groups. */
  #scannedChangeOffset: ChangeOffset = 0;
  /** The connections to serve in the next event loop iterations. */
  readonly #connectionsToWake = new Set<Subscriber | SharedConnection>();
  /** The subscribers that wait until the current entry is completely applied. */
  readonly #subscribersAwaitingApply = new Set<Subscriber>();
  /** The most recent step, for the next subscriber at the same position. */
  #cachedUpdate: CachedUpdate | null = null;
  #cancelHeartbeat = () => {};

  constructor(replica: Replica, clock: Clock, memory: Pick<PortMemory, 'add' | 'addValue' | 'share'>) {
    this.#replica = replica;
    this.#clock = clock;
    this.#memory = memory;
  }

  get size(): number {
    return this.#subscribers.size;
  }

  heldBytes(subscriber: Subscriber): number {
    return subscriber.heldBytes(this.#replica);
  }

  summary(): SubscribersSummary {
    const { changes, keyOrderBytes: orderBytes } = this.#replica.view.store;
    let lagBytes = 0;
    for (const { mirrorCursor, group } of this.#laggingSubscribers) {
      const unscannedBytes =
        mirrorCursor.changeOffset < group.lastChangeEndOffset ? changes.bytesSince(mirrorCursor.changeOffset) : 0;
      lagBytes = Math.max(lagBytes, unscannedBytes + mirrorCursor.pendingBytes);
    }
    return { clients: this.size, lagBytes, changesBytes: changes.bytes, orderBytes };
  }

  /** @param wake called when there is something to send. It must only schedule work. */
  add(
    { key, isExact, position }: ListingRequest,
    format: PageFormat,
    wake: () => void,
    sharedConnection: SharedConnection | null = null,
  ): Subscriber {
    const { store } = this.#replica.view;
    if (this.size === 0) this.#startObserving();
    this.#scanChanges();
    // Resending one item is cheaper than searching the changes for it, and a client may resume thousands at once.
    const since = position === null || (isExact && sharedConnection !== null) ? null : this.#changesSince(position);
    const group = this.#joinGroup({ key, isExact });
    // The request's key is a slice of Node.js's buffer pool, and would keep 8 KiB in memory.
    const mirrorCursor = new MirrorCursor({ key: Buffer.alloc(key.length, key), isExact }, store, since);
    const mustReset = since === null && (position !== null || format.startsWithReset);
    const subscriber = new Subscriber(this, group, mirrorCursor, format, mustReset, wake);
    group.size++;
    group.listeners.add(subscriber);
    this.#subscribers.add(subscriber);
    this.#laggingSubscribers.add(subscriber);
    subscriber.sharedConnection = sharedConnection;
    if (sharedConnection === null) this.#unsharedSubscribers.add(subscriber);
    return subscriber;
  }

  remove(subscriber: Subscriber): void {
    if (!this.#subscribers.delete(subscriber)) return;
    if (subscriber.mirrorCursor.pendingBytes > 0) this.#memory.add(-subscriber.mirrorCursor.pendingBytes);
    subscriber.group.size--;
    subscriber.group.listeners.delete(subscriber);
    this.#unsharedSubscribers.delete(subscriber);
    this.#laggingSubscribers.delete(subscriber);
    this.#connectionsToWake.delete(subscriber);
    this.#subscribersAwaitingApply.delete(subscriber);
    this.#leaveGroup(subscriber);
    if (this.size > 0) return;
    this.#cancelHeartbeat();
    this.#replica.view.onApplied = null;
    this.#cacheUpdate(null);
  }

  /** Notifies the subscribers of all changes so far. Returns the position, or null while an entry is partly applied. */
  scanToPosition(): string | null {
    const { index } = this.#replica.view;
    this.#scanChanges();
    return index === null ? null : this.#positionAt(index);
  }

  #positionAt(index: number): string {
    return `${clusterTagOf(this.#replica)}-${index}`;
  }

  next(subscriber: Subscriber): EncodedUpdate | null {
    this.#scanChanges();
    subscriber.group.listeners.add(subscriber);
    const update = this.#nextUpdate(subscriber);
    if (subscriber.isCaughtUp) this.#laggingSubscribers.delete(subscriber);
    return update;
  }

  #nextUpdate(subscriber: Subscriber): EncodedUpdate | null {
    const { index, store, timeMs } = this.#replica.view;
    const { mirrorCursor, group, format } = subscriber;
    // While an entry is partly applied, the store does not correspond to any position.
    subscriber.isWaiting = index === null;
    if (index === null) {
      this.#subscribersAwaitingApply.add(subscriber);
      return null;
    }
    this.#skipUnrelatedChanges(subscriber);
    if (subscriber.isCaughtUp) return null;
    const from = mirrorCursor.changeOffset;
    const last = this.#cachedUpdate;
    const isSame = last?.subscriber.group === group && last.subscriber.format.id === format.id;
    if (isSame && subscriber.isComplete && last.from === from && last.index === index) {
      mirrorCursor.changeOffset = store.changes.end;
      subscriber.mustSendPosition = false;
      last.step.referenceCount++;
      return last.step;
    }
    const page = format.createPage(Math.max(timeMs, this.#clock.wallMs()));
    page.lowerBytesMax(this.#memory.share(PAGE_BYTES_MAX));
    if (subscriber.mustReset) page.restart();
    subscriber.mustReset = false;
    const wasComplete = subscriber.isComplete;
    const { pendingBytes } = mirrorCursor;
    if (wasComplete && mirrorCursor.selection.isExact && from < group.lastChangeEndOffset)
      mirrorCursor.markKeyChanged(store);
    subscriber.isComplete = mirrorCursor.step(store, timeMs, page);
    this.#memory.add(mirrorCursor.pendingBytes - pendingBytes);
    if (subscriber.isComplete) {
      subscriber.mustSendPosition = false;
      page.position(this.#positionAt(index));
    }
    const step = new EncodedUpdate(page.take());
    step.referenceCount = 1;
    this.#adjustChargedMemory(step, 1);
    if (wasComplete && subscriber.isComplete) this.#cacheUpdate({ subscriber, from, index, step });
    return step;
  }

  release(step: EncodedUpdate): void {
    step.referenceCount--;
    if (step.referenceCount === 0) this.#adjustChargedMemory(step, -1);
  }

  #adjustChargedMemory({ textBytes, valueBytes }: EncodedUpdate, times: 1 | -1): void {
    if (textBytes > 0) this.#memory.add(times * textBytes);
    if (valueBytes > 0) this.#memory.addValue(times * valueBytes);
  }

  #cacheUpdate(last: CachedUpdate | null): void {
    if (this.#cachedUpdate !== null) this.release(this.#cachedUpdate.step);
    if (last !== null) last.step.referenceCount++;
    this.#cachedUpdate = last;
  }

  /** Returns where the changes after a position begin, or null if they are no longer known. */
  #changesSince(position: string): ChangeOffset | null {
    const [, clusterTag, index] = POSITION_PATTERN.exec(position) ?? [];
    const { appliedIndex } = this.#replica.status();
    if (clusterTag !== clusterTagOf(this.#replica) || Number(index) > appliedIndex) return null;
    return this.#replica.view.store.changes.offsetAfter(Number(index));
  }

  #startObserving(): void {
    const { view } = this.#replica;
    this.#scannedChangeOffset = view.store.changes.end;
    view.onApplied = coalesceInMicrotask(() => {
      this.#scanChanges();
      if (view.index !== null && this.#subscribersAwaitingApply.size > 0) {
        this.#wakeAll(this.#subscribersAwaitingApply);
        this.#subscribersAwaitingApply.clear();
      }
    });
    this.#cancelHeartbeat = this.#clock.after(HEARTBEAT_INTERVAL_MS, this.#sendHeartbeat);
  }

  /** Sends positions only if the leader confirms a read, so that the clients of a partitioned node fail over. */
  readonly #sendHeartbeat = (): void => {
    this.#cancelHeartbeat = this.#clock.after(HEARTBEAT_INTERVAL_MS, this.#sendHeartbeat);
    this.#replica.read({
      onReadReady: () => {
        for (const subscriber of this.#unsharedSubscribers) {
          subscriber.mustSendPosition = true;
          // Resetting an empty mirror changes nothing, but shows that the node is alive.
          if (!subscriber.mirrorCursor.hasStarted) subscriber.mustReset = true;
        }
        for (const connection of this.sharedConnections) connection.onHeartbeat();
        this.#wakeAll([...this.#unsharedSubscribers, ...this.sharedConnections]);
      },
      onReadFailed() {},
    });
  };

  /** Wakes the subscribers whose items have changed. */
  #scanChanges(): void {
    const { changes } = this.#replica.view.store;
    if (this.#scannedChangeOffset === changes.end) return;
    const changed = new Set<SubscriberGroup>();
    if (changes.hasChangesFrom(this.#scannedChangeOffset)) {
      changes.read(this.#scannedChangeOffset, (block, start, end) => {
        this.#collectGroups(block.toString('latin1', start, end), changed);
        return true;
      });
    } else {
      for (const { group } of this.#subscribers) changed.add(group);
    }
    for (const group of changed) {
      for (const subscriber of group.listeners) {
        this.#skipUnrelatedChanges(subscriber);
        this.#laggingSubscribers.add(subscriber);
        subscriber.sharedConnection?.onChanged(subscriber);
      }
      group.lastChangeEndOffset = changes.end;
      this.#wakeAll(group.listeners);
      group.listeners.clear();
    }
    this.#scannedChangeOffset = changes.end;
  }

  #collectGroups(key: string, changed: Set<SubscriberGroup>): void {
    const only = this.#groupsByExactKey.get(key);
    if (only !== undefined) changed.add(only);
    for (const length of this.#prefixCountsByLength.keys()) {
      const group = length <= key.length ? this.#groupsByPrefix.get(key.slice(0, length)) : undefined;
      if (group !== undefined) changed.add(group);
    }
  }

  /** Advances a subscriber past scanned changes to other items, so that it is unaffected when they are discarded. */
  #skipUnrelatedChanges({ mirrorCursor, group }: Subscriber): void {
    if (mirrorCursor.changeOffset >= group.lastChangeEndOffset)
      mirrorCursor.changeOffset = Math.max(mirrorCursor.changeOffset, this.#scannedChangeOffset);
  }

  #wakeAll(targets: Iterable<Subscriber | SharedConnection>): void {
    const isWaking = this.#connectionsToWake.size > 0;
    for (const target of targets)
      this.#connectionsToWake.add(target instanceof Subscriber ? (target.sharedConnection ?? target) : target);
    if (!isWaking) this.#wakeNextBatch();
  }

  readonly #wakeNextBatch = (): void => {
    let left = WAKEUPS_PER_ITERATION;
    for (const connection of this.#connectionsToWake) {
      if (left-- === 0) {
        this.#clock.endOfIteration(this.#wakeNextBatch);
        return;
      }
      this.#connectionsToWake.delete(connection);
      connection.wake();
    }
  };

  #joinGroup({ key, isExact }: KeySelection): SubscriberGroup {
    const name = key.toString('latin1');
    const groups = isExact ? this.#groupsByExactKey : this.#groupsByPrefix;
    const known = groups.get(name);
    if (known !== undefined) return known;
    const group: SubscriberGroup = { size: 0, listeners: new Set(), lastChangeEndOffset: this.#scannedChangeOffset };
    groups.set(name, group);
    if (!isExact) this.#prefixCountsByLength.set(key.length, (this.#prefixCountsByLength.get(key.length) ?? 0) + 1);
    return group;
  }

  #leaveGroup({ group, mirrorCursor: { selection } }: Subscriber): void {
    const { key, isExact } = selection;
    if (group.size > 0) return;
    (isExact ? this.#groupsByExactKey : this.#groupsByPrefix).delete(key.toString('latin1'));
    const others = (this.#prefixCountsByLength.get(key.length) ?? 0) - 1;
    if (!isExact && others > 0) this.#prefixCountsByLength.set(key.length, others);
    else if (!isExact) this.#prefixCountsByLength.delete(key.length);
  }
}

/** The stream of a `follow` request without an id. */
export class Subscription implements Stream {
  readonly allowsRequests = true;
  readonly #selection: KeySelection;
  readonly #subscribers: Subscribers;
  readonly #format: PageFormat;
  readonly #wake: () => void;
  /** Dropped at the start, because its position is a substring that keeps the whole request in memory. */
  #initialRequest: ListingRequest | null;
  /** Null until all earlier requests have replies and the leader has confirmed what the first mirror must contain. */
  #subscriber: Subscriber | null = null;

  constructor(subscribers: Subscribers, request: ListingRequest, format: PageFormat, wake: () => void) {
    this.#subscribers = subscribers;
    this.#selection = { key: request.key, isExact: request.isExact };
    this.#initialRequest = request;
    this.#format = format;
    this.#wake = wake;
  }

  get isMidMessage(): boolean {
    return this.#subscriber?.isMidUpdate ?? false;
  }

  get owesOutput(): boolean {
    return this.#subscriber !== null && !this.#subscriber.isFinished;
  }

  start(): void {
    if (this.#initialRequest !== null)
      this.#subscriber = this.#subscribers.add(this.#initialRequest, this.#format, this.#wake);
    this.#initialRequest = null;
  }

  sendNext(sink: StreamSink, context: StreamContext): boolean {
    return this.#subscriber?.sendUpdate(sink, context) ?? false;
  }

  sync(): void {
    if (this.#subscriber !== null) this.#subscriber.mustSendPosition = true;
  }

  reauthorize(denialOf: DenialCheck): boolean {
    return denialOf(this.#selection) === null;
  }

  finish(): void {
    this.#subscriber?.finish();
  }

  close(): void {
    this.#subscriber?.end();
  }

  heldBytes(): number {
    return this.#subscriber === null ? 0 : this.#subscribers.heldBytes(this.#subscriber);
  }
}
