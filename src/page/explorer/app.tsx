import { useLayoutEffect, useRef } from 'preact/hooks';
import { NEW_ITEM, type State } from '../editing/state.ts';
import { view as viewOf } from '../editing/view.ts';
import { keyText } from '../store/bytes.ts';
import { covers } from '../store/identity.ts';
import { type Item, readItem } from '../store/reads.ts';
import { routeOfKey } from '../store/route.ts';
import { Confirmation } from './confirmation.tsx';
import { ItemPane } from './item-pane.tsx';
import { useListKeys } from './keyboard.ts';
import { ListingPane, useListing } from './listing-pane.tsx';
import { ReadProblem, StatusBar } from './notices.tsx';
import { Tabs, TopBar } from './top-bar.tsx';
import { type Connection, useConnection } from './use-connection.ts';
import { useEditing } from './use-editing.ts';
import { type Polled, usePoll } from './use-poll.ts';
import { currentRoute, replaceRoute, useRoute } from './use-route.ts';

export function App() {
  const { connection, polled, retries, retry } = useConnection();
  if (connection) return <Explorer {...connection} identityPoll={polled} retries={retries} retry={retry} />;
  return (
    <>
      <TopBar state={polled.state} />
      <main>
        <ReadProblem polled={polled} retry={retry} />
      </main>
    </>
  );
}

interface Props extends Connection {
  readonly identityPoll: Polled<unknown>;
  /** Counts the clicks on "Try again" and "Log in", and the changes of the grants. */
  readonly retries: number;
  readonly retry: () => void;
}

const LOGGED_OUT = { user: null, grants: { read: [], write: [] } };

function Explorer({ identity: lastIdentity, send, identityPoll, retries, retry }: Props) {
  const route = useRoute();
  const { state, dispatch, stopWaiting } = useEditing(send);
  const { revision } = state;
  const openKey = route.view === 'new' ? NEW_ITEM : route.key || null;
  const title = route.view === 'locks' ? 'Locks' : 'Keys';

  const listing = useListing({ route, identity: lastIdentity, send }, revision + retries);
  const itemPoll = usePoll<Item | null>(route.key, revision + retries, async (signal, known) => {
    if (route.key === '') return null;
    const item = await readItem(send, route.key, signal, known);
    if (!signal.aborted) dispatch({ kind: 'polled', key: route.key, item, revision });
    return item;
  });
  const polls = [itemPoll, listing, identityPoll];
  const loggedOut = polls.find((poll) => poll.state === 'loggedOut');
  const denied = polls.find((poll) => poll.state === 'denied');
  const problem = loggedOut ?? denied ?? polls.find((poll) => poll.state !== 'live' && poll.state !== 'loading');
  const identity = loggedOut ? { ...lastIdentity, ...LOGGED_OUT } : lastIdentity;
  // Grants that were read before the denial may be the ones that have just been removed.
  const readable = (identityPoll.last?.atMs ?? 0) >= (denied?.failedAtMs ?? 0) ? identity.grants.read : [];
  const hasAccess = !loggedOut && !denied && (route.key === '' || covers(identity.grants.read, route.key));
  // An unsaved edit stays in memory, and appears again when access is back.
  const view = hasAccess ? viewOf(state) : { ...viewOf(state), form: null, question: null };
  const props = { route, identity, send, view, dispatch };

  useListKeys();
  useLayoutEffect(() => dispatch({ kind: 'open', key: openKey }), [openKey]);
  useLayoutEffect(() => dispatch({ kind: 'cancel' }), [hasAccess]);
  useLayoutEffect(() => {
    const [prefix, ...others] = identity.grants.read;
    if (prefix && others.length === 0 && location.hash === '') replaceRoute({ ...route, prefix });
  }, []);
  useCreatedItem(state);
  useLayoutEffect(() => {
    document.title = `${keyText(route.key) || title} – ${identity.cluster.name}`;
    window.onbeforeunload = view.unsavedKeys.length > 0 || view.isBusy ? () => true : null;
  });

  return (
    <>
      <TopBar state={(problem ?? listing).state} identity={identity}>
        <Tabs {...props} />
      </TopBar>
      <main data-layout={view.form ? 'item' : route.view === 'locks' ? 'locks' : 'keys'}>
        <h1 class="skip">{title}</h1>
        {problem && <ReadProblem polled={problem} retry={retry} readable={readable} />}
        <div class="panes">
          {!loggedOut && <ListingPane {...props} polled={listing} title={title} />}
          {view.form && <ItemPane key={view.form.key} {...props} form={view.form} />}
          {hasAccess && !view.form && route.view === 'keys' && <p class="item empty">Select a key to see its value.</p>}
        </div>
        <StatusBar {...props} stopWaiting={stopWaiting} />
        {view.question && <Confirmation question={view.question} dispatch={dispatch} />}
      </main>
    </>
  );
}

/** Shows a created item in place of its form. The list moves to its folder, unless the user has turned to the list. */
function useCreatedItem({ write, notice }: State): void {
  const fragmentAtWrite = useRef('');
  useLayoutEffect(() => {
    if (write) fragmentAtWrite.current = location.hash;
  }, [write === null]);
  useLayoutEffect(() => {
    const route = currentRoute();
    const isStored = notice?.kind === 'applied' || notice?.kind === 'found';
    const isCreated = isStored && notice.intent.kind === 'save' && notice.intent.formKey === NEW_ITEM;
    if (!isCreated || route.view !== 'new') return;
    const usesList = location.hash !== fragmentAtWrite.current || document.querySelector('.listing :focus');
    replaceRoute(usesList ? { ...route, view: 'keys', key: notice.key } : routeOfKey(route, notice.key));
  }, [notice]);
}
