/** The queries of `GET /items` and `GET /locks`: how they are read, and how that of the next page is written. */
import { KeyPattern } from '../base/key-pattern.ts';
import { ASCENDING, DESCENDING } from '../kv/items/direction.ts';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { encodeKey } from '../memcached/items.ts';
import type { ListingRequest } from '../requests/arguments.ts';
import { BAD_KEY, badRequestReply } from './replies.ts';
import { readQuery } from './uri.ts';

type Query = ReadonlyMap<string, string>;

const PAGE_PARAMETERS = ['limit', 'values', 'separator', 'match', 'reverse', 'key', 'from'];
const RANGE_PARAMETERS = ['prefix', 'from', 'separator', 'match', 'reverse'];

export const NEXT_PAGE_REMEDY =
  'For the next page, request the path in `next` as it is. GET /openapi.json describes all parameters.';
const NOT_FOR_STREAMS = badRequestReply(
  `an event stream accepts none of the parameters ${PAGE_PARAMETERS.join(', ')}`,
  'Select its items with prefix, or request JSON.',
);
const ONLY_FOR_STREAMS = badRequestReply(
  'position resumes an event stream, but this request is for a page',
  `Send Accept: text/event-stream. ${NEXT_PAGE_REMEDY}`,
);
const NOT_WITH_KEYS = badRequestReply(
  `key cannot be combined with any of the parameters ${RANGE_PARAMETERS.join(', ')}`,
  'Give each key in full.',
);
const BAD_LIMIT = badRequestReply('limit must be a positive integer', 'Omit it to get a full page.');
const BAD_VALUES = badRequestReply('values must be true or false', 'Omit it to get the values.');
const BAD_REVERSE = badRequestReply('reverse must be true or false', 'Omit it for ascending order.');
const BAD_SEPARATOR = badRequestReply(
  `separator must be 1 to ${KEY_BYTES_MAX} bytes long`,
  'Omit it for a flat listing.',
);
/** A whole key between two wildcards. */
const PATTERN_BYTES_MAX = KEY_BYTES_MAX + 2;
const BAD_MATCH = badRequestReply(
  `match must be 1 to ${PATTERN_BYTES_MAX} bytes long, and cannot be combined with separator`,
  'Send a pattern for whole keys, such as *:cart:*, or omit it.',
);
const MISPLACED_NEXT = badRequestReply('`next` is a path, not a value for from', NEXT_PAGE_REMEDY);
const NEXT_PATH_PATTERN = /^\/(items|locks)\?prefix=[^&]*&from=/;

const bytesOf = (text = ''): Buffer => Buffer.from(text, 'latin1');
const hasKeyLength = ({ length }: string): boolean => length > 0 && length <= KEY_BYTES_MAX;

/**
 * Returns the listing, or the response that rejects it.
 * @param queryText what `query` was read from
 */
export function readListing(query: Query, queryText: string, isStream: boolean): ListingRequest | Buffer {
  const [key, from] = [bytesOf(query.get('prefix')), bytesOf(query.get('from'))];
  const [limit, values = 'true', separator, match, reverse = 'false'] = PAGE_PARAMETERS.map((name) => query.get(name));
  const names: string[] = [];
  if (query.has('key')) readQuery(queryText, [...query.keys()], names);
  if (!isStream && query.get('position')) return ONLY_FOR_STREAMS;
  if (!isStream && hasMisplacedNext(query)) return MISPLACED_NEXT;
  if (Math.max(key.length, from.length) > KEY_BYTES_MAX || !names.every(hasKeyLength)) return BAD_KEY;
  if (isStream && PAGE_PARAMETERS.some((name) => query.has(name))) return NOT_FOR_STREAMS;
  if (names.length > 0 && RANGE_PARAMETERS.some((name) => query.has(name))) return NOT_WITH_KEYS;
  if (limit !== undefined && !/^[1-9]\d*$/.test(limit)) return BAD_LIMIT;
  if (values !== 'true' && values !== 'false') return BAD_VALUES;
  if (reverse !== 'true' && reverse !== 'false') return BAD_REVERSE;
  if (separator !== undefined && !hasKeyLength(separator)) return BAD_SEPARATOR;
  if (match !== undefined && (match === '' || match.length > PATTERN_BYTES_MAX || separator)) return BAD_MATCH;
  const pattern = match === undefined ? undefined : new KeyPattern(bytesOf(match));
  const direction = reverse === 'true' ? DESCENDING : ASCENDING;
  return {
    kind: 'listing',
    key,
    isExact: false,
    direction,
    from: from.length === 0 ? direction.firstKeyWith(from) : from,
    position: null,
    omitsValues: values === 'false',
    cluster: query.get('cluster'),
    ...(pattern && { pattern, key: pattern.narrow(key) ?? key, isExact: !pattern.hasWildcard }),
    ...(limit !== undefined && { itemsMax: Math.min(Number(limit), Number.MAX_SAFE_INTEGER) }),
    ...(separator !== undefined && { separator: bytesOf(separator) }),
    ...(names.length > 0 && { key: bytesOf(names[0]), isExact: true, namedKeys: [...new Set(names)].map(bytesOf) }),
  };
}

/** Such a caller would get the first page forever. */
function hasMisplacedNext(query: Query): boolean {
  const [prefix, from = ''] = ['prefix', 'from'].map((name) => query.get(name));
  // A key can look like a path too, and a real `next` may then start at it.
  const mayBeKey = prefix !== undefined && from.startsWith(prefix);
  return NEXT_PATH_PATTERN.test(from) && !mayBeKey;
}

/** @param next the first key of the next page */
export function nextPageUrl(listing: ListingRequest, next: Buffer): string {
  const { key, namedKeys, separator, itemsMax, omitsValues, isLocksOnly, pattern, direction, cluster } = listing;
  const encode = (bytes: Buffer) => encodeKey(bytes.toString('latin1'));
  // Encoding the usual separators could make a long list of keys exceed the limit that its first request has met.
  const encodeBriefly = (bytes: Buffer) => encode(bytes).replace(/%(3A|2F|40|2C)/g, decodeURIComponent);
  const remaining = namedKeys?.slice(namedKeys.indexOf(next)).map((name) => `key=${encodeBriefly(name)}`);
  const parameters = [
    ...(remaining ?? [`prefix=${encode(key)}`, `from=${encode(next)}`]),
    separator && `separator=${encode(separator)}`,
    itemsMax && `limit=${itemsMax}`,
    omitsValues && 'values=false',
    pattern && `match=${encode(pattern.source)}`,
    direction === DESCENDING && 'reverse=true',
    cluster && `cluster=${encodeKey(cluster)}`,
  ];
  return `${isLocksOnly ? '/locks' : '/items'}?${parameters.filter(Boolean).join('&')}`;
}
