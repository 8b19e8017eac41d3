/**
 * Clients up to 1.0.0-rc.1 queue for a lock in a second item: a counter whose low 32 bits are the last ticket issued,
 * and whose high bits are the last ticket served. Nodes and newer clients read it, so that nobody starves in a fleet of
 * mixed versions (docs/internals/design/locks.md, "Clients that cannot queue").
 */

/** Those clients leave a free lock alone for this long, times log2(1 + the number of tickets ahead of theirs). */
export const TICKET_TIMEOUT_MS = 100;

/** Removes the tickets of clients that have died. It must outlast the time for which a lock is held. */
export const TICKETS_TTL = { ttlSeconds: 600 };

export const ticketsKeyOf = (lockKey: string): string => `${lockKey}.waiting`;

export function parseTickets(value: string): { readonly served: number; readonly issued: number } {
  const counter = BigInt(/^\d{1,20}/.exec(value)?.[0] ?? 0);
  return { served: Number(counter >> 32n), issued: Number(BigInt.asUintN(32, counter)) };
}
