import { type Bytes, encodeUtf8, percentDecode, percentEncode } from './bytes.ts';

/** What the page shows, as stored in the URL fragment. It holds no value or action, so a link cannot cause a write. */
export interface Route {
  readonly view: 'keys' | 'new' | 'locks';
  readonly prefix: Bytes;
  readonly separator: (typeof SEPARATORS)[number];
  /** The open item; empty if there is none. */
  readonly key: Bytes;
}

export const SEPARATORS = [':', '/', ''] as const;

export function parseRoute(fragment: string): Route {
  const pairs = [...encodeUtf8(fragment).matchAll(/[#&](\w+)=([^&]*)/g)];
  const fields = new Map(pairs.map(([, name, value = '']) => [name, percentDecode(value)]));
  const view = (['new', 'locks'] as const).find((name) => name === fields.get('view')) ?? 'keys';
  const separator = SEPARATORS.find((known) => known === fields.get('separator')) ?? ':';
  const key = view === 'keys' ? (fields.get('key') ?? '') : '';
  return { view, separator, key, prefix: fields.get('prefix') ?? folderOf(key, separator) };
}

export function linkTo({ view, prefix, separator, key }: Route): string {
  const fields = [
    view !== 'keys' && `view=${view}`,
    key !== '' && `key=${percentEncode(key)}`,
    prefix !== folderOf(key, separator) && `prefix=${percentEncode(prefix)}`,
    separator !== ':' && `separator=${separator}`,
  ];
  return `#${fields.filter(Boolean).join('&')}`;
}

/** Returns the route that shows an item in its folder. The empty key stands for the form for a new item. */
export function routeOfKey(route: Route, key: Bytes): Route {
  if (key === '') return { ...route, view: 'new', key };
  return { ...route, view: 'keys', key, prefix: folderOf(key, route.separator) };
}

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
