import { useLayoutEffect, useState } from 'preact/hooks';
import { linkTo, parseRoute, type Route } from '../store/route.ts';

const REPLACED = 'routereplaced';

/** The address as of the last `replaceRoute`, until the user goes elsewhere. */
let ownFragment: string | undefined;

export function useRoute(): Route {
  const [fragment, setFragment] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setFragment(location.hash);
    const listening = new AbortController();
    for (const type of ['hashchange', REPLACED]) addEventListener(type, update, { signal: listening.signal });
    return () => listening.abort();
  }, []);
  return parseRoute(fragment);
}

/** The rendered route can be behind, because `hashchange` comes some time after a click on a link. */
export const currentRoute = (): Route => parseRoute(location.hash);

/** Navigates without adding a history entry, and renders before the next click can arrive. */
export function replaceRoute(route: Route): void {
  location.replace(linkTo(route));
  ownFragment = location.hash;
  dispatchEvent(new Event(REPLACED));
}

/**
 * Calls `listener` when the user chooses where to go. The press of the mouse button already counts, because a row that
 * is replaced before the release gets no click.
 */
export function useUserNavigation(listener: () => void): void {
  useLayoutEffect(() => {
    function onHashChange(): void {
      if (location.hash === ownFragment) return;
      ownFragment = undefined;
      listener();
    }
    function onMouseDown({ target }: MouseEvent): void {
      if (target instanceof Element && target.closest('a[href], .listing button')) listener();
    }
    const listening = new AbortController();
    addEventListener('hashchange', onHashChange, { signal: listening.signal });
    addEventListener('mousedown', onMouseDown, { signal: listening.signal });
    return () => listening.abort();
  }, []);
}
