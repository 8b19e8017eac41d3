/** Creates and deletes the items of locks and ephemeral keys, so that none is left behind without a holder. */
import { pause } from '../base/abort.ts';
import { previewValue, RaftkvError, reasonOf } from '../base/errors.ts';
import { TICKETS_TTL, ticketsKeyOf } from '../base/lock-tickets.ts';
import type { Client, Item } from '../client/api.ts';
import { outcomeUnknownError } from '../client/nodes/outcomes.ts';
import {
  ignoreTransactionsUnsupported,
  internalsOf,
  markNewItem,
  type NewItem,
  readUniqueOf,
} from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS } from './held-items.ts';

/** An item that this client has stored. It is recognized by its cas unique, or failing that, by its value. */
interface OwnItem {
  readonly unique: string;
  readonly value?: Buffer;
  readonly ttlSeconds: number;
}

/** A `delete` with this matches no item, but keeps the read after it from overtaking a write that has timed out. */
const NO_UNIQUE = `${Number.MAX_SAFE_INTEGER}`;

type Deleter = Pick<Client, 'getItem' | 'delete'>;

const isOutcomeUnknown = (error: unknown): boolean => error instanceof RaftkvError && error.code === 'OUTCOME_UNKNOWN';
const isTimeout = (error: unknown): boolean =>
  isOutcomeUnknown(error) || (error instanceof RaftkvError && error.code === 'NOT_DONE');

/**
 * Stores an item and returns its cas unique. Returns null if the item is already gone. Returns false if it has another
 * value, or if a condition failed.
 * @param beforePlainWrite called if the write is no transaction, after any read that has to come first
 */
export async function createItem(
  context: Context,
  key: string,
  item: NewItem,
  beforePlainWrite = () => {},
): Promise<string | false | null> {
  const { client } = context;
  const { command, value, ttlSeconds } = item;
  const write = () => client[command](key, value.toString(), { ttlSeconds, ...markNewItem(item) });
  const discard = () => deleteItem(context, key, { ...item, unique: NO_UNIQUE }).catch(() => {});
  let repeated: Promise<unknown> = Promise.resolve();
  try {
    const unique = await internalsOf(client)?.createItem(key, item).catch(ignoreTransactionsUnsupported);
    if (unique !== undefined) return unique ?? false;
    if (item.yields && (await readTickets(client, key)) !== null) return false;
    beforePlainWrite();
    if ((await write()) === false) return false;
  } catch (error) {
    if (!isOutcomeUnknown(error)) throw error;
    if (command === 'set') {
      // A caller who has aborted never sees this error, and expects no item.
      if (item.signal?.aborted) void discard();
      throw error;
    }
    // A read alone could overtake that `add`, whose item would then have no holder until it expires.
    repeated = client.add(key, value.toString(), { ttlSeconds });
  }
  const reading = repeated.then(() => client.getItem(key));
  const stored = await reading.catch((error: unknown) => {
    void discard();
    throw outcomeUnknownError(`${previewValue(key)} could not be read back, and may exist until it expires (${error})`);
  });
  return stored && (stored.value.equals(value) ? stored.unique : false);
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
): Promise<boolean> {
  const expiryMs = clock.monotonicMs() + item.ttlSeconds * 1000;
  let mayHaveDeleted = false;
  let wasBacklog = false;
  for (let isRetry = false; ; isRetry = true) {
    try {
      return (await deleteOnce((isRetry && internalsOf(client)?.urgent) || client, key, item)) || mayHaveDeleted;
    } catch (error) {
      mayHaveDeleted ||= isOutcomeUnknown(error);
      // A backlog can also make the client reconnect, after which it cannot name the reason for a timeout.
      const isUnexplained = isTimeout(error) && !reasonOf(error) && internalsOf(client)?.findOutage() === null;
      const isBacklog = reasonOf(error) === 'BACKLOG' || isUnexplained;
      // On a full link, one long gap between responses looks like an outage.
      const mayRetry = isBacklog || (wasBacklog && isTimeout(error));
      if (!mayRetry || clock.monotonicMs() >= expiryMs) throw error;
      wasBacklog = isBacklog;
      if (isRetry) await pause(RETRY_DELAY_MS, closeSignal, clock);
    }
  }
}

/** Unused tickets would make every later call yield. A waiter who is still there takes a new one. */
export async function discardTickets(client: Client, key: string): Promise<void> {
  const tickets = await readTickets(client, key).catch(() => null);
  if (tickets && canBeTickets(tickets)) await client.delete(ticketsKeyOf(key), tickets.unique).catch(() => {});
}

/** Anything else is the application's. Version 0.2.0 writes an empty value. */
function canBeTickets({ value, ttlSeconds }: Item): boolean {
  return ttlSeconds !== null && ttlSeconds <= TICKETS_TTL.ttlSeconds && /^\d*$/.test(value.toString());
}

/** A lock with a very long key has no tickets. */
function readTickets(client: Client, key: string): Promise<Item | null> {
  return client.getItem(ticketsKeyOf(key)).catch((error: unknown) => {
    if (error instanceof RaftkvError && error.code === 'NOT_DONE') throw error;
    return null;
  });
}

async function deleteOnce(client: Deleter, key: string, item: OwnItem): Promise<boolean> {
  if (await client.delete(key, item.unique)) return true;
  const unique = item.value === undefined ? null : await readUniqueOf(client, key, item.value);
  return unique !== null && deleteOnce(client, key, { ...item, unique });
}
