/**
 * The queue of clients that wait for a lock, kept in the item `<key>.waiting`.
 *
 * It works like a ticket lock. The item is a 64-bit counter whose low half is the last ticket issued and whose high
 * half is the last ticket served, so joining and advancing are one `incr` each and never conflict. When the lock is
 * free, only the next ticket tries to take it, instead of every waiter.
 *
 * The queue is advisory: mutual exclusion rests only on the `add` of the lock's own item. A lost, reset or duplicate
 * ticket costs a write or some delay, and nothing else. That is also why version 0.2.0 can share the item, although it
 * writes an empty value to announce a waiter and deletes the item when that waiter gets the lock.
 */

import { pause } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Client, Item } from '../client/api.ts';
import type { Context } from './context.ts';

/** A snapshot of the queue. The tickets from `served + 1` to `issued` are waiting. */
export interface TicketQueue {
  readonly served: number;
  readonly issued: number;
  /** The item's cas unique; null if it is missing or unknown. */
  readonly unique: string | null;
}

/** Removes a queue whose waiters have all given up. Those that are still waiting then take new tickets. */
const QUEUE_TTL = { ttlSeconds: 600 };
const TICKET_COUNTER_BITS = 32n;
/** How long a release waits for another client to take the lock. */
const HANDOFF_TIMEOUT_MS = 500;
/** The backoff of the reads during that wait. The first interval is about as long as a handoff takes. */
const HANDOFF_POLL_MS_MIN = 8;
const HANDOFF_POLL_MS_MAX = 256;

const queueKey = (key: string) => `${key}.waiting`;

/** Returns null if the item is missing or cannot be read, for example because its key would be too long. */
export async function readQueueItem(client: Client, key: string): Promise<Item | null> {
  try {
    return await client.getItem(queueKey(key));
  } catch {
    return null;
  }
}

export async function readQueue(client: Client, key: string): Promise<TicketQueue> {
  const item = await readQueueItem(client, key);
  const [digits = '0'] = /^\d+/.exec(item?.value.toString() ?? '') ?? [];
  return decodeTicketQueue(BigInt(digits), item?.unique ?? null);
}

/** Takes a ticket, which is `issued` in the result. Restarts the queue if its item is not a valid counter. */
export async function joinQueue(client: Client, key: string): Promise<TicketQueue> {
  try {
    const queue = decodeTicketQueue(await client.incr(queueKey(key), 1, QUEUE_TTL), null);
    if (queue.issued > queue.served) return queue;
  } catch (error) {
    if (!(error instanceof RaftkvError && error.code === 'REQUEST_REFUSED')) throw error;
  }
  await client.set(queueKey(key), '1', QUEUE_TTL);
  return decodeTicketQueue(1n, null);
}

/** Marks all tickets up to `ticket` as served, and deletes the queue if that empties it. */
export async function advanceQueue(client: Client, key: string, queue: TicketQueue, ticket: number): Promise<void> {
  if (ticket === queue.issued && queue.unique !== null && (await client.delete(queueKey(key), queue.unique))) return;
  await client.incr(queueKey(key), BigInt(ticket - queue.served) << TICKET_COUNTER_BITS, QUEUE_TTL);
}

/**
 * Waits after a release until another client has taken the lock. Otherwise a caller that takes the lock again at once
 * would starve the waiters. A change of the queue counts too, since the lock may already be free again.
 * @param queueItem as of the release
 */
export async function awaitHandoff(
  { client, clock, closeSignal }: Context,
  key: string,
  queueItem: Item,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + HANDOFF_TIMEOUT_MS;
  for (let ms = HANDOFF_POLL_MS_MIN; clock.monotonicMs() < deadlineMs; ms = Math.min(2 * ms, HANDOFF_POLL_MS_MAX)) {
    await pause(ms, closeSignal, clock);
    const [lockItem, current] = await Promise.all([client.getItem(key), client.getItem(queueKey(key))]);
    if (lockItem !== null || current?.unique !== queueItem.unique) return;
  }
  // The waiters have given up.
  await client.delete(queueKey(key), queueItem.unique);
}

function decodeTicketQueue(counter: bigint, unique: string | null): TicketQueue {
  return {
    served: Number(counter >> TICKET_COUNTER_BITS),
    issued: Number(BigInt.asUintN(Number(TICKET_COUNTER_BITS), counter)),
    unique,
  };
}
