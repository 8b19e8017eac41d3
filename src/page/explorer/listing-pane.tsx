import { useRef } from 'preact/hooks';
import { formatCountWithNoun } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import { covers } from '../store/identity.ts';
import { EMPTY_LISTING, isSearchTooLong, KEY_BYTES_MAX, readListing, startListing } from '../store/reads.ts';
import { changeRoute, linkTo, type Route } from '../store/route.ts';
import { type Row, type ShownRows, showRows, withDisplacedRows } from '../store/rows.ts';
import { Button } from './button.tsx';
import { Breadcrumbs, KeyList } from './key-list.tsx';
import { LockTable } from './lock-table.tsx';
import { prefixesText } from './notices.tsx';
import type { PageProps } from './props.ts';
import { Toolbar } from './toolbar.tsx';
import { useHeldRows } from './use-held-rows.ts';
import { type Polled, usePoll } from './use-poll.ts';
import { replaceRoute } from './use-route.ts';

interface PolledRows extends Polled<ShownRows> {
  /** Tells the next poll which rows to keep current, even if they are no longer on the route's page. */
  readonly onScreen: { current: readonly Row[] };
}

/** Polls the route's page of keys or locks. */
export function useListing(
  { route, identity, send }: Omit<PageProps, 'view' | 'dispatch'>,
  revision: number,
): PolledRows {
  const onScreen = useRef<readonly Row[]>([]);
  const start = startListing(route, identity.grants.read);
  const polled = usePoll<ShownRows>(JSON.stringify(start), revision, async (signal, _, onProgress) => {
    const listing = await readListing(send, start, signal, (partial) => onProgress(showRows(partial, false)));
    return withDisplacedRows(showRows(listing, true), onScreen.current, (key) => {
      const later = startListing({ ...route, pages: [key] }, identity.grants.read);
      return readListing(send, later, signal, () => onProgress(showRows(listing, false)));
    });
  });
  return { ...polled, onScreen };
}

export function ListingPane(props: PageProps & { polled: PolledRows; title: string }) {
  const { route, polled, title } = props;
  const results = useRef<HTMLDivElement>(null);
  const shown = useHeldRows(polled.last?.data ?? showRows(EMPTY_LISTING, false), results, route.key);
  polled.onScreen.current = shown.rows;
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
        {shown.isOutdated && <Button onClick={shown.catchUp}>{catchUpText(shown)}</Button>}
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

function catchUpText({ waiting, hasMoreWaiting }: ShownRows): string {
  if (waiting === 0) return 'Update the list';
  return `Show ${hasMoreWaiting ? `${waiting}+ new rows` : formatCountWithNoun(waiting, 'new row')}`;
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
