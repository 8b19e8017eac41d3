import { bytesText } from '../../base/format.ts';
import { type Bytes, keyText } from '../store/bytes.ts';
import { ttlText } from '../store/formatting.ts';
import type { Listing } from '../store/reads.ts';
import { breadcrumbsOf, folderOf, linkTo, type Route } from '../store/route.ts';

const folderLink = (route: Route, prefix: Bytes) =>
  linkTo({ ...route, view: 'keys', key: '', match: '', prefix, pages: [] });

export function Breadcrumbs({ route }: { route: Route }) {
  return (
    <nav class="breadcrumbs" aria-label="Parent folders">
      <a href={folderLink(route, '')}>All keys</a>
      {breadcrumbsOf(route).map(({ name, prefix }) => (
        <a key={prefix} href={folderLink(route, prefix)}>
          {keyText(name)}
        </a>
      ))}
    </nav>
  );
}

export function KeyList({ route, listing: { folders, items } }: { route: Route; listing: Listing }) {
  // The list is one tab stop, and the arrow keys move within it.
  const tabStop = items.some(({ key }) => key === route.key) ? route.key : (folders[0] ?? items[0]?.key);
  const rowProps = (key: Bytes) => ({ title: keyText(key), tabIndex: key === tabStop ? 0 : -1 });
  const nameOf = (key: Bytes) => keyText(key.slice(folderOf(route.prefix, route.separator).length) || key);
  return (
    <ul class="rows">
      {folders.map((prefix) => (
        <li key={prefix}>
          <a class="folder" href={folderLink(route, prefix)} {...rowProps(prefix)}>
            <bdi>{nameOf(prefix)}</bdi> <small>folder</small>
          </a>
        </li>
      ))}
      {items.map(({ key, size, ttl }) => (
        <li key={key}>
          <a href={linkTo({ ...route, view: 'keys', key })} aria-current={key === route.key} {...rowProps(key)}>
            <bdi>{nameOf(key)}</bdi>{' '}
            <small>
              {ttl !== null && `${ttlText(ttl)} left · `}
              {bytesText(size)}
            </small>
          </a>
        </li>
      ))}
    </ul>
  );
}
