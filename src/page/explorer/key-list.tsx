import { bytesText } from '../../base/format.ts';
import { type Bytes, keyText } from '../store/bytes.ts';
import { ttlText } from '../store/formatting.ts';
import { breadcrumbsOf, folderOf, linkTo, type Route } from '../store/route.ts';
import type { Row } from '../store/rows.ts';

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

export function KeyList({ route, rows }: { route: Route; rows: readonly Row[] }) {
  const isOpen = ({ kind, key }: Row) => kind === 'item' && key === route.key;
  const linkOf = ({ kind, key }: Row) =>
    kind === 'folder' ? folderLink(route, key) : linkTo({ ...route, view: 'keys', key });
  const nameOf = (key: Bytes) => keyText(key.slice(folderOf(route.prefix, route.separator).length) || key);
  // The list is one tab stop, and the arrow keys move within it.
  const tabStop = rows.find(isOpen) ?? rows[0];
  return (
    <ul class="rows">
      {rows.map((row) => (
        <li key={row.key} data-gone={row.isGone}>
          <a
            class={row.kind === 'folder' ? 'folder' : undefined}
            {...(!row.isGone && { href: linkOf(row) })}
            title={keyText(row.key)}
            tabIndex={row === tabStop ? 0 : -1}
            aria-current={isOpen(row)}
          >
            <bdi>{nameOf(row.key)}</bdi> <small>{detailsOf(row)}</small>
          </a>
        </li>
      ))}
    </ul>
  );
}

function detailsOf(row: Row): string {
  if (row.isGone) return 'gone';
  if (row.kind !== 'item') return row.kind;
  return `${row.ttl === null ? '' : `${ttlText(row.ttl)} left · `}${bytesText(row.size)}`;
}
