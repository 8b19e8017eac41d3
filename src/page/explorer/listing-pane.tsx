import { useRef } from 'preact/hooks';
import { formatCountWithNoun } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import { covers } from '../store/identity.ts';
import {
  EMPTY_LISTING,
  isSearchTooLong,
  KEY_BYTES_MAX,
  type Listing,
  readListing,
  startListing,
} from '../store/reads.ts';
import { changeRoute, linkTo, type Route } from '../store/route.ts';
import { type ShownRows, showRows } from '../store/rows.ts';
import { Button } from './button.tsx';
import { Breadcrumbs, KeyList } from './key-list.tsx';
import { LockTable } from './lock-table.tsx';
import { prefixesText } from './notices.tsx';
import type { PageProps } from './props.ts';
import { Toolbar } from './toolbar.tsx';
import { useHeldRows } from './use-held-rows.ts';
import { type Polled, usePoll } from './use-poll.ts';
import { replaceRoute } from './use-route.ts';

/** Polls the route's page of keys or locks. */
export function useListing({ route, identity, send }: Omit<PageProps, 'view' | 'dispatch'>, revision: number) {
  const start = startListing(route, identity.grants.read);
  return usePoll<Listing>(JSON.stringify(start), revision, (signal, _, onProgress) =>
    readListing(send, start, signal, onProgress),
  );
}

export function ListingPane(props: PageProps & { polled: Polled<Listing>; title: string }) {
  const { route, polled, title } = props;
  const results = useRef<HTMLDivElement>(null);
  const latest = showRows(polled.last?.data ?? EMPTY_LISTING, polled.last !== undefined && !polled.last.isPartial);
  const shown = useHeldRows(latest, results);
  const { rows, next, isComplete } = shown;
  const isLocks = route.view === 'locks';
  const hasPrevious = route.pages.length > 0;
  // The buttons stay while a page loads, since one of them may have the focus.
  const hasPages = useRef(false);
  hasPages.current = hasPrevious || next !== null || (hasPages.current && !isComplete);
  const turnTo = (pages: Route['pages']) => replaceRoute({ ...route, pages });
  return (
    <section class="listing" aria-label={title}>
      <Toolbar route={route} rows={rows} isComplete={isComplete} />
      <div class="summary">
        {!isLocks && <Breadcrumbs route={route} />}
        <small>
          {polled.state === 'loading' && route.match ? 'Searching…' : rows.length > 0 && `${rows.length} shown`}
        </small>
        <WaitingRows {...shown} />
      </div>
      <div ref={results} class="results">
        {rows.length > 0 && (isLocks ? <LockTable {...props} rows={rows} /> : <KeyList route={route} rows={rows} />)}
        {rows.length === 0 && isComplete && (
          <p class="note">{hasPrevious ? 'There are no more after the previous page.' : <NoRows {...props} />}</p>
        )}
      </div>
      {hasPages.current && (
        <nav class="actions" aria-label="Pages">
          <Button disabled={!hasPrevious} onClick={() => turnTo(route.pages.slice(0, -1))}>
            Previous page
          </Button>
          <Button disabled={next === null} onClick={() => turnTo([...route.pages, next ?? ''])}>
            Next page
          </Button>
        </nav>
      )}
    </section>
  );
}

function WaitingRows({ waiting, isOutdated, catchUp }: ShownRows & { catchUp: (() => void) | null }) {
  const newRows = formatCountWithNoun(waiting, 'new row');
  if (catchUp && isOutdated)
    return <Button onClick={catchUp}>{waiting > 0 ? `Show ${newRows}` : 'Update the list'}</Button>;
  return waiting > 0 ? <strong>{newRows} waiting</strong> : null;
}

function NoRows({ route, identity }: PageProps) {
  const { view, prefix, match } = route;
  if (isSearchTooLong(route)) return <>This search is too long. A key has at most {KEY_BYTES_MAX} bytes.</>;
  if (view === 'locks' || (prefix === '' && match === '')) {
    const [claim, things] = view === 'locks' ? ['No locks are held', 'locks'] : ['There are no items', 'items'];
    const { read } = identity.grants;
    if (covers(read, prefix)) return <>{`${claim}${prefix && ' under this prefix'}.`}</>;
    const listed = prefixesText(read.filter((each) => each.startsWith(prefix)));
    return <>{`${claim} under ${listed}. You cannot see ${things} under other prefixes.`}</>;
  }
  const subject = covers(identity.grants.read, '') ? 'No key' : 'No key that you can read';
  return (
    <>
      {subject} {match ? 'matches this pattern' : 'starts with this prefix'}. <WiderSearch route={route} />
    </>
  );
}

function WiderSearch({ route }: { route: Route }) {
  const match = `*${route.match || route.prefix}*`.replace(/\*+/g, '*');
  return match === route.match ? null : (
    <a href={linkTo(changeRoute(route, { prefix: '', match }))}>Search for {keyText(match)}</a>
  );
}
