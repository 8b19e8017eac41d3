/**
 * The queue of clients that wait for a lock, kept in the item `<key>.waiting`.
 *
 * It works like a ticket lock. The item is a 64-bit counter whose low half is the last ticket issued and whose high
 * half is the last ticket served, so joining and advancing are one `incr` each and never conflict. When the lock is
 * free, only the next ticket tries to take it, instead of every waiter.
 *
 * A ticket that does not take the free lock in time is skipped, because its owner may have died. A waiter that needs
 * longer, for example because it is far away, requests a longer timeout in the item `<key>.waiting.slow`.
 *
 * The queue is advisory: mutual exclusion rests only on the `add` of the lock's own item. A lost, reset or duplicate
 * ticket costs a write or some delay, and nothing else. That is also why version 0.2.0 can share the item, although it
 * writes an empty value to announce a waiter and deletes the item when that waiter gets the lock.
 */

import { randomInt, randomUUID } from 'node:crypto';
import { pause } from '../base/abort.ts';
import { RaftkvError } from '../base/errors.ts';
import { lockIdOf, lockValueOf } from '../base/lock-id.ts';
import type { Client, Item } from '../client/api.ts';
import { extendItem } from '../client/wrappers.ts';
import type { Context } from './context.ts';
import { createItem } from './item-writes.ts';

/** A snapshot of the queue. The tickets from `served + 1` to `issued` are waiting. */
export interface TicketQueue {
  readonly served: number;
  readonly issued: number;
  /** Null if the item is missing or unknown. */
  readonly item: Item | null;
}

/** How long the next ticket gets to take a free lock, unless a waiter has requested more. */
export const TICKET_TIMEOUT_MS = 100;
/** Removes a queue whose waiters have all given up. */
const QUEUE_TTL = { ttlSeconds: 600 };
const TICKET_COUNTER_BITS = 32n;
/** Leaves three billion tickets before the low half overflows. */
const FIRST_TICKET_MAX = 2 ** 30;
/** The backoff while a release waits for a waiter to take over: from about one handoff, to half a second in total. */
const HANDOFF_POLL_MS_MIN = 8;
const HANDOFF_POLL_MS_MAX = 256;

export const queueKeyOf = (key: string): string => `${key}.waiting`;
export const timeoutKeyOf = (key: string): string => `${key}.waiting.slow`;

/** The queue is empty if it cannot be read, for example because its key would be too long. */
export async function readQueue(client: Client, key: string): Promise<TicketQueue> {
  return parseQueue(await client.getItem(queueKeyOf(key)).catch(() => null));
}

export function parseQueue(item: Item | null): TicketQueue {
  const [digits = '0'] = /^\d+/.exec(item?.value.toString() ?? '') ?? [];
  return decodeQueue(BigInt(digits), item);
}

/** Takes a ticket, which is `issued` in the result. Restarts the queue if its item is not a valid counter. */
export async function joinQueue(client: Client, key: string, known?: TicketQueue): Promise<TicketQueue> {
  // A new queue starts at a random number, so that a ticket that was skipped in an earlier one does not look valid.
  const first = BigInt(randomInt(FIRST_TICKET_MAX));
  const empty = (first << TICKET_COUNTER_BITS) + first;
  const mayBeGone = known === undefined || known.issued - known.served <= 1;
  try {
    const [, counter] = await Promise.all([
      mayBeGone && client.add(queueKeyOf(key), `${empty}`, QUEUE_TTL),
      client.incr(queueKeyOf(key), 1, QUEUE_TTL),
    ]);
    const queue = decodeQueue(counter, null);
    if (queue.issued > queue.served) return queue;
  } catch (error) {
    if (!(error instanceof RaftkvError && error.code === 'REQUEST_REFUSED')) throw error;
  }
  await client.set(queueKeyOf(key), `${empty + 1n}`, QUEUE_TTL);
  return decodeQueue(empty + 1n, null);
}

/** Marks all tickets up to `ticket` as served, and deletes the queue if that empties it. */
export async function advanceQueue(client: Client, key: string, queue: TicketQueue, ticket: number): Promise<void> {
  const isEmptied = Math.max(ticket, queue.served) >= queue.issued;
  const current = isEmptied && ticket > 0 && queue.item === null ? await readQueue(client, key) : queue;
  const unique = isEmptied && current.issued === queue.issued ? current.item?.unique : undefined;
  if (unique !== undefined && (await client.delete(queueKeyOf(key), unique))) return;
  if (ticket > queue.served)
    await client.incr(queueKeyOf(key), BigInt(ticket - queue.served) << TICKET_COUNTER_BITS, QUEUE_TTL);
}

/** Keeps the queue from expiring while a lock is held for long. */
export async function renewQueue(client: Client, key: string, { item }: TicketQueue): Promise<void> {
  const { ttlSeconds } = QUEUE_TTL;
  if (item?.ttlSeconds && item.ttlSeconds < ttlSeconds / 2) await extendItem(client, queueKeyOf(key), item, ttlSeconds);
}

export async function readTicketTimeoutMs(client: Client, key: string): Promise<number> {
  const text = await client.get(timeoutKeyOf(key)).catch(() => null);
  return Number(lockValueOf(text ?? '')) || TICKET_TIMEOUT_MS;
}

/**
 * Returns the cas unique with which to delete the request. The item thus stays until the slow waiter that joined last
 * has had its turn. It has a lock id, so that `raftkv undo` does not restore it.
 */
export function requestTicketTimeout(context: Context, key: string, timeoutMs: number): Promise<string | false | null> {
  const value = Buffer.from(`${lockIdOf(randomUUID())} ${Math.ceil(timeoutMs)}`);
  return createItem(context, timeoutKeyOf(key), { command: 'set', value, ...QUEUE_TTL });
}

/**
 * Waits after a release until another client has taken the lock. A change of the queue counts too, since the lock may
 * already be free again.
 * @param unique of the queue's item, as of the release
 */
export async function awaitHandoff(
  { client, clock, closeSignal }: Context,
  key: string,
  unique: string,
): Promise<void> {
  for (let ms = HANDOFF_POLL_MS_MIN; ms <= HANDOFF_POLL_MS_MAX; ms *= 2) {
    await pause(ms, closeSignal, clock);
    const [lockItem, queue] = await Promise.all([client.getItem(key), readQueue(client, key)]);
    if (lockItem !== null || queue.item?.unique !== unique) return;
  }
  // The waiters have given up.
  await client.delete(queueKeyOf(key), unique);
}

function decodeQueue(counter: bigint, item: Item | null): TicketQueue {
  return {
    served: Number(counter >> TICKET_COUNTER_BITS),
    issued: Number(BigInt.asUintN(Number(TICKET_COUNTER_BITS), counter)),
    item,
  };
}
