import type { Item } from '../store/reads.ts';
import type { Change, Fields } from './state.ts';
import { differIn, fieldsIn } from './versions.ts';

/** Turns a change into a transaction. Unlike a URL path, a transaction can name any key. */

/** A `touch` leaves the value alone, and keeps the CAS value, which the owner of an ephemeral key needs to renew it. */
export function isTouch(before: Item | null, fields: Fields | null): boolean {
  return before !== null && fields !== null && fields.value === undefined && fields.flags === undefined;
}

export function operationsOf(change: Change): object[] {
  const keyBase64 = btoa(change.key);
  const write = { keyBase64, ...writeOf(change) };
  return change.isBlind ? [write] : [{ op: 'check', keyBase64, cas: change.before?.cas ?? '0' }, write];
}

/** The store writes a value and its flags together, so the untouched one is copied from the version that is checked. */
function writeOf({ before, fields }: Change): object {
  if (fields === null) return { op: 'delete' };
  const { ttl } = fields;
  if (isTouch(before, fields)) return { op: 'touch', ttl: ttl ?? 'never' };
  const { value = '', flags = 0 } = { ...before, ...fields };
  return { op: 'set', valueBase64: btoa(value), flags, ...(ttl ? { ttl } : { keepTtl: ttl === undefined }) };
}

/** Returns the item as the change left it. `cas` is that of the committed transaction. */
export function resultOf({ key, before, fields }: Change, cas: string, sentAtMs: number, nowMs: number): Item | null {
  if (fields === null) return null;
  const timing = { readAtMs: nowMs, latencyMs: nowMs - sentAtMs };
  const item = { key, cas, value: '', flags: 0, ttl: null, ...timing, ...before, ...fields };
  return {
    ...item,
    size: item.value.length,
    ...(fields.ttl !== undefined && timing),
    ...(!isTouch(before, fields) && { cas }),
  };
}

/** Whether `stored` has been written since the change was planned, and has every field that the change sets. */
export function isResultOf(change: Change, stored: Item, sentAtMs: number, nowMs: number): boolean {
  const { before, fields } = change;
  const result = resultOf(change, stored.cas, sentAtMs, nowMs);
  if (result === null || (before?.cas === stored.cas && !differIn('ttl', before, stored))) return false;
  return fieldsIn(fields ?? {}).every((field) => !differIn(field, result, stored));
}
