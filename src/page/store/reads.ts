import { type Bytes, encodeUtf8, percentEncode } from './bytes.ts';
import { requestJson, type Send } from './http.ts';
import type { Route } from './route.ts';

/** Reads items, folders and locks through the HTTP API. */

interface Metadata {
  readonly cas: string;
  readonly size: number;
  /** The seconds left when the item was read; null if it never expires. */
  readonly ttl: number | null;
  readonly flags: number;
}

export interface Item extends Metadata {
  readonly key: Bytes;
  readonly value: Bytes;
  readonly readAtMs: number;
}

export interface Lock {
  readonly key: Bytes;
  readonly label: Bytes;
  readonly token: string;
  readonly ttl: number;
  readonly waiters: number;
}

export interface Listing {
  readonly folders: Bytes[];
  readonly items: Omit<Item, 'value'>[];
  readonly locks: Lock[];
  /** The path of the next page. */
  next: string | null;
}

type Encoded<Name extends string> = Partial<Record<Name | `${Name}Base64`, string>>;
type ListedItem = Metadata & Encoded<'key' | 'value'>;

interface ListingBody {
  readonly items?: ListedItem[];
  readonly prefixes?: string[];
  readonly prefixesBase64?: string[];
  readonly locks?: (Omit<Lock, 'key' | 'label'> & Encoded<'key' | 'label'>)[];
  readonly next: string | null;
}

const PAGE_ROWS = 100;

const bytesOf = (text = '', base64?: string): Bytes => (base64 === undefined ? encodeUtf8(text) : atob(base64));

function itemOf({ key, keyBase64, value, valueBase64, ...metadata }: ListedItem): Item {
  return { ...metadata, key: bytesOf(key, keyBase64), value: bytesOf(value, valueBase64), readAtMs: Date.now() };
}

export function listingPath({ view, prefix, separator }: Route): string {
  const query = `prefix=${percentEncode(prefix)}&limit=${PAGE_ROWS}`;
  return view === 'locks' ? `/locks?${query}` : `/items?${query}&values=false${separator && `&separator=${separator}`}`;
}

/** A node may end a page early, even with no rows, so this continues until it has a full page or the last one. */
export async function readListing(send: Send, path: string, signal: AbortSignal): Promise<Listing> {
  const listing: Listing = { folders: [], items: [], locks: [], next: path };
  const { folders, items, locks } = listing;
  while (listing.next !== null && folders.length + items.length + locks.length < PAGE_ROWS) {
    const body: ListingBody = await requestJson(send, listing.next, signal);
    folders.push(...(body.prefixes ?? []).map(encodeUtf8), ...(body.prefixesBase64 ?? []).map((text) => atob(text)));
    items.push(...(body.items ?? []).map(itemOf));
    for (const { key, keyBase64, label, labelBase64, ...lock } of body.locks ?? [])
      locks.push({ ...lock, key: bytesOf(key, keyBase64), label: bytesOf(label, labelBase64) });
    listing.next = body.next;
  }
  return listing;
}

/** Returns null if the item does not exist. Downloads the value only if it has been written since `known`. */
export async function readItem(send: Send, key: Bytes, signal: AbortSignal, known?: Item | null): Promise<Item | null> {
  const path = `/items?key=${percentEncode(key)}${known ? '&values=false' : ''}`;
  const listed = (await requestJson<ListingBody>(send, path, signal)).items?.[0];
  if (listed === undefined) return null;
  if (!known) return itemOf(listed);
  return listed.cas === known.cas ? { ...itemOf(listed), value: known.value } : readItem(send, key, signal);
}
