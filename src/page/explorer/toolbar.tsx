import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { changeRoute, linkTo, type Route, routeOfSearch, SEPARATORS, searchTextOf } from '../store/route.ts';
import type { Row } from '../store/rows.ts';
import { Button } from './button.tsx';
import { currentRoute, replaceRoute, useUserNavigation } from './use-route.ts';

/** Avoids a listing for every keystroke. */
const TYPING_PAUSE_MS = 150;

export function Toolbar({ route, rows, isComplete }: { route: Route; rows: readonly Row[]; isComplete: boolean }) {
  const [typed, setTyped] = useState('');
  const timer = useRef(0);
  const field = useRef<HTMLInputElement>(null);
  const current = searchTextOf(route);
  const isLocks = route.view === 'locks';
  /** The search that typing has navigated to. Writing it back to the field would drop the keystrokes since. */
  const searched = useRef<string | null>(null);
  /** The search whose first result is to be opened. The listing on screen may be that of an earlier keystroke. */
  const [entered, setEntered] = useState<string | null>(null);
  useLayoutEffect(() => {
    if (current !== searched.current) setTyped(current);
    if (current !== entered) setEntered(null);
    searched.current = null;
  }, [current]);
  useLayoutEffect(() => {
    const firstKeyOf = (kind: Row['kind']) => rows.find((row) => row.kind === kind && !row.isGone)?.key;
    const [key, prefix] = [firstKeyOf('item'), firstKeyOf('folder')];
    if (entered !== current || !(key || isComplete)) return;
    setEntered(null);
    if (key) {
      // The item takes the focus only if the list does not have it.
      field.current?.blur();
      location.hash = linkTo({ ...route, view: 'keys', key });
    } else if (prefix) location.hash = linkTo(changeRoute(route, { prefix }));
  });
  // A search that has not taken effect yet would undo what the user has done since.
  useUserNavigation(() => {
    clearTimeout(timer.current);
    setEntered(null);
    setTyped(searchTextOf(currentRoute()));
  });

  function search(text: string) {
    const target = routeOfSearch(currentRoute(), text);
    searched.current = searchTextOf(target);
    replaceRoute(target);
  }

  function onInput(text: string) {
    setTyped(text);
    setEntered(null);
    clearTimeout(timer.current);
    timer.current = window.setTimeout(() => search(text), TYPING_PAUSE_MS);
  }

  function onSubmit(event: Event) {
    event.preventDefault();
    clearTimeout(timer.current);
    search(typed);
    if (typed !== '' && typed.at(-1) !== route.separator) setEntered(searched.current);
  }

  return (
    <form class="toolbar" onSubmit={onSubmit}>
      <input
        ref={field}
        type="search"
        aria-label={isLocks ? 'Prefix' : 'Prefix or pattern'}
        placeholder={isLocks ? 'Prefix' : 'Prefix or *pattern*'}
        value={typed}
        autocapitalize="off"
        autocomplete="off"
        spellcheck={false}
        onInput={({ currentTarget }) => onInput(currentTarget.value)}
        onBlur={() => setEntered(null)}
      />
      {!isLocks && (
        <fieldset aria-label="Separator" title="The separator that groups keys into folders">
          {SEPARATORS.map((separator) => (
            <Button
              key={separator}
              aria-pressed={separator === route.separator}
              disabled={route.match !== ''}
              onClick={() => replaceRoute(changeRoute(currentRoute(), { separator }))}
            >
              {separator || 'Flat'}
            </Button>
          ))}
        </fieldset>
      )}
    </form>
  );
}
