import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { keyText, unescapeBytes } from '../store/bytes.ts';
import { listingPath, readListing } from '../store/reads.ts';
import { linkTo, parseRoute, type Route, SEPARATORS } from '../store/route.ts';
import { send } from './send.ts';
import { replaceRoute } from './use-route.ts';

/** Avoids a listing for every keystroke. */
const TYPING_PAUSE_MS = 150;

export function Toolbar({ route }: { route: Route }) {
  const [typed, setTyped] = useState('');
  const timer = useRef(0);
  /** The prefix that typing has navigated to. Writing it back to the field would drop the keystrokes since. */
  const searched = useRef<string | null>(null);
  useLayoutEffect(() => {
    if (route.prefix !== searched.current) setTyped(keyText(route.prefix));
    searched.current = null;
  }, [route.prefix]);

  function search(text: string) {
    setTyped(text);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => {
      searched.current = unescapeBytes(text);
      replaceRoute({ ...parseRoute(location.hash), prefix: searched.current });
    }, TYPING_PAUSE_MS);
  }

  /** Enter opens the first match. The listing on screen may still be that of an earlier keystroke. */
  async function openMatch(event: Event) {
    event.preventDefault();
    const prefix = unescapeBytes(typed);
    if (route.view === 'locks' || prefix === '' || prefix.at(-1) === route.separator) return;
    clearTimeout(timer.current);
    const target: Route = { ...route, view: 'keys', prefix, key: '' };
    replaceRoute(target);
    const fragment = location.hash;
    // The listing on screen reports any failure.
    const found = await readListing(send, listingPath(target), new AbortController().signal).catch(() => null);
    if (found === null || location.hash !== fragment) return;
    const [item] = found.items;
    location.hash = linkTo(item ? { ...target, key: item.key } : { ...target, prefix: found.folders[0] ?? prefix });
  }

  return (
    <form class="fields" onSubmit={openMatch}>
      <label class="wide">
        Prefix
        <input
          type="search"
          value={typed}
          placeholder="Start of a key"
          autocapitalize="off"
          autocomplete="off"
          spellcheck={false}
          onInput={({ currentTarget }) => search(currentTarget.value)}
        />
      </label>
      {route.view !== 'locks' && (
        <fieldset>
          <legend>Separator</legend>
          {SEPARATORS.map((separator) => (
            <button
              key={separator}
              type="button"
              aria-pressed={separator === route.separator}
              onClick={() => replaceRoute({ ...route, separator })}
            >
              {separator || 'None'}
            </button>
          ))}
        </fieldset>
      )}
    </form>
  );
}
