import { useRef } from 'preact/hooks';
import { listText, timeText } from '../../base/format.ts';
import { type Bytes, keyText } from '../store/bytes.ts';
import { covers } from '../store/identity.ts';
import { linkTo, routeOfKey } from '../store/route.ts';
import { Button } from './button.tsx';
import type { PageProps } from './props.ts';
import { isRefused, type Polled } from './use-poll.ts';

export const prefixesText = (prefixes: readonly Bytes[]): string =>
  listText(prefixes.map((each) => `“${keyText(each)}”`));

interface ProblemProps {
  readonly polled: Polled<unknown>;
  readonly retry: () => void;
  readonly readable?: readonly Bytes[];
}

export function ReadProblem({ polled: { state, why, last }, retry, readable = [] }: ProblemProps) {
  if (state === 'live' || state === 'loading') return null;
  return (
    <div class="problem" role="alert" data-state={state}>
      {last && <strong>This data is from {timeText(last.atMs)}, and may be out of date.</strong>}
      {state === 'denied' && (
        <strong>You do not have access. {readable[0] && `You can read keys under ${prefixesText(readable)}.`}</strong>
      )}
      <p>{why}</p>
      {isRefused(state) && <Button onClick={retry}>{state === 'loggedOut' ? 'Log in' : 'Try again'}</Button>}
    </div>
  );
}

/**
 * Has its own row of the layout, so that nothing stays hidden under it. The status element always exists, because
 * screen readers announce only changes to it.
 */
export function StatusBar({ route, identity, view, dispatch, stopWaiting }: PageProps & { stopWaiting: () => void }) {
  const { status, form, undo } = view;
  const element = useRef<HTMLParagraphElement>(null);
  const button = (name: string, action: () => void, className = '') => {
    // The button disappears, which would send a keyboard user back to the top of the page.
    const onClick = () => {
      element.current?.focus();
      action();
    };
    return (
      <Button key={name} class={className} onClick={onClick}>
        {name}
      </Button>
    );
  };
  const elsewhere = view.unsavedKeys.filter((key) => key !== form?.key);
  return (
    <div class="status" data-tone={status?.tone}>
      {!status && route.view !== 'locks' && (
        <small class="shortcuts">
          <kbd>/</kbd> Search <kbd>↑ ↓</kbd> Move between keys <kbd>Esc</kbd> Back to the list
        </small>
      )}
      <p ref={element} role="status" tabIndex={-1}>
        {status?.text.map((part) => (typeof part === 'string' ? part : <code key={part.code}>{part.code}</code>))}
      </p>
      {elsewhere.length > 0 && (
        <nav class="actions" aria-label="Unsaved edits">
          Unsaved edits:
          {elsewhere.map((key) => (
            <a key={key} href={linkTo(routeOfKey(route, key))}>
              {keyText(key) || 'a new item'}
            </a>
          ))}
        </nav>
      )}
      <div class="buttons">
        {undo &&
          covers(identity.grants.write, undo.key) &&
          button(undo.label, () => dispatch({ kind: 'undo' }), 'writes')}
        {view.canStopWaiting && button('Stop waiting', stopWaiting)}
        {status && !view.isBusy && button('Dismiss', () => dispatch({ kind: 'dismiss' }))}
      </div>
    </div>
  );
}
