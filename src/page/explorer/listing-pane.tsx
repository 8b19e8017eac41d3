import { useLayoutEffect, useState } from 'preact/hooks';
import { keyText } from '../store/bytes.ts';
import { covers } from '../store/identity.ts';
import { EMPTY_LISTING, type Listing, readListing, rowCount, startListing } from '../store/reads.ts';
import { linkTo, type Route } from '../store/route.ts';
import { Breadcrumbs, KeyList } from './key-list.tsx';
import { LockTable } from './lock-table.tsx';
import { prefixesText } from './notices.tsx';
import type { PageProps } from './props.ts';
import { Toolbar } from './toolbar.tsx';
import { usePoll } from './use-poll.ts';

/** Polls one page of the route's keys or locks. `turned` has the start of each page after the first. */
export function useListing({ route, identity, send }: Omit<PageProps, 'view' | 'dispatch'>, revision: number) {
  const first = startListing(route, identity.grants.read);
  const query = JSON.stringify(first);
  const [visited, setVisited] = useState<{ query: string; turned: Listing[] }>({ query, turned: [] });
  const setTurned = (turned: Listing[]) => setVisited({ query, turned });
  useLayoutEffect(() => setTurned([]), [query]);
  const turned = visited.query === query ? visited.turned : [];
  const start = turned.at(-1) ?? first;
  const polled = usePoll<Listing>(JSON.stringify(start), revision, (signal, _, onProgress) =>
    readListing(send, start, signal, onProgress),
  );
  return { polled, turned, setTurned };
}

export function ListingPane(props: PageProps & ReturnType<typeof useListing> & { title: string }) {
  const { route, polled, turned, setTurned, title } = props;
  const listing = polled.last?.data ?? EMPTY_LISTING;
  const isComplete = polled.last !== undefined && !polled.last.isPartial;
  const rows = rowCount(listing);
  const isLocks = route.view === 'locks';
  const hasPrevious = turned.length > 0;
  const hasNext = isComplete && listing.next.length > 0;
  const turn = () => hasNext && setTurned([...turned, { ...EMPTY_LISTING, next: listing.next }]);
  return (
    <section class="listing" aria-label={title}>
      <Toolbar route={route} listing={listing} isComplete={isComplete} />
      <div class="summary">
        {!isLocks && <Breadcrumbs route={route} />}
        <small>{polled.state === 'loading' && route.match ? 'Searching…' : rows > 0 && `${rows} shown`}</small>
      </div>
      <div class="results">
        {rows > 0 &&
          (isLocks ? <LockTable {...props} locks={listing.locks} /> : <KeyList route={route} listing={listing} />)}
        {rows === 0 && isComplete && (
          <p class="note">{hasPrevious ? 'There are no more after the previous page.' : <NoRows {...props} />}</p>
        )}
      </div>
      {(hasNext || hasPrevious) && (
        <nav class="actions" aria-label="Pages">
          <button
            type="button"
            class="repeats"
            aria-disabled={!hasPrevious}
            onClick={() => setTurned(turned.slice(0, -1))}
          >
            Previous page
          </button>
          <button type="button" class="repeats" aria-disabled={!hasNext} onClick={turn}>
            Next page
          </button>
        </nav>
      )}
    </section>
  );
}

function NoRows({ route, identity }: PageProps) {
  const { view, prefix, match } = route;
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
    <a href={linkTo({ ...route, prefix: '', match })}>Search for {keyText(match)}</a>
  );
}
