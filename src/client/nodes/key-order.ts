/** A call that has a place in a `KeyOrder`. Only the order changes these fields. */
export interface OrderedCall<Call> {
  readonly isRead: boolean;
  /** Such a call is the first for its keys. It blocks later ones, which would overtake it in the send queue. */
  readonly isNewLock?: boolean;
  /** `READ_CONNECTION_EPOCH`, or the write epoch at the time of the call. */
  epoch: number;
  /** One group per key, until the call leaves the order. */
  groups: readonly KeyCallGroup<Call>[];
  /** How many of its keys have earlier calls that it must not overtake. At 0 it may be sent. */
  blockedKeyCount: number;
}

/** Consecutive calls for one key in the same epoch, which may be in flight together. */
interface KeyCallGroup<Call> {
  readonly key: string;
  readonly epoch: number;
  /** Calls that have not left, and how many of them are writes. */
  pendingCallCount: number;
  pendingWriteCount: number;
  /** Whether an earlier group for this key must finish first. */
  isBlocked: boolean;
  /** The calls that may not be sent yet, in order; null if there never were any. */
  blockedCalls: Set<Call> | null;
  next: KeyCallGroup<Call> | null;
}

const EMPTY_ARRAY: never[] = [];

/** The epoch of calls on the read connection, which need no order among themselves. */
export const READ_CONNECTION_EPOCH = 0;

/**
 * Keeps the calls for each key in the order in which the application made them, although they use several connections.
 * Calls in the same epoch can be pipelined, because a node preserves the order of a connection or session. A read joins
 * the epoch of a pending write to its key. A call waits only for earlier calls for its keys that are in another epoch,
 * or that are themselves waiting: for another key, or as a new lock.
 *
 *   get a, get a          set a, get a, set a, get a
 *   epoch READS           write epoch: these wait for the first two reads, and are then pipelined
 */
export class KeyOrder<Call extends OrderedCall<Call>> {
  /** The last group of each key that has pending calls. */
  readonly #lastGroupByKey = new Map<string, KeyCallGroup<Call>>();

  /** Orders `call` after the earlier calls for its keys. `writeEpoch` is the current epoch for writes. */
  enter(call: Call, keys: readonly string[], writeEpoch: number): void {
    const followsWrite = keys.some((key) => {
      const last = this.#lastGroupByKey.get(key);
      // After a blocked group, a new epoch would make a cycle of reads on several keys cost a round trip per call.
      return last?.epoch === writeEpoch && (last.pendingWriteCount > 0 || last.isBlocked);
    });
    call.epoch = call.isRead && !followsWrite ? READ_CONNECTION_EPOCH : writeEpoch;
    call.groups = keys.map((key) => this.#joinGroup(call, key));
    if (call.blockedKeyCount > 0 || call.isNewLock)
      for (const group of call.groups) group.blockedCalls = (group.blockedCalls ?? new Set()).add(call);
  }

  /** Call when a new lock is sent. Returns the calls that may be pipelined after it. */
  unblockAfter(call: Call): readonly Call[] {
    return this.#collectUnblockedCalls(call.groups.filter((group) => group.blockedCalls?.delete(call)));
  }

  hasCallsFor(keys: readonly string[]): boolean {
    return keys.some((key) => this.#lastGroupByKey.has(key));
  }

  /** Stops `call` from blocking later calls. Returns the calls that may be sent now. */
  leave(call: Call): readonly Call[] {
    let moved: KeyCallGroup<Call>[] = EMPTY_ARRAY;
    const { groups } = call;
    call.groups = EMPTY_ARRAY;
    for (const group of groups) {
      const wasFirst = !group.isBlocked && group.blockedCalls?.values().next().value === call;
      group.blockedCalls?.delete(call);
      group.pendingCallCount--;
      if (!call.isRead) group.pendingWriteCount--;
      if (wasFirst) moved = moved.concat(group);
      if (group.pendingCallCount === 0 && !group.isBlocked) moved = moved.concat(this.#unblockNextGroup(group));
    }
    return moved === EMPTY_ARRAY ? EMPTY_ARRAY : this.#collectUnblockedCalls(moved);
  }

  #joinGroup(call: Call, key: string): KeyCallGroup<Call> {
    const { epoch } = call;
    const last = this.#lastGroupByKey.get(key);
    let group = last;
    if (group === undefined || group.epoch !== epoch) {
      group = {
        key,
        epoch,
        pendingCallCount: 0,
        pendingWriteCount: 0,
        isBlocked: last !== undefined,
        blockedCalls: null,
        next: null,
      };
      if (last !== undefined) last.next = group;
      this.#lastGroupByKey.set(key, group);
    }
    group.pendingCallCount++;
    if (!call.isRead) group.pendingWriteCount++;
    if (group.isBlocked || (group.blockedCalls !== null && group.blockedCalls.size > 0)) call.blockedKeyCount++;
    return group;
  }

  /** Unblocks the first group after `finished` that still has pending calls. */
  #unblockNextGroup(finished: KeyCallGroup<Call>): KeyCallGroup<Call>[] {
    let group = finished.next;
    while (group !== null && group.pendingCallCount === 0) group = group.next;
    if (group === null) {
      this.#lastGroupByKey.delete(finished.key);
      return EMPTY_ARRAY;
    }
    group.isBlocked = false;
    return [group];
  }

  /**
   * Releases the group's key to the first waiting call in each group. If that was the call's last awaited key, the
   * release cascades to the next waiting call in each of the call's groups.
   */
  #collectUnblockedCalls(groups: KeyCallGroup<Call>[]): Call[] {
    const ready: Call[] = [];
    for (const group of groups) {
      for (const call of group.blockedCalls ?? EMPTY_ARRAY) {
        if (--call.blockedKeyCount > 0) break;
        ready.push(call);
        for (const each of call.groups) {
          each.blockedCalls?.delete(call);
          if (each !== group) groups.push(each);
        }
      }
    }
    return ready;
  }
}
