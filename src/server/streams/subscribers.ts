import { type Clock, endOfCallback } from '../../base/clock.ts';
import { Copy, type Selection } from '../../kv/items/copy.ts';
import type { ChangeOffset } from '../../kv/items/recent-changes.ts';
import type { Replica } from '../../replica/replica.ts';
import type { ListingRequest } from '../../requests/request.ts';
import { PAGE_BYTES_MAX, type PageFormat } from '../requests/page.ts';
import { clusterTagOf } from '../requests/protocol.ts';
import type { PortMemory } from '../sharing/memory.ts';
import type { Stream, StreamContext, StreamSink } from './stream.ts';
import { Follower, type Group, Step } from './subscriber.ts';

/** A client that has heard nothing for twice as long can take this node for dead, or for cut off from the others. */
const END_INTERVAL_MS = 5000;

/** So many followers are served before the loop turns: about 2 ms. Many thousands may follow the same items. */
const WOKEN_PER_TURN = 256;

const POSITION = /^([0-9a-f]+)-(\d{1,15})$/;

/** For metrics and the live page. */
export interface FollowersSummary {
  readonly clients: number;
  /** The names of changed items that the slowest of them has still to hear of. */
  readonly lagBytes: number;
  /** What the node remembers for all: the names of changed items, and the order of the keys. */
  readonly changesBytes: number;
  readonly orderBytes: number;
}

interface LastStep {
  readonly follower: Follower;
  readonly from: ChangeOffset;
  readonly index: number;
  readonly step: Step;
}

/**
 * The clients of a port that follow items.
 *
 * ```
 *  entries applied ─▶ RecentChanges ─ each compared once ─▶ groups ─ wake ─▶ followers ─▶ next step of each copy
 * ```
 *
 * What a follower is to get is made when it has room for it, and kept only until it is sent. Those who are equally far
 * in the same items get the same bytes.
 */
export class Followers {
  readonly #replica: Replica;
  readonly #clock: Clock;
  readonly #memory: Pick<PortMemory, 'add' | 'addValue' | 'share'>;
  readonly #followers = new Set<Follower>();
  /** By the first bytes of the keys, and by the only key. */
  readonly #prefixes = new Map<string, Group>();
  readonly #keys = new Map<string, Group>();
  /** The different lengths of the prefixes, each with the number of prefixes that have it. */
  readonly #lengths = new Map<number, number>();
  /** The changes before it were compared with what is followed. */
  #heard: ChangeOffset = 0;
  /** Those who are to be served in one of the next turns. */
  readonly #woken = new Set<Follower>();
  /** Those who wait for the end of an entry. */
  readonly #waiting = new Set<Follower>();
  /** The step that was made last, for the next follower who is as far. */
  #last: LastStep | null = null;
  #cancelEnds = () => {};

  constructor(replica: Replica, clock: Clock, memory: Pick<PortMemory, 'add' | 'addValue' | 'share'>) {
    this.#replica = replica;
    this.#clock = clock;
    this.#memory = memory;
  }

  get size(): number {
    return this.#followers.size;
  }

