/**
 * A distributed lock: an item that is created with `add`, holds a random id of its holder, and expires unless it is
 * renewed. Its cas unique at creation is the fencing token, because cas uniques increase with every write.
 */
import { randomUUID } from 'node:crypto';
import { pause, unlessAborted } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import { lockIdOf, lockValueOf } from '../base/lock-id.ts';
import type { Client, RaftkvClient } from '../client/api.ts';
import { checkFunction } from '../client/arguments.ts';
import type { Trace } from '../client/calls.ts';
import { ClientClosed, outcomeUnknownError } from '../client/nodes/outcomes.ts';
import { checkUnused } from '../client/unused-arguments.ts';
import { readUniqueOf, renewItem, upkeepReaderOf } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS, renewalIntervalMs } from './held-items.ts';
import { createItem, deleteItem } from './item-writes.ts';
import { releaseMethods } from './release.ts';

/** A lock that this client holds. It is renewed until it is released or lost. `Lock & Fenced` also has `transact`. */
export interface Lock {
  /**
   * The fencing token, which is larger than that of every earlier holder. Send it with each write to another system,
   * which must reject a token smaller than one it has seen. Otherwise a paused process could write after losing the
   * lock.
   */
  readonly token: bigint;
  /**
   * Aborted when the lock is lost: before it expires if it cannot be renewed, within about 200 ms if its key is
   * deleted, overwritten or flushed, when the client is closed, and at the latest when `release` finds it gone. Stop
   * the work that the lock protects.
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lock. Resolves at once if it is lost.
   * @throws RaftkvError as `Client` does. The lock then expires, and the work done under it must not be repeated.
   */
  release(): Promise<void>;
  /** Calls `release`, for `await using`. Never rejects: a lock that cannot be released expires. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** What a lock or leadership that was taken through `Store` offers beyond its base type. */
export interface Fenced<Store extends Client = RaftkvClient> {
  /**
   * Runs a transaction that commits only while this lock is still held. In other respects it is like the client's
   * `transact`.
   * @throws RaftkvError LOCK_LOST, in which case this transaction has changed nothing
   */
  readonly transact: Store['transact'];
}

export type FencedLock = Lock & Fenced<Client>;

/** The option that all locks and ephemeral keys need. For all options of `lock` and `tryLock`, use `WaitOptions`. */
export interface LockOptions {
  /** How long the lock lasts if its holder dies. */
  readonly ttlSeconds: number;
}

/** The options of `lock` and `tryLock`. */
export interface WaitOptions extends LockOptions {
  /** Aborts the wait. Once the call has the lock, it neither releases the lock nor interrupts `work`. */
  readonly signal?: AbortSignal | undefined;
  /** Identifies the holder to callers of `currentLeader`, for example by its address. At most 1,024 bytes. */
  readonly value?: string | undefined;
}

export interface LockRequest extends WaitOptions {
  readonly trace?: Trace | undefined;
}

/** The holder gives up after this fraction of the TTL, to allow for clock drift between it and the nodes. */
const SAFE_TTL_FRACTION = 0.9;
/** How long an aborted call waits for its lock to be released. If no node responds, the lock expires instead. */
const RELEASE_GRACE_MS = 500;
/**
 * The backoff while `tryLock` leaves a free lock to its waiters: from about one handover, to half a second in total.
 */
const YIELD_MS = { min: 8, max: 256 };
const ITEM_CHANGED = 'its item was deleted, overwritten or has expired';

/** Methods of each lock that are not part of the public interface. */
const EARLIEST_EXPIRY = Symbol('earliestExpiryMs');
const IS_ENDED_BY_COMMIT = Symbol('isEndedByCommit');

/** The monotonic time before which a lock cannot expire. `raftkv lock` stops its command ahead of it. */
export function earliestExpiryMsOf(lock: Lock): number {
  return Reflect.get(lock, EARLIEST_EXPIRY)();
}

/**
 * Settles as `work` does, unless it returns after the lock was lost, other than to its own transaction.
 * @throws RaftkvError LOCK_LOST
 */
export async function runThenRelease<Result>(
  held: FencedLock,
  work: (held: FencedLock) => Result | PromiseLike<Result>,
  clock: Clock,
): Promise<Result> {
  let result: Result;
  let wasKnownLost: boolean;
  try {
    result = await work(held);
    wasKnownLost = held.signal.aborted;
  } finally {
    await held[Symbol.asyncDispose]();
  }
  // Only the release notices a recent deletion. But if it was slow, the item may have expired after `work` returned.
  const isFoundLost = held.signal.aborted && clock.monotonicMs() < earliestExpiryMsOf(held);
  if ((!wasKnownLost && !isFoundLost) || Reflect.get(held, IS_ENDED_BY_COMMIT)()) return result;
  const { message, cause }: RaftkvError = held.signal.reason;
  const remedy = 'The function has finished, but may have overlapped with another holder. Check its effects.';
  throw new RaftkvError('LOCK_LOST', message, remedy, cause);
}

/** `taken` if someone else holds the lock. `expired` if the attempt took too long, for example during an outage. */
type Attempt = LockLease | 'taken' | 'expired';

/** Implements `tryLock`. */
export async function takeLock(context: Context, key: string, request: LockRequest): Promise<FencedLock | null> {
  const take = context.releases.take(key) ? takeAfterWaiters : takeLease;
  const first = await take(context, key, request);
  // Returning null would make the caller skip work that nobody else is doing.
  const lease = first === 'expired' ? await takeLease(context, key, request) : first;
  if (lease === 'expired')
    throw outcomeUnknownError(`the lock ${previewValue(key)} expired twice while it was being taken`);
  if (lease === 'taken' && request.trace) request.trace.contendedKey = key;
  if (lease === 'taken') return null;
  return lease.toLock(() => lease.release().finally(() => context.releases.add(key, true)));
}

/**
 * `tryLock` skips the queue, so a caller that takes the lock again at once would starve the waiters. But they may have
 * died, and a free lock must not be reported as taken.
 */
async function takeAfterWaiters(context: Context, key: string, request: LockRequest): Promise<Attempt> {
  const { client, clock } = context;
  for (let ms = YIELD_MS.min; ms <= YIELD_MS.max; ms *= 2) {
    const taking = takeLease(context, key, request, true);
    // A read that comes a round trip later can miss one brief holder after another. A first attempt rarely needs any.
    const pipelinedRead = ms === YIELD_MS.min ? null : client.getItem(key);
    pipelinedRead?.catch(() => {});
    const attempt = await taking;
    if (attempt !== 'taken') return attempt;
    if ((await unlessAborted(pipelinedRead ?? client.getItem(key), request.signal)) !== null) return 'taken';
    await pause(ms, request.signal, clock);
  }
  return takeLease(context, key, request);
}

/** See `NewItem` for `yields`. */
export async function takeLease(context: Context, key: string, request: LockRequest, yields = false): Promise<Attempt> {
  const { signal, trace } = request;
  signal?.throwIfAborted();
  if (trace) trace.attempts = (trace.attempts ?? 0) + 1;
  const taking = createLease(context, key, request, yields);
  try {
    const lease = await unlessAborted(taking, signal);
    signal?.throwIfAborted();
    return lease;
  } catch (error) {
    // After an abort, the write in flight may still take the lock.
    const released = taking.then((lease) => (lease instanceof LockLease ? lease.release() : undefined));
    await awaitRelease(released, signal, context.clock);
    throw error;
  }
}

/** Waits for a release, but only briefly once `signal` is aborted. Never rejects: an unreleased lock expires. */
export async function awaitRelease(
  release: Promise<unknown>,
  signal: AbortSignal | undefined,
  clock: Clock,
): Promise<void> {
  const settled = new AbortController();
  const finished = release.catch(() => {}).then(() => settled.abort('settled'));
  await unlessAborted(finished, signal).catch(() => pause(RELEASE_GRACE_MS, settled.signal, clock));
}

async function createLease(
  context: Context,
  key: string,
  { ttlSeconds, value: label, signal }: LockRequest,
  yields: boolean,
): Promise<Attempt> {
  const id = lockIdOf(randomUUID());
  const value = Buffer.from(label ? `${id} ${label}` : id);
  const creation = await createItem(context, key, { command: 'add', value, ttlSeconds, signal, yields });
  if (typeof creation === 'string') return creation;
  const { unique, sentMs } = creation;
  if (context.closeSignal.aborted) throw new ClientClosed();
  const lease = new LockLease(context, key, { value, unique, flags: 0, ttlSeconds }, sentMs);
  if (lease.isHeld()) return lease;
  await deleteItem(context, key, { unique, ttlSeconds });
  return 'expired';
}

interface LockItem extends LockOptions {
  readonly value: Buffer;
  readonly flags: number;
  /** Changes if a renewal has to rewrite the item. */
  unique: string;
}

/** Renews and watches a lock from when it is taken until it is released or lost. */
export class LockLease {
  readonly token: bigint;
  onLost = () => {};
  readonly #lostController = new AbortController();
  readonly #context: Context;
  readonly #key: string;
  readonly #item: LockItem;
  #stopWatching = () => {};
  #state: 'held' | 'released' | 'lost' = 'held';
  /** When the write that last set the item's TTL was sent. */
  #renewedAtMs = 0;
  #cancelDeadline = () => {};
  #cancelRenewal = () => {};
  #renewalError: unknown;
  /** `endsLock` if the transaction deletes or overwrites the item. */
  readonly #pendingTransactions = new Set<{ endsLock: boolean }>();
  /** Whether such a transaction has committed, which proves that the lock was held until its holder gave it up. */
  #isEndedByCommit = false;

