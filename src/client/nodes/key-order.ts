/** A call that has a place in a `KeyOrder`. Only the order changes these fields. */
export interface Ordered<Call> {
  readonly isRead: boolean;
  /** `READS`, or the write epoch at the time of the call. */
  epoch: number;
  /** One group per key, until the call leaves the order. */
  groups: readonly Group<Call>[];
  /** How many of its keys have earlier calls that it must not overtake. At 0 it may be sent. */
  blockedKeys: number;
}

/** Consecutive calls for one key in the same epoch, which may be in flight together. */
interface Group<Call> {
  readonly key: string;
  readonly epoch: number;
  /** Calls that have not left, and how many of them are writes. */
  calls: number;
  writes: number;
  /** Whether an earlier group for this key must finish first. */
  isBlocked: boolean;
  /** The calls that may not be sent yet, in order; null if there never were any. */
  waiting: Set<Call> | null;
  next: Group<Call> | null;
}

const NONE: never[] = [];

/** The epoch of calls on the read connection, which need no order among themselves. */
export const READS = 0;

/**
 * Keeps the calls for each key in the order in which the application made them, although they use several connections.
 * Calls in the same epoch can be pipelined, because a node preserves the order of a connection or session. A read joins
 * the epoch of a pending write to its key. A call waits only for earlier calls for its keys that are in another epoch,
 * or that are themselves waiting for another key.
 *
 *   get a, get a          set a, get a, set a, get a
 *   epoch READS           write epoch: these wait for the first two reads, and are then pipelined
 */
export class KeyOrder<Call extends Ordered<Call>> {
  /** The last group of each key that has pending calls. */
  readonly #last = new Map<string, Group<Call>>();

  /** Orders `call` after the earlier calls for its keys. `writeEpoch` is the current epoch for writes. */
  enter(call: Call, keys: readonly string[], writeEpoch: number): void {
    const followsWrite = keys.some((key) => {
      const last = this.#last.get(key);
      return last !== undefined && last.writes > 0 && last.epoch === writeEpoch;
    });
    call.epoch = call.isRead && !followsWrite ? READS : writeEpoch;
    call.groups = keys.map((key) => this.#join(call, key));
    if (call.blockedKeys > 0) for (const group of call.groups) group.waiting = (group.waiting ?? new Set()).add(call);
  }

  /** Stops `call` from blocking later calls. Returns the calls that may be sent now. */
  leave(call: Call): readonly Call[] {
    let moved: Group<Call>[] = NONE;
    const { groups } = call;
    call.groups = NONE;
    for (const group of groups) {
      const wasFirst = !group.isBlocked && group.waiting?.values().next().value === call;
      group.waiting?.delete(call);
      group.calls--;
      if (!call.isRead) group.writes--;
      if (wasFirst) moved = moved.concat(group);
      if (group.calls === 0 && !group.isBlocked) moved = moved.concat(this.#advance(group));
    }
    return moved === NONE ? NONE : this.#admit(moved);
  }

  #join(call: Call, key: string): Group<Call> {
    const { epoch } = call;
    const last = this.#last.get(key);
    let group = last;
    if (group === undefined || group.epoch !== epoch) {
      group = { key, epoch, calls: 0, writes: 0, isBlocked: last !== undefined, waiting: null, next: null };
      if (last !== undefined) last.next = group;
      this.#last.set(key, group);
    }
    group.calls++;
    if (!call.isRead) group.writes++;
    if (group.isBlocked || (group.waiting !== null && group.waiting.size > 0)) call.blockedKeys++;
    return group;
  }

  /** Unblocks the first group after `finished` that still has pending calls. */
  #advance(finished: Group<Call>): Group<Call>[] {
    let group = finished.next;
    while (group !== null && group.calls === 0) group = group.next;
    if (group === null) {
      this.#last.delete(finished.key);
      return NONE;
    }
    group.isBlocked = false;
    return [group];
  }

  /**
   * Releases the group's key to the first waiting call in each group. If that was the call's last awaited key, the
   * release cascades to the next waiting call in each of the call's groups.
   */
  #admit(groups: Group<Call>[]): Call[] {
    const ready: Call[] = [];
    for (const group of groups) {
      for (const call of group.waiting ?? NONE) {
        if (--call.blockedKeys > 0) break;
        ready.push(call);
        for (const each of call.groups) {
          each.waiting?.delete(call);
          if (each !== group) groups.push(each);
        }
      }
    }
    return ready;
  }
}
