/**
 * Clients without a place in the leader's queue line up for a lock in a second item: a counter whose low 32 bits are
 * the last ticket issued, and whose high bits are the last ticket served (docs/internals/design/locks.md, Tickets).
 * Released clients read and write this format, so it must not change.
 */
import { lockValueOf } from './lock-id.ts';

/** The time that a ticket's owner has to take the free lock, unless a slow waiter has requested more. */
export const TICKET_TIMEOUT_MS = 100;

/** Removes the tickets of clients that have died. */
export const TICKETS_TTL = { ttlSeconds: 600 };

/** The tickets from `served + 1` to `issued` are waiting. */
export interface Tickets {
  readonly served: number;
  readonly issued: number;
}

export const ticketsKeyOf = (lockKey: string): string => `${lockKey}.waiting`;
/** This item has a lock id, followed by the timeout that a slow waiter has requested. */
export const ticketTimeoutKeyOf = (lockKey: string): string => `${lockKey}.waiting.slow`;

export function parseTickets(value: string): Tickets {
  const counter = BigInt(/^\d{1,20}/.exec(value)?.[0] ?? 0);
  return { served: Number(counter >> 32n), issued: Number(BigInt.asUintN(32, counter)) };
}

export function encodeTickets({ served, issued }: Tickets): bigint {
  return (BigInt(served) << 32n) + BigInt(issued);
}

/** A new counter starts anywhere, so that the tickets of an earlier one do not look valid. Three billion remain. */
export function emptyTicketsFrom(random: number): string {
  const first = 2 ** 29 + (random % 2 ** 29);
  return `${encodeTickets({ served: first, issued: first })}`;
}

/** Anything else is the application's. Version 0.2.0 writes an empty value, and `decr` can leave spaces. */
export function canBeTickets(value: string, ttlSeconds: number | null): boolean {
  return ttlSeconds !== null && ttlSeconds <= TICKETS_TTL.ttlSeconds && /^(\d+ *)?$/.test(value);
}

/** For an item as a node stores it. */
export function canItemBeTickets(
  item: { readonly value: string; readonly expiresAtMs: number },
  timeMs: number,
): boolean {
  return canBeTickets(item.value, Math.floor((item.expiresAtMs - timeMs) / 1000));
}

export function parseTicketTimeoutMs(value = ''): number {
  return Math.max(TICKET_TIMEOUT_MS, Number(lockValueOf(value)) || 0);
}

/** How long a client leaves a free lock to the tickets ahead. Hundreds of abandoned ones cost less than a second. */
export function skipDelayMs(ticketsAhead: number, timeoutMs: number): number {
  return timeoutMs * Math.log2(1 + Math.max(0, ticketsAhead));
}
