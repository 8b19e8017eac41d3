import type { ComponentChildren } from 'preact';
import { NEW_ITEM } from '../editing/state.ts';
import type { Identity } from '../store/identity.ts';
import { linkTo, type Route, routeOfKey } from '../store/route.ts';
import type { PageProps } from './props.ts';
import type { Polled } from './use-poll.ts';

const STATE_NAMES = {
  loading: 'Loading',
  live: 'Live',
  stale: 'Not live',
  denied: 'No access',
  loggedOut: 'Logged out',
  wrongCluster: 'Wrong cluster',
};
/** Enough of the id to tell two clusters with the same name apart. */
const ID_DIGITS = 8;

interface Props extends Pick<Polled<unknown>, 'state'> {
  readonly identity?: Identity;
  readonly children?: ComponentChildren;
}

export function TopBar({ state, identity, children }: Props) {
  return (
    <header class="top" data-tone={state === 'live' || state === 'loading' ? undefined : 'lost'}>
      <svg class="mark" viewBox="0 0 32 32" fill="none" stroke-linecap="round" aria-hidden="true">
        <path class="logs" d="M5 8h22M3 16h22M7 24h22" />
        <path class="rope" d="M12 4v24M21 4v24" />
      </svg>
      <p class="name" title={identity && `Cluster ${identity.cluster.id} at ${location.host}`}>
        <strong>{identity?.cluster.name ?? 'raftkv'}</strong> <small>{identity?.cluster.id.slice(0, ID_DIGITS)}</small>
      </p>
      {children}
      {identity?.user && (
        <p class="user" title="To log out, quit the browser, or close all its private windows if this is one.">
          <small>User</small> <bdi>{identity.user}</bdi>
        </p>
      )}
      <p class="connection">
        <span class="beat" aria-hidden="true" />
        {STATE_NAMES[state]}
      </p>
    </header>
  );
}

export function Tabs({ route, identity, view, dispatch }: PageProps) {
  const tabLink = (tab: Route['view']) => linkTo({ ...route, view: tab, key: '', prefix: '', match: '', pages: [] });
  function startNewItem() {
    dispatch({ kind: 'new' });
    // The form takes the focus by itself only if it is not open yet.
    document.querySelector<HTMLElement>('[name=key]')?.focus();
  }
  const newItem = { href: linkTo(routeOfKey(route, NEW_ITEM)), onClick: startNewItem };
  return (
    <nav class="tabs" aria-label="Views">
      <a href={tabLink('keys')} aria-current={route.view !== 'locks'}>
        Keys
      </a>
      <a href={tabLink('locks')} aria-current={route.view === 'locks'}>
        Locks
      </a>
      {identity.grants.write.length > 0 && (
        <a class="button" {...(view.canStartNew && newItem)}>
          New item
        </a>
      )}
    </nav>
  );
}
