/** Creates and deletes the items of locks and ephemeral keys, so that none is left behind without a holder. */
import { pause } from '../base/abort.ts';
import { RaftkvError, reasonOf } from '../base/errors.ts';
import { hasLockId } from '../base/lock-id.ts';
import type { Client } from '../client/api.ts';
import { callError } from '../client/calls.ts';
import { internalsOf, markNewItem, type NewItem, readUniqueOf } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS } from './held-items.ts';

/** An item that this client has stored. It is recognized by its cas unique, or failing that, by its value. */
interface OwnItem {
  readonly unique: string;
  readonly value?: Buffer;
  readonly ttlSeconds: number;
}

export type Creation =
  /** The TTL started after `sentMs`, which leaves out the time in the client's queue. */
  | { readonly unique: string; readonly sentMs: number }
  /** The key has another value, or the write has yielded to waiters. */
  | 'taken'
  /** The item was stored, but is already gone. */
  | 'expired';

/** A `delete` with this matches no item, but keeps the read after it from overtaking a write that has timed out. */
const NO_UNIQUE = `${Number.MAX_SAFE_INTEGER}`;

type Deleter = Pick<Client, 'getItem' | 'delete'>;

const isOutcomeUnknown = (error: unknown): boolean => error instanceof RaftkvError && error.code === 'OUTCOME_UNKNOWN';
const isBacklog = (error: unknown): boolean => reasonOf(error) === 'BACKLOG';
const isBacklogOrOutage = (error: unknown): boolean =>
  isBacklog(error) || reasonOf(error) === 'NO_QUORUM' || reasonOf(error) === 'UNREACHABLE';

export async function createItem(context: Context, key: string, request: NewItem): Promise<Creation> {
  const { client, clock } = context;
  const startMs = clock.monotonicMs();
  // The first attempt may be the one that takes effect.
  let firstSentMs: number | undefined;
  const item: NewItem = { ...request, onSent: () => (firstSentMs ??= clock.monotonicMs()) };
  const created = (unique: string) => ({ unique, sentMs: Math.max(startMs, firstSentMs ?? startMs) });
  const { command, value, ttlSeconds } = item;
  const write = () => client[command](key, value.toString(), { ttlSeconds, ...markNewItem(item) });
  let repeated: Promise<unknown> = Promise.resolve();
  try {
    const unique = await internalsOf(client)?.createItem(key, item);
    if (unique !== undefined) return unique === null ? 'taken' : created(unique);
    if ((await write()) === false) return 'taken';
  } catch (error) {
    if (!isOutcomeUnknown(error)) throw error;
    if (command === 'set') {
      // A caller who has aborted never sees this error, and expects no item.
      if (item.signal?.aborted) void discardItem(context, key, item);
      throw error;
    }
    // A read alone could overtake that `add`, whose item would then have no holder until it expires.
    repeated = client.add(key, value.toString(), { ttlSeconds });
  }
  const reading = repeated.then(() => client.getItem(key));
  const stored = await reading.catch((error: unknown) => {
    void discardItem(context, key, item);
    throw unconfirmedItemError(command, key, error);
  });
  if (stored === null) return 'expired';
  return stored.value.equals(value) ? created(stored.unique) : 'taken';
}

/** Names the request, so that `attributeError` can name the application's call instead. */
function unconfirmedItemError(command: string, key: string, cause: unknown): RaftkvError {
  const problem = `the outcome of the write is unknown: the item could not be read back (${cause})`;
  const remedy = 'Try again. The item may exist until the client has deleted it, or for its ttlSeconds.';
  return callError({
    operation: command,
    key,
    problem,
    original: new RaftkvError('OUTCOME_UNKNOWN', problem, remedy, cause),
  });
}

/**
 * Deletes an item that may have been stored. The deletions of one lock run one at a time. Otherwise a caller that keeps
 * retrying would add more and more of them, and they would sustain the overload that makes it fail.
 */
async function discardItem(context: Context, key: string, item: NewItem): Promise<void> {
  const { discards } = context;
  const own = { ...item, unique: NO_UNIQUE };
  // Only a lock's value is certain to still be its own after a wait, such as for the end of an outage.
  if (!hasLockId(item.value.toString())) return void deleteItem(context, key, own).catch(() => {});
  const discard = () => deleteItem(context, key, own, isBacklogOrOutage).catch(() => {});
  const deletion = discards.get(key)?.then(discard) ?? discard();
  discards.set(key, deletion);
  await deletion;
  if (discards.get(key) === deletion) discards.delete(key);
}

/**
 * Returns false if the item was already gone. The client's own backlog does not make this fail before the item expires.
 *
 * The first attempt waits in the backlog, so that it does not overtake the writes that the holder has not awaited. Once
 * it has failed, those have been sent or have failed too, and the next attempt can skip the queue.
 */
export async function deleteItem(
  { client, clock, closeSignal }: Context,
  key: string,
  item: OwnItem,
  mayRetry = isBacklog,
): Promise<boolean> {
  let expiryMs: number | undefined;
  let mayHaveDeleted = false;
  for (let deleter: Deleter = client; ; deleter = internalsOf(client)?.urgent ?? client) {
    const nextAttemptMs = clock.monotonicMs() + RETRY_DELAY_MS;
    try {
      return (await deleteOnce(deleter, key, item)) || mayHaveDeleted;
    } catch (error) {
      // The TTL counts from the first failure, because a renewal in the same backlog can restart it.
      expiryMs ??= clock.monotonicMs() + item.ttlSeconds * 1000;
      if (!mayRetry(error) || clock.monotonicMs() >= expiryMs) throw error;
      mayHaveDeleted ||= isOutcomeUnknown(error);
      await pause(Math.max(0, nextAttemptMs - clock.monotonicMs()), closeSignal, clock);
    }
  }
}

async function deleteOnce(client: Deleter, key: string, item: OwnItem): Promise<boolean> {
  if (await client.delete(key, item.unique)) return true;
  const unique = item.value === undefined ? null : await readUniqueOf(client, key, item.value);
  return unique !== null && deleteOnce(client, key, { ...item, unique });
}
