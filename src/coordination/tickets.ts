/** Reads and writes the tickets of a lock (`base/lock-tickets.ts`). They are advisory, so most errors are ignored. */
import { randomInt, randomUUID } from 'node:crypto';
import { RaftkvError } from '../base/errors.ts';
import { hasLockId, lockIdOf } from '../base/lock-id.ts';
import {
  canBeTickets,
  emptyTicketsFrom,
  encodeTickets,
  parseTickets,
  parseTicketTimeoutMs,
  TICKETS_TTL,
  type Tickets,
  ticketsKeyOf,
  ticketTimeoutKeyOf,
} from '../base/lock-tickets.ts';
import type { Client, Item } from '../client/api.ts';
import { extendItem } from '../client/wrappers.ts';

/** Two waiters could otherwise keep taking a request over from each other. */
const REQUEST_ATTEMPTS_MAX = 3;

export const ticketsOf = (item: Item | null | undefined): Tickets => parseTickets(item?.value.toString() ?? '');

const isApplicationItem = (item: Item): boolean => !canBeTickets(item.value.toString(), item.ttlSeconds);

/** A lock with a very long key has no tickets. */
export function readTickets(client: Client, key: string): Promise<Item | null> {
  return client.getItem(ticketsKeyOf(key)).catch((error: unknown) => {
    if (error instanceof RaftkvError && error.code === 'NOT_DONE') throw error;
    return null;
  });
}

/**
 * The new ticket is `issued` in the result. Returns null if there is none, for example because the store is full.
 * @param item the tickets as last read
 */
export async function takeTicket(client: Client, key: string, item: Item | null): Promise<Tickets | null> {
  if (item !== null && isApplicationItem(item)) return null;
  const { served, issued } = ticketsOf(item);
  const restart = item !== null && (served > issued || item.value.length === 0) ? 'set' : 'add';
  const writes = [
    client[restart](ticketsKeyOf(key), emptyTicketsFrom(randomInt(2 ** 32)), TICKETS_TTL),
    client.incr(ticketsKeyOf(key), 1, TICKETS_TTL),
  ] as const;
  return Promise.all(writes).then(
    ([, counter]) => parseTickets(`${counter}`),
    () => null,
  );
}

/** Marks the tickets up to `ticket` as served, or deletes the item if none is left. */
export async function serveTickets(client: Client, key: string, item: Item, ticket: number): Promise<void> {
  const { served, issued } = ticketsOf(item);
  if (ticket === issued && (await client.delete(ticketsKeyOf(key), item.unique))) return;
  await client.incr(ticketsKeyOf(key), encodeTickets({ served: ticket - served, issued: 0 }), TICKETS_TTL);
}

/** Keeps the tickets from expiring while the lock is held for long. */
export async function renewTickets(client: Client, key: string, item: Item): Promise<void> {
  const { ttlSeconds } = TICKETS_TTL;
  if ((item.ttlSeconds ?? 0) < ttlSeconds / 2) await extendItem(client, ticketsKeyOf(key), item, ttlSeconds);
}

/** Unused tickets would make every later call yield. A waiter who is still there takes a new one. */
export async function discardTickets(client: Client, key: string): Promise<void> {
  const item = await readTickets(client, key).catch(() => null);
  if (item && !isApplicationItem(item)) await client.delete(ticketsKeyOf(key), item.unique).catch(() => {});
}

/**
 * Makes other clients wait this long before they skip a ticket. It never shortens a request, and leaves an item of the
 * application alone. Returns a function that withdraws the request, unless it has been replaced.
 * @param known the item as last read
 * @param takesOver whether to own a longer request too, so that a client ahead cannot withdraw it
 */
export async function requestTicketTimeout(
  client: Client,
  key: string,
  { ms, known, takesOver }: { readonly ms: number; readonly known: Item | null; readonly takesOver: boolean },
): Promise<() => Promise<unknown>> {
  const timeoutKey = ticketTimeoutKeyOf(key);
  // The lock id keeps `raftkv undo` from restoring the item.
  const id = lockIdOf(randomUUID());
  let item = known;
  const isOwn = () => item?.value.toString().startsWith(id) === true;
  for (let attempt = 0; attempt < REQUEST_ATTEMPTS_MAX && !isOwn(); attempt++) {
    const text = item?.value.toString();
    const currentMs = parseTicketTimeoutMs(text);
    if (text !== undefined && (!hasLockId(text) || (currentMs >= ms && !takesOver))) break;
    const value = `${id} ${Math.ceil(Math.max(ms, currentMs))}`;
    if (item === null) await client.add(timeoutKey, value, TICKETS_TTL);
    else await client.cas(timeoutKey, value, item.unique, TICKETS_TTL);
    item = await client.getItem(timeoutKey);
  }
  return async () => item !== null && isOwn() && client.delete(timeoutKey, item.unique);
}
