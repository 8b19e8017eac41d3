import type { Bytes } from './bytes.ts';
import type { Item } from './reads.ts';

/** Every write of the page is a conditional transaction. Unlike a URL path, a transaction can name any key. */

export interface Change {
  readonly key: Bytes;
  /** The change applies only to this version, or if null, only if the item does not exist. */
  readonly before: Item | null;
  /** Null deletes the item. A `ttl` of null means that it never expires. */
  readonly after: { readonly value: Bytes; readonly flags: number; readonly ttl: number | null | 'keep' } | null;
}

export function deleteOperations(key: Bytes, cas: string): object[] {
  return [
    { op: 'check', keyBase64: btoa(key), cas },
    { op: 'delete', keyBase64: btoa(key) },
  ];
}

/** A `touch` keeps the CAS value, which the owner of an ephemeral key needs to renew it. */
function isTouch({ before, after }: Change): boolean {
  return typeof after?.ttl === 'number' && after.value === before?.value && after.flags === before.flags;
}

export function operationsOf(change: Change): object[] {
  const { key, before, after } = change;
  const cas = before?.cas ?? '0';
  if (after === null) return deleteOperations(key, cas);
  const keyBase64 = btoa(key);
  const { value, flags, ttl } = after;
  if (isTouch(change))
    return [
      { op: 'check', keyBase64, cas },
      { op: 'touch', keyBase64, ttl },
    ];
  const fields = { keyBase64, valueBase64: btoa(value), flags, ...(typeof ttl === 'number' && { ttl }) };
  return [before === null ? { op: 'add', ...fields } : { op: 'cas', ...fields, cas, keepTtl: ttl === 'keep' }];
}

/** Returns the item as the change left it. `cas` is that of the committed transaction. */
export function resultOf(change: Change, cas: string, nowMs: number): Item | null {
  const { key, before, after } = change;
  if (after === null) return null;
  const { value, flags } = after;
  const ttl = after.ttl === 'keep' ? before && remainingTtl(before, nowMs) : after.ttl;
  return {
    key,
    value,
    flags,
    ttl,
    size: value.length,
    cas: before && isTouch(change) ? before.cas : cas,
    readAtMs: nowMs,
  };
}

/** Returns the change that reverts `change`, or null if the previous version would have expired by now. */
export function inverseOf({ key, before, after }: Change, result: Item | null, nowMs: number): Change | null {
  if (before === null) return { key, before: result, after: null };
  const ttl = after?.ttl === 'keep' ? 'keep' : remainingTtl(before, nowMs);
  return ttl === 0 ? null : { key, before: result, after: { value: before.value, flags: before.flags, ttl } };
}

function remainingTtl({ ttl, readAtMs }: Item, nowMs: number): number | null {
  return ttl === null ? null : Math.max(0, Math.ceil(ttl - (nowMs - readAtMs) / 1000));
}
