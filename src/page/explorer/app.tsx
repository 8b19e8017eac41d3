import { useLayoutEffect, useState } from 'preact/hooks';
import { NEW_ITEM } from '../editing/state.ts';
import { view as viewOf } from '../editing/view.ts';
import { keyText } from '../store/bytes.ts';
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
import { replaceRoute, useRoute } from './use-route.ts';

export function App() {
  const [retries, setRetries] = useState(0);
  const retry = () => setRetries(retries + 1);
  const { connection, polled } = useConnection(retries);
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
  /** Counts the clicks on "Try again". */
  readonly retries: number;
  readonly retry: () => void;
}

function Explorer({ identity, send, identityPoll, retries, retry }: Props) {
  const route = useRoute();
  const { state, dispatch, stopWaiting } = useEditing(send);
  const { revision, notice } = state;
  const view = viewOf(state);
  const props = { route, identity, send, view, dispatch };
  const openKey = route.view === 'new' ? NEW_ITEM : route.key || null;
  const title = route.view === 'locks' ? 'Locks' : 'Keys';

  const listing = useListing(props, revision + retries);
  const itemPoll = usePoll<Item | null>(route.key, revision + retries, async (signal, known) => {
    if (route.key === '') return null;
    const item = await readItem(send, route.key, signal, known);
    if (!signal.aborted) dispatch({ kind: 'polled', key: route.key, item, revision });
    return item;
  });
  const polls = [itemPoll, listing.polled, identityPoll];
  const problem = polls.find((poll) => poll.state !== 'live' && poll.state !== 'loading');

  useListKeys();
  useLayoutEffect(() => dispatch({ kind: 'open', key: openKey }), [openKey]);
  useLayoutEffect(() => {
    const [prefix, ...others] = identity.grants.read;
    if (prefix && others.length === 0 && location.hash === '') replaceRoute({ ...route, prefix });
  }, []);
  useLayoutEffect(() => {
    const isStored = notice?.kind === 'applied' || notice?.kind === 'found';
    const isCreated = isStored && notice.intent.kind === 'save' && notice.intent.formKey === NEW_ITEM;
    if (isCreated && openKey === NEW_ITEM) replaceRoute(routeOfKey(route, notice.key));
  }, [notice]);
  useLayoutEffect(() => {
    document.title = `${keyText(route.key) || title} – ${identity.cluster.name}`;
    window.onbeforeunload = view.unsavedKeys.length > 0 || view.isBusy ? () => true : null;
  });

  return (
    <>
      <TopBar state={(problem ?? listing.polled).state} identity={identity}>
        <Tabs {...props} />
      </TopBar>
      <main data-layout={openKey === null ? route.view : 'item'}>
        <h1 class="skip">{title}</h1>
        {problem && <ReadProblem polled={problem} retry={retry} readable={identity.grants.read} />}
        <div class="panes">
          <ListingPane {...props} {...listing} title={title} />
          {view.form && <ItemPane key={view.form.key} {...props} form={view.form} />}
          {!view.form && route.view === 'keys' && <p class="item empty">Select a key to see its value.</p>}
        </div>
        <StatusBar {...props} stopWaiting={stopWaiting} />
        {view.question && <Confirmation question={view.question} dispatch={dispatch} />}
      </main>
    </>
  );
}