  heldBytes(follower: Follower): number {
    return follower.heldBytes(this.#replica);
  }

  summary(): FollowersSummary {
    const { changes, orderBytes } = this.#replica.view.store;
    let lagBytes = 0;
    for (const { copy, group } of this.#followers) {
      const unscannedBytes = copy.at < group.changedTo ? changes.bytesBehind(copy.at) : 0;
      lagBytes = Math.max(lagBytes, unscannedBytes + copy.pendingBytes);
    }
    return { clients: this.size, lagBytes, changesBytes: changes.bytes, orderBytes };
  }

  /** A client follows from now on. `wake` is called when there is something to send; it must only record that. */
  add({ key, isExact, position }: ListingRequest, format: PageFormat, wake: () => void): Follower {
    const { store } = this.#replica.view;
    if (this.size === 0) this.#begin();
    this.#hear();
    const since = position === null ? null : this.#behind(position);
    const group = this.#join({ key, isExact });
    const copy = new Copy({ key, isExact }, store, since);
    const restarts = since === null && (position !== null || format.startsWithReset);
    const follower = new Follower(this, group, copy, format, restarts, wake);
    group.followers.add(follower);
    this.#followers.add(follower);
    return follower;
  }

  remove(follower: Follower): void {
    if (!this.#followers.delete(follower)) return;
    if (follower.copy.pendingBytes > 0) this.#memory.add(-follower.copy.pendingBytes);
    follower.group.followers.delete(follower);
    this.#woken.delete(follower);
    this.#waiting.delete(follower);
    this.#leave(follower);
    if (this.size > 0) return;
    this.#cancelEnds();
    this.#replica.view.onApplied = null;
    this.#keepLast(null);
  }

  next(follower: Follower): Step | null {
    const { index, store, timeMs } = this.#replica.view;
    const { copy, group, format } = follower;
    // While an entry is applied in part, the store has the state of none.
    follower.isWaiting = index === null;
    if (index === null) {
      this.#waiting.add(follower);
      return null;
    }
    this.#skip(follower);
    if (follower.isComplete && !follower.owesEnd && copy.at >= group.changedTo) return null;
    const from = copy.at;
    const last = this.#last;
    const isSame = last?.follower.group === group && last.follower.format.id === format.id;
    if (isSame && follower.isComplete && last.from === from && last.index === index) {
      copy.at = store.changes.end;
      follower.owesEnd = false;
      last.step.holders++;
      return last.step;
    }
    const page = format.createPage(Math.max(timeMs, this.#clock.wallMs()));
    page.limit(this.#memory.share(PAGE_BYTES_MAX));
    if (follower.restarts) page.restart();
    follower.restarts = false;
    const wasComplete = follower.isComplete;
    const { pendingBytes } = copy;
    follower.isComplete = copy.step(store, timeMs, page);
    this.#memory.add(copy.pendingBytes - pendingBytes);
    if (follower.isComplete) {
      follower.owesEnd = false;
      page.position(`${clusterTagOf(this.#replica)}-${index}`);
    }
    const step = new Step(page.take());
    step.holders = 1;
    this.#count(step, 1);
    if (wasComplete && follower.isComplete) this.#keepLast({ follower, from, index, step });
    return step;
  }

  release(step: Step): void {
    step.holders--;
    if (step.holders === 0) this.#count(step, -1);
  }

  #count({ textBytes, valueBytes }: Step, times: 1 | -1): void {
    if (textBytes > 0) this.#memory.add(times * textBytes);
    if (valueBytes > 0) this.#memory.addValue(times * valueBytes);
  }

  #keepLast(last: LastStep | null): void {
    if (this.#last !== null) this.release(this.#last.step);
    if (last !== null) last.step.holders++;
    this.#last = last;
  }

  /** The changes that the client's copy lacks; null if they are not known any more. */
  #behind(position: string): ChangeOffset | null {
    const [, clusterTag, index] = POSITION.exec(position) ?? [];
    const { appliedIndex } = this.#replica.status();
    if (clusterTag !== clusterTagOf(this.#replica) || Number(index) > appliedIndex) return null;
    return this.#replica.view.store.changes.behind(Number(index));
  }

  #begin(): void {
    const { view } = this.#replica;
    this.#heard = view.store.changes.end;
    view.onApplied = endOfCallback(() => {
      this.#hear();
      if (view.index !== null && this.#waiting.size > 0) {
        this.#wakeAll(this.#waiting);
        this.#waiting.clear();
      }
    });
    this.#cancelEnds = this.#clock.after(END_INTERVAL_MS, this.#sayEnds);
  }

  /** Only a node that the leader answers says how far it is. From any other, clients go away. */
  readonly #sayEnds = (): void => {
    this.#cancelEnds = this.#clock.after(END_INTERVAL_MS, this.#sayEnds);
    this.#replica.read({
      readable: () => {
        for (const follower of this.#followers) {
          follower.owesEnd = true;
          // To begin again changes nothing yet, and is a sign of life.
          if (!follower.copy.isBegun) follower.restarts = true;
        }
        this.#wakeAll(this.#followers);
      },
      readFailed() {},
    });
  };

  /** Wakes those who follow an item that has changed. */
  #hear(): void {
    const { changes } = this.#replica.view.store;
    const changed = new Set<Group>();
    if (changes.has(this.#heard)) {
      changes.read(this.#heard, (block, start, end) => {
        this.#find(block.toString('latin1', start, end), changed);
        return true;
      });
    } else {
      for (const { group } of this.#followers) changed.add(group);
    }
    for (const group of changed) {
      for (const follower of group.followers) this.#skip(follower);
      group.changedTo = changes.end;
      this.#wakeAll(group.followers);
    }
    this.#heard = changes.end;
  }

  #find(key: string, changed: Set<Group>): void {
    const only = this.#keys.get(key);
    if (only !== undefined) changed.add(only);
    for (const length of this.#lengths.keys()) {
      const group = length <= key.length ? this.#prefixes.get(key.slice(0, length)) : undefined;
      if (group !== undefined) changed.add(group);
    }
  }

