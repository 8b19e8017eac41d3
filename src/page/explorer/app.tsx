import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { keyText } from '../store/bytes.ts';
import { listingPath, readListing } from '../store/reads.ts';
import { linkTo, type Route, routeOfKey } from '../store/route.ts';
import { ItemPane, NewItemPane } from './item-pane.tsx';
import { Breadcrumbs, KeyList } from './key-list.tsx';
import { LockTable } from './lock-table.tsx';
import { ReadProblem, UnsavedEdits, WriteNotice } from './notices.tsx';
import { send } from './send.ts';
import { Toolbar } from './toolbar.tsx';
import { TopBar } from './top-bar.tsx';
import { useDrafts } from './use-drafts.ts';
import { usePoll } from './use-poll.ts';
import { useRoute } from './use-route.ts';
import { useWriter } from './use-writer.ts';

export function App() {
  const route = useRoute();
  const writer = useWriter();
  const drafts = useDrafts();
  const { polled, pager } = useListing(route, writer.revision);
  const listing = polled.last?.data;
  const isLocks = route.view === 'locks';
  const layout = route.key !== '' || route.view === 'new' ? 'item' : route.view;
  const title = isLocks ? 'Locks' : 'Keys';
  useLayoutEffect(() => {
    document.title = `${keyText(route.key) || title} – raftkv`;
    window.onbeforeunload = drafts.byKey.size > 0 || writer.isBusy ? () => true : null;
  });
  // Locks rarely are in the folder that was open, so the tabs reset the prefix unless the user needs one.
  const isConfined = useRef(false);
  isConfined.current ||= polled.state === 'denied';
  const tabLink = (view: Route['view']) =>
    linkTo({ ...route, view, key: '', prefix: isConfined.current ? route.prefix : '' });
  return (
    <>
      <TopBar state={polled.state} />
      <main data-layout={layout}>
        <h1 class="skip">{title}</h1>
        <nav class="tabs" aria-label="Views">
          <a href={tabLink('keys')} aria-current={!isLocks}>
            Keys
          </a>
          <a href={tabLink('locks')} aria-current={isLocks}>
            Locks
          </a>
          <a class="button" href={linkTo(routeOfKey(route, ''))}>
            New item
          </a>
        </nav>
        <UnsavedEdits route={route} drafts={drafts} />
        <div class="panes">
          <section class="listing" aria-label={title}>
            <Toolbar route={route} />
            {!isLocks && <Breadcrumbs route={route} />}
            <ReadProblem
              polled={polled}
              retry={writer.refresh}
              ifDenied="If your user is limited to a prefix, type it above."
            />
            {listing &&
              (isLocks ? (
                <LockTable route={route} locks={listing.locks} writer={writer} />
              ) : (
                <KeyList route={route} listing={listing} />
              ))}
            {pager}
          </section>
          {route.view === 'new' && <NewItemPane route={route} writer={writer} drafts={drafts} />}
          {route.key !== '' && <ItemPane key={route.key} route={route} writer={writer} drafts={drafts} />}
          {layout === 'keys' && <p class="item note">Select a key to see and edit its value.</p>}
        </div>
        <WriteNotice writer={writer} />
      </main>
    </>
  );
}

/** Polls one page of the route's keys or locks. */
function useListing(route: Route, revision: number) {
  const first = listingPath(route);
  const [visited, setVisited] = useState([first]);
  useLayoutEffect(() => setVisited([first]), [first]);
  const paths = visited[0] === first ? visited : [first];
  const path = paths.at(-1) ?? first;
  const polled = usePoll(path, revision, (signal) => readListing(send, path, signal));
  const next = polled.last?.data.next;
  const hasPrevious = paths.length > 1;
  const pager = (next || hasPrevious) && (
    <nav class="actions" aria-label="Pages">
      <button type="button" aria-disabled={!hasPrevious} onClick={() => setVisited(paths.slice(0, -1))}>
        Previous page
      </button>
      <button type="button" aria-disabled={!next} onClick={() => next && setVisited([...paths, next])}>
        Next page
      </button>
    </nav>
  );
  return { polled, pager };
}
