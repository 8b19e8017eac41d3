import { type Bytes, encodeUtf8, keyText, percentDecode, percentEncode, unescapeBytes } from './bytes.ts';

/** What the page shows, as stored in the URL fragment. It holds no value or action, so a link cannot cause a write. */
export interface Route {
  readonly view: 'keys' | 'new' | 'locks';
  readonly prefix: Bytes;
  /** A pattern for whole keys, which takes the place of the prefix; empty if there is none. */
  readonly match: Bytes;
  readonly separator: (typeof SEPARATORS)[number];
  /** The open item; empty if there is none. */
  readonly key: Bytes;
  /**
   * The key at which each page after the first starts, up to the one on screen. Unlike a page number, a key keeps its
   * place while others write. The earlier ones are for "Previous page", because keys cannot be listed backward.
   */
  readonly pages: readonly Bytes[];
}

export const SEPARATORS = [':', '/', ''] as const;

export function parseRoute(fragment: string): Route {
  const pairs = [...encodeUtf8(fragment).matchAll(/[#&](\w+)=([^&]*)/g)];
  const fields = new Map(pairs.map(([, name, value = '']) => [name, percentDecode(value)]));
  const view = (['new', 'locks'] as const).find((name) => name === fields.get('view')) ?? 'keys';
  const separator = SEPARATORS.find((known) => known === fields.get('separator')) ?? ':';
  const key = view === 'keys' ? (fields.get('key') ?? '') : '';
  const match = view === 'locks' ? '' : (fields.get('match') ?? '');
  const pages = pairs.filter(([, name]) => name === 'from').map(([, , value = '']) => percentDecode(value));
  return { view, separator, key, match, pages, prefix: fields.get('prefix') ?? folderOf(key, separator) };
}

export function linkTo({ view, prefix, match, separator, key, pages }: Route): string {
  const fields = [
    view !== 'keys' && `view=${view}`,
    key !== '' && `key=${percentEncode(key)}`,
    prefix !== folderOf(key, separator) && `prefix=${percentEncode(prefix)}`,
    match !== '' && `match=${percentEncode(match)}`,
    separator !== ':' && `separator=${separator}`,
    ...pages.map((start) => `from=${percentEncode(start)}`),
  ];
  return `#${fields.filter(Boolean).join('&')}`;
}

/** A page belongs to its listing, so any other listing starts at its first page. */
export function changeRoute(route: Route, changes: Partial<Route>): Route {
  const changed = { ...route, ...changes };
  return listingOf(changed) === listingOf(route) ? changed : { ...changed, pages: [] };
}

const listingOf = ({ view, prefix, match, separator }: Route) =>
  JSON.stringify([view === 'locks', prefix, match, separator]);

/** Returns the route that shows an item in its folder. The empty key stands for the form for a new item. */
export function routeOfKey(route: Route, key: Bytes): Route {
  if (key === '') return changeRoute(route, { view: 'new', key });
  return changeRoute(route, { view: 'keys', key, match: '', prefix: folderOf(key, route.separator) });
}

/** Text with a `*` is a pattern, so a prefix that contains one has it escaped. Locks are listed only by prefix. */
export function routeOfSearch(route: Route, text: string): Route {
  if (route.view === 'locks') return changeRoute(route, { prefix: unescapeBytes(text.replace(/\*$/, '')) });
  const bytes = unescapeBytes(text);
  return changeRoute(route, text.includes('*') ? { prefix: '', match: bytes } : { prefix: bytes, match: '' });
}

export const searchTextOf = ({ prefix, match }: Route): string =>
  keyText(match) || keyText(prefix).replaceAll('*', '\\x2a');

export function folderOf(key: Bytes, separator: string): Bytes {
  return separator === '' ? '' : key.slice(0, key.lastIndexOf(separator) + 1);
}

/** Returns the folders that lead to `prefix`, outermost first. */
export function breadcrumbsOf({ prefix, separator }: Route): { name: Bytes; prefix: Bytes }[] {
  const names =
    separator === ''
      ? []
      : prefix
          .split(separator)
          .slice(0, -1)
          .map((name) => name + separator);
  return names.map((name, depth) => ({ name, prefix: names.slice(0, depth + 1).join('') }));
}
