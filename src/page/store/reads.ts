import { type Bytes, encodeUtf8, percentDecode, percentEncode } from './bytes.ts';
import { requestJson, type Send } from './http.ts';
import { covers } from './identity.ts';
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
  /** How long before `readAtMs` the node may have measured the TTL. */
  readonly latencyMs: number;
}

export interface Lock {
  readonly key: Bytes;
  readonly label: Bytes;
  readonly token: string;
  readonly ttl: number;
  readonly waiters: number;
}

export interface Listing {
  readonly folders: readonly Bytes[];
  readonly items: readonly (Metadata & { readonly key: Bytes })[];
  readonly locks: readonly Lock[];
  /** The paths that have yet to be read, in order. */
  readonly next: readonly string[];
}

export const EMPTY_LISTING: Listing = { folders: [], items: [], locks: [], next: [] };

const rowCount = ({ folders, items, locks }: Listing): number => folders.length + items.length + locks.length;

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
/** The limits of the HTTP API, whose own modules need Node.js. */
export const KEY_BYTES_MAX = 250;
const PATTERN_BYTES_MAX = KEY_BYTES_MAX + 2;

const bytesOf = (text = '', base64?: string): Bytes => (base64 === undefined ? encodeUtf8(text) : atob(base64));

function itemOf({ key, keyBase64, value, valueBase64, ...metadata }: ListedItem) {
  return { ...metadata, key: bytesOf(key, keyBase64), value: bytesOf(value, valueBase64) };
}

const fixedStartOf = ({ prefix, match }: Route): Bytes => (match === '' ? prefix : match.replace(/\*.*/s, ''));

/** A node would refuse it, with advice for users of the API. */
export const isSearchTooLong = (route: Route): boolean =>
  fixedStartOf(route).length > KEY_BYTES_MAX || route.match.length > PATTERN_BYTES_MAX;

/** A node refuses a listing that reaches beyond the user's prefixes, so that becomes one listing for each of them. */
export function startListing(route: Route, readable: readonly Bytes[]): Listing {
  if (isSearchTooLong(route)) return EMPTY_LISTING;
  const { view, match, separator, pages } = route;
  const start = fixedStartOf(route);
  const isCovered = covers(readable, start);
  const granted = isCovered ? [] : readable.filter((each) => each.startsWith(start));
  // The search field takes any text, such as the middle of a key, so a prefix without a grant is not an error.
  if (view !== 'locks' && readable.length > 0 && !isCovered && granted.length === 0) return EMPTY_LISTING;
  if (granted.length > 0 && view !== 'locks' && match === '' && separator !== '')
    return { ...EMPTY_LISTING, folders: granted };
  const filter = match === '' ? separator && `&separator=${separator}` : `&match=${percentEncode(match)}`;
  const from = pages.at(-1)?.slice(0, KEY_BYTES_MAX) ?? '';
  const scopes = (granted.length > 0 ? granted : [start]).filter((scope) => scope > from || from.startsWith(scope));
  const next = scopes.sort().map((scope) => {
    const query = `prefix=${percentEncode(scope)}${from > scope ? `&from=${percentEncode(from)}` : ''}&limit=${PAGE_ROWS}`;
    return view === 'locks' ? `/locks?${query}` : `/items?${query}&values=false${filter}`;
  });
  return { ...EMPTY_LISTING, next };
}

/** Returns the key at which the page after a complete one starts, or null if that was the last. */
export function nextPageStart({ next: [path] }: Listing): Bytes | null {
  if (path === undefined) return null;
  const [, prefix = '', from = prefix] = /\?prefix=([^&]*)(?:&from=([^&]*))?/.exec(path) ?? [];
  return percentDecode(from);
}

/** A node may end a page early, even with no rows, so this continues until it has a full page or the last one. */
export async function readListing(
  send: Send,
  start: Listing,
  signal: AbortSignal,
  onProgress: (partial: Listing) => void,
): Promise<Listing> {
  for (let listing = start; ; ) {
    const [path] = listing.next;
    if (path === undefined || rowCount(listing) >= PAGE_ROWS) return listing;
    if (listing !== start) onProgress(listing);
    listing = withPage(listing, await requestJson<ListingBody>(send, path, signal));
  }
}

function withPage(
  listing: Listing,
  { prefixes = [], prefixesBase64 = [], items = [], locks = [], next }: ListingBody,
): Listing {
  const decodedLocks = locks.map(({ key, keyBase64, label, labelBase64, ...lock }) => ({
    ...lock,
    key: bytesOf(key, keyBase64),
    label: bytesOf(label, labelBase64),
  }));
  return {
    folders: [...listing.folders, ...prefixes.map(encodeUtf8), ...prefixesBase64.map((text) => atob(text))],
    items: [...listing.items, ...items.map(itemOf)],
    locks: [...listing.locks, ...decodedLocks],
    next: [...(next === null ? [] : [next]), ...listing.next.slice(1)],
  };
}

/** Returns null if the item does not exist. Downloads the value only if it has been written since `known`. */
export async function readItem(send: Send, key: Bytes, signal: AbortSignal, known?: Item | null): Promise<Item | null> {
  if (key.length > KEY_BYTES_MAX) return null;
  const path = `/items?key=${percentEncode(key)}${known ? '&values=false' : ''}`;
  const sentAtMs = Date.now();
  const listed = (await requestJson<ListingBody>(send, path, signal)).items?.[0];
  if (listed === undefined) return null;
  const item = { ...itemOf(listed), readAtMs: Date.now(), latencyMs: Date.now() - sentAtMs };
  if (!known) return item;
  return listed.cas === known.cas ? { ...item, value: known.value } : readItem(send, key, signal);
}
