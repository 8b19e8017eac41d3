import { useLayoutEffect, useState } from 'preact/hooks';
import { linkTo, parseRoute, type Route } from '../store/route.ts';

export function useRoute(): Route {
  const [fragment, setFragment] = useState(location.hash);
  useLayoutEffect(() => {
    const update = () => setFragment(location.hash);
    addEventListener('hashchange', update);
    return () => removeEventListener('hashchange', update);
  }, []);
  return parseRoute(fragment);
}

/** Navigates without adding a history entry. */
export function replaceRoute(route: Route): void {
  location.replace(linkTo(route));
}
