/**
 * The id at the start of a lock's value. It is a UUID of version 8 (custom) with a fixed first group, so that
 * `raftkv undo` can tell a lock from data, including the UUIDs that applications store.
 */

const FIRST_GROUP = '10cc10cc';
const VERSION_OFFSET = 'xxxxxxxx-xxxx-'.length;
const LOCK_VALUE = new RegExp(`^${FIRST_GROUP}-[0-9a-f]{4}-8[0-9a-f-]{21}(?: |$)`);

/** The longest start of a value that `hasLockId` examines: the id and a space. */
export const LOCK_ID_PREFIX_BYTES = 37;

/** Converts a random UUID, keeping 90 of its random bits. */
export function lockIdOf(uuid: string): string {
  return `${FIRST_GROUP}${uuid.slice(FIRST_GROUP.length, VERSION_OFFSET)}8${uuid.slice(VERSION_OFFSET + 1)}`;
}

/** Returns what follows the id in a lock's item; empty if nothing does. */
export function lockValueOf(itemText: string): string {
  const space = itemText.indexOf(' ');
  return space < 0 ? '' : itemText.slice(space + 1);
}

export function hasLockId(itemText: string): boolean {
  return LOCK_VALUE.test(itemText);
}

export function isLock(item: { readonly value: string; readonly expiresAtMs: number }): boolean {
  return Number.isFinite(item.expiresAtMs) && hasLockId(item.value);
}

/** The longest turn in a lock's queue. It bounds how long one frozen waiter delays the others. */
export const TURN_MS_MAX = 2_000;