  constructor(context: Context, key: string, item: LockItem, sentMs: number) {
    this.token = BigInt(item.unique);
    this.#context = context;
    this.#key = key;
    this.#item = item;
    const onChanged = () => this.#handleItemChange();
    const onClosed = () => this.#markLost('the client was closed');
    this.#startTimers(sentMs);
    this.#stopWatching = context.heldItems.watch({ key, value: item.value, onChanged, onClosed });
  }

  get signal(): AbortSignal {
    this.#checkDeadline();
    return this.#lostController.signal;
  }

  isHeld(): boolean {
    this.#checkDeadline();
    return this.#state === 'held';
  }

  /** Whether this lock, which may have been taken for another call, is what `request` asks for. */
  satisfies({ ttlSeconds, value = '' }: LockRequest): boolean {
    return this.isHeld() && ttlSeconds === this.#item.ttlSeconds && value === lockValueOf(this.#item.value.toString());
  }

  /** Returns the object that the application gets. */
  toLock(release: () => Promise<void>): FencedLock {
    const currentSignal = () => this.signal;
    const lock: FencedLock = {
      token: this.token,
      transact: this.transact,
      get signal() {
        return currentSignal();
      },
      ...releaseMethods(this.#context.client, this.#key, release),
    };
    return Object.defineProperties(lock, {
      [EARLIEST_EXPIRY]: { value: () => this.#timeAtShareOfTtl(1) },
      [IS_ENDED_BY_COMMIT]: { value: () => this.#isEndedByCommit },
    });
  }

  /** The commit checks the lock's item, as it checks any item that the transaction has read. */
  readonly transact: Client['transact'] = async (work, options, ...unused) => {
    checkUnused('held.transact', 2, [work, options, ...unused]);
    checkFunction('work', work);
    const pending = { endsLock: false };
    this.#pendingTransactions.add(pending);
    try {
      const result = await this.#context.client.transact(async (transaction) => {
        const seesOwnItem = async () => (await transaction.getItem(this.#key))?.value.equals(this.#item.value);
        if (!(this.isHeld() && (await seesOwnItem()))) {
          if (this.#state === 'held') this.#markLost(ITEM_CHANGED);
          throw this.signal.reason ?? this.#lostError('it was released');
        }
        const resultOfRun = await work(transaction);
        // A transaction reads its own writes, and no key twice from the cluster.
        pending.endsLock = !(await seesOwnItem());
        return resultOfRun;
      }, options);
      this.#isEndedByCommit ||= pending.endsLock;
      return result;
    } finally {
      this.#pendingTransactions.delete(pending);
    }
  };

  /** A renewal in flight is conditional, and so cannot bring the item back. */
  async release(): Promise<void> {
    const wasHeld = this.isHeld();
    if (wasHeld) this.#end('released');
    const deletion = deleteItem(this.#context, this.#key, this.#item);
    if (this.#state === 'lost' && !this.#context.closeSignal.aborted) {
      // The item may still exist, but an error from an unreachable cluster would hide the LOCK_LOST.
      deletion.catch(() => {});
      return;
    }
    const isDeleted = await deletion;
    if (wasHeld && !isDeleted) this.#markLost(ITEM_CHANGED);
  }

  async #renew(): Promise<void> {
    const { client, clock } = this.#context;
    const sentMs = clock.monotonicMs();
    try {
      const renewed = await renewItem(client, this.#key, this.#item, this.#item.ttlSeconds, this);
      // An earlier rewrite may have taken effect although it reported an error.
      const unique = renewed ?? (await readUniqueOf(upkeepReaderOf(client), this.#key, this.#item.value));
      this.#renewalError = undefined;
      if (this.#state !== 'held') return;
      if (unique === null) return this.#handleItemChange();
      this.#item.unique = unique;
      if (renewed === null) return this.#renew();
      this.#startTimers(sentMs);
    } catch (error) {
      // The next renewal may succeed. If none does, this error is the cause of the loss.
      this.#renewalError = error;
      if (this.#state === 'held') this.#cancelRenewal = clock.after(RETRY_DELAY_MS, () => this.#renew());
    }
  }

  /**
   * The write was sent after `sentMs`, so the item cannot expire before `sentMs` plus its TTL. The next renewal counts
   * from then too, or it could come after the deadline if this write was slow.
   */
  #startTimers(sentMs: number): void {
    const { clock } = this.#context;
    const { ttlSeconds } = this.#item;
    const at = (ms: number, callback: () => void) => clock.after(Math.max(0, ms - clock.monotonicMs()), callback);
    this.#cancelDeadline();
    this.#renewedAtMs = sentMs;
    this.#cancelDeadline = at(this.#timeAtShareOfTtl(SAFE_TTL_FRACTION), () => this.#expire());
    this.#cancelRenewal = at(sentMs + renewalIntervalMs(ttlSeconds), () => this.#renew());
  }

  #timeAtShareOfTtl(share: number): number {
    return this.#renewedAtMs + share * this.#item.ttlSeconds * 1000;
  }

  /** The deadline's timer cannot fire during the application's synchronous work. */
  #checkDeadline(): void {
    if (this.#state !== 'held') return;
    if (this.#context.clock.monotonicMs() >= this.#timeAtShareOfTtl(SAFE_TTL_FRACTION)) this.#expire();
  }

  /** The change may be the holder's own commit, whose response is still to come. The next poll reports it again. */
  #handleItemChange(): void {
    if (![...this.#pendingTransactions].some(({ endsLock }) => endsLock)) this.#markLost(ITEM_CHANGED);
  }

  #expire(): void {
    this.#markLost(`it could not be renewed in time, with a TTL of ${this.#item.ttlSeconds} s`);
  }

  #markLost(reason: string): void {
    this.#end('lost');
    this.#lostController.abort(this.#lostError(reason));
    this.onLost();
  }

  #lostError(reason: string): RaftkvError {
    const message = `the lock ${previewValue(this.#key)} is lost: ${reason}`;
    return new RaftkvError('LOCK_LOST', message, 'Take it again.', this.#renewalError);
  }

  #end(state: 'released' | 'lost'): void {
    this.#state = state;
    this.#cancelDeadline();
    this.#cancelRenewal();
    this.#stopWatching();
  }
}