  /** What was compared and is no change of its items need not be looked at again, and may be forgotten. */
  #skip({ copy, group }: Follower): void {
    if (copy.at >= group.changedTo) copy.at = Math.max(copy.at, this.#heard);
  }

  #wakeAll(followers: Iterable<Follower>): void {
    const isWaking = this.#woken.size > 0;
    for (const follower of followers) this.#woken.add(follower);
    if (!isWaking) this.#wakeSome();
  }

  readonly #wakeSome = (): void => {
    let left = WOKEN_PER_TURN;
    for (const follower of this.#woken) {
      if (left-- === 0) {
        this.#clock.endOfTurn(this.#wakeSome);
        return;
      }
      this.#woken.delete(follower);
      follower.wake();
    }
  };

  #join({ key, isExact }: Selection): Group {
    const name = key.toString('latin1');
    const groups = isExact ? this.#keys : this.#prefixes;
    const known = groups.get(name);
    if (known !== undefined) return known;
    const group: Group = { followers: new Set(), changedTo: this.#heard };
    groups.set(name, group);
    if (!isExact) this.#lengths.set(key.length, (this.#lengths.get(key.length) ?? 0) + 1);
    return group;
  }

  #leave({ group, copy: { selection } }: Follower): void {
    const { key, isExact } = selection;
    if (group.followers.size > 0) return;
    (isExact ? this.#keys : this.#prefixes).delete(key.toString('latin1'));
    const others = (this.#lengths.get(key.length) ?? 0) - 1;
    if (!isExact && others > 0) this.#lengths.set(key.length, others);
    else if (!isExact) this.#lengths.delete(key.length);
  }
}

/** The stream of a `follow` request. */
export class Subscription implements Stream {
  readonly allowsRequests = true;
  readonly #subscribers: Followers;
  readonly #format: PageFormat;
  readonly #wake: () => void;
  /** Dropped at the start, because its position is a substring that keeps the whole request in memory. */
  #request: ListingRequest | null;
  /** Null until all earlier requests have replies and the leader has confirmed what the first mirror must contain. */
  #subscriber: Follower | null = null;

  constructor(subscribers: Followers, request: ListingRequest, format: PageFormat, wake: () => void) {
    this.#subscribers = subscribers;
    this.#request = request;
    this.#format = format;
    this.#wake = wake;
  }

  get isMidMessage(): boolean {
    return this.#subscriber?.isInStep ?? false;
  }

  get owesOutput(): boolean {
    return this.#subscriber !== null && !this.#subscriber.isOver;
  }

  start(): void {
    if (this.#request !== null) this.#subscriber = this.#subscribers.add(this.#request, this.#format, this.#wake);
    this.#request = null;
  }

  sendNext(sink: StreamSink, context: StreamContext): boolean {
    return this.#subscriber?.sendStep(sink, context) ?? false;
  }

  sync(): void {
    if (this.#subscriber !== null) this.#subscriber.owesEnd = true;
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
