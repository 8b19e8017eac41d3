import { hasLockId } from '../../base/lock-id.ts';
import type { Item } from '../store/reads.ts';
import type { Conflict, Field } from './state.ts';

/** Compares versions of an item. The CAS value is not enough, because `touch` keeps it. */

/** A TTL is rounded up to whole seconds, and the clocks of nodes differ slightly. */
const TTL_ERROR_MS_MAX = 2000;

export const isLock = ({ ttl, value }: Item): boolean => ttl !== null && hasLockId(value);

const latestExpiryMs = ({ ttl, readAtMs }: Item) => (ttl === null ? Number.POSITIVE_INFINITY : readAtMs + ttl * 1000);
const earliestExpiryMs = (item: Item) => latestExpiryMs(item) - item.latencyMs - TTL_ERROR_MS_MAX;

export const mayHaveExpired = (item: Item, nowMs: number): boolean => earliestExpiryMs(item) <= nowMs;

export function remainingTtl(item: Item, nowMs: number): number | null {
  return item.ttl === null ? null : Math.max(0, Math.ceil((latestExpiryMs(item) - nowMs) / 1000));
}

export function differIn(field: Field, one: Item, other: Item): boolean {
  if (field !== 'ttl') return one[field] !== other[field];
  return earliestExpiryMs(one) > latestExpiryMs(other) || earliestExpiryMs(other) > latestExpiryMs(one);
}

export function fieldsIn(edit: { readonly [field in Field]?: unknown }): Field[] {
  return (['value', 'ttl', 'flags'] as const).filter((field) => edit[field] !== undefined);
}

/** Returns `item` with some fields of `source`. */
export function withFields(item: Item, fields: readonly Field[], source: Item): Item {
  const { value, flags, ttl, readAtMs, latencyMs } = source;
  const parts = { value: { value }, flags: { flags }, ttl: { ttl, readAtMs, latencyMs } };
  return Object.assign({}, item, ...fields.map((field) => parts[field]));
}

/** Returns the first field that both the user and another client have changed, or what else happened to the item. */
export function conflictOf(edited: readonly Field[], base: Item | null, stored: Item | null): Conflict | null {
  if (base === null) return stored && 'created';
  if (stored === null) return 'missing';
  return edited.find((field) => differIn(field, base, stored)) ?? null;
}
