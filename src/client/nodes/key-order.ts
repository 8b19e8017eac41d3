/** A call that has a place in a `KeyOrder`. Only the order changes these fields. */
export interface OrderedCall<Call> {
  readonly isRead: boolean;
  /** Whether it is a write that may remove a counter. */
  readonly mayDelete: boolean;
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
  /** Whether the key's last write so far is a sum, after which the counter exists. */
  endsWithSum: boolean;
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
 * How a reservation uses a key, as its epoch there. Uses that commute share an epoch, so that a hot counter is not
 * changed by one call at a time. NaN equals no epoch, not even itself, so a `write` waits for every earlier call.
 */
const RESERVATION_EPOCHS = { read: READ_CONNECTION_EPOCH, increase: -1, decrease: -2, write: Number.NaN };

export type KeyUse = keyof typeof RESERVATION_EPOCHS;

/**
 * Keeps the calls for each key in the order in which the application made them, although they use several connections.
 * Calls in the same epoch can be pipelined, because a node preserves the order of a connection or session. A read joins
 * the epoch of a pending write to its key. A call waits only for earlier calls for its keys that are in another epoch,
 * or that are themselves waiting for another key.
 *
 *   get a, get a          set a, get a, set a, get a
 *   epoch READS           write epoch: these wait for the first two reads, and are then pipelined
 *
 * A call that needs several requests, such as `update`, enters as a *reservation*, and leaves when it has settled. It
 * sends its requests only once the earlier calls have left, and later calls wait for it.
 */
export class KeyOrder<Call extends OrderedCall<Call>> {
  /** The last group of each key that has pending calls. */
  readonly #lastGroupByKey = new Map<string, KeyCallGroup<Call>>();

  /** Orders `call` after the earlier calls for its keys. `writeEpoch` is the current epoch for writes. */
  enter(call: Call, keys: readonly string[], writeEpoch: number): void {
    const followsWrite = keys.some((key) => {
      const last = this.#lastGroupByKey.get(key);
      return last !== undefined && last.pendingWriteCount > 0 && last.epoch === writeEpoch;
    });
    call.epoch = call.isRead && !followsWrite ? READ_CONNECTION_EPOCH : writeEpoch;
    // A write that removes no counter leaves `endsWithSum` as it is, as a read does.
    call.groups = keys.map((key) => this.#joinGroup(call, key, call.epoch, call.mayDelete ? 'write' : 'read'));
    queueIfBlocked(call);
  }

  reserve(call: Call, uses: ReadonlyMap<string, KeyUse>): void {
    call.groups = Array.from(uses, ([key, use]) => this.#joinGroup(call, key, RESERVATION_EPOCHS[use], use));
    queueIfBlocked(call);
  }

  /**
   * Whether a reservation would have to wait, and all its counters have earlier sums. Those create the counters, so the
   * commit needs only one request, and can be pipelined instead. Otherwise a busy counter that is increased, decreased
   * and read in turn would take a round trip per call.
   */
  followsSums(uses: ReadonlyMap<string, KeyUse>): boolean {
    let mustWait = false;
    for (const [key, use] of uses) {
      const last = this.#lastGroupByKey.get(key);
      const isSum = use === 'increase' || use === 'decrease';
      if (isSum && !last?.endsWithSum) return false;
      // A commit that may delete another commit's counter needs a reservation too.
      if (use === 'write' && last?.endsWithSum) return false;
      mustWait ||= last !== undefined && (last.epoch !== RESERVATION_EPOCHS[use] || hasWaitingCalls(last));
    }
    return mustWait;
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

  #joinGroup(call: Call, key: string, epoch: number, use: KeyUse): KeyCallGroup<Call> {
    const last = this.#lastGroupByKey.get(key);
    let group = last;
    if (group === undefined || group.epoch !== epoch) {
      group = {
        key,
        epoch,
        pendingCallCount: 0,
        pendingWriteCount: 0,
        endsWithSum: last?.endsWithSum ?? false,
        isBlocked: last !== undefined,
        blockedCalls: null,
        next: null,
      };
      if (last !== undefined) last.next = group;
      this.#lastGroupByKey.set(key, group);
    }
    group.pendingCallCount++;
    if (!call.isRead) group.pendingWriteCount++;
    if (use !== 'read') group.endsWithSum = use !== 'write';
    if (hasWaitingCalls(group)) call.blockedKeyCount++;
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

function hasWaitingCalls<Call>({ isBlocked, blockedCalls }: KeyCallGroup<Call>): boolean {
  return isBlocked || (blockedCalls !== null && blockedCalls.size > 0);
}

function queueIfBlocked<Call extends OrderedCall<Call>>(call: Call): void {
  if (call.blockedKeyCount === 0) return;
  for (const group of call.groups) group.blockedCalls = (group.blockedCalls ?? new Set()).add(call);
}
