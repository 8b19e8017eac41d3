import { useRef } from 'preact/hooks';
import { timeText } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import { linkTo, type Route, routeOfKey } from '../store/route.ts';
import type { Drafts } from './use-drafts.ts';
import type { Polled } from './use-poll.ts';
import type { Writer } from './use-writer.ts';

export function ReadProblem({
  polled,
  retry,
  ifDenied,
}: {
  polled: Polled<unknown>;
  retry: () => void;
  ifDenied?: string;
}) {
  const { state, why, last } = polled;
  if (state === 'live' || state === 'loading') return null;
  return (
    <div class="problem" role="alert">
      {last && <strong>This data is from {timeText(last.atMs)}, and may be out of date.</strong>}
      {state === 'denied' && <strong>You do not have access. {ifDenied}</strong>}
      <p>{why}</p>
      {state !== 'stale' && (
        <button type="button" onClick={retry}>
          Try again
        </button>
      )}
    </div>
  );
}

/** Links to the drafts that are not on screen. */
export function UnsavedEdits({ route, drafts }: { route: Route; drafts: Drafts }) {
  const keys = [...drafts.byKey.keys()].filter((key) => (key === '' ? route.view !== 'new' : key !== route.key));
  if (keys.length === 0) return null;
  return (
    <nav class="unsaved" aria-label="Unsaved edits">
      Unsaved edits:
      {keys.map((key) => (
        <a key={key} href={linkTo(routeOfKey(route, key))}>
          {keyText(key) || 'a new item'}
        </a>
      ))}
    </nav>
  );
}

/** The status element always exists, because screen readers announce only changes to it. */
export function WriteNotice({ writer: { notice, isBusy, dismiss } }: { writer: Writer }) {
  const status = useRef<HTMLParagraphElement>(null);
  // The button disappears, which would send a keyboard user back to the top of the page.
  const keepingFocus = (action: () => void) => () => {
    status.current?.focus();
    action();
  };
  return (
    <div class={notice ? `notice ${notice.tone}` : ''}>
      <p ref={status} role="status" tabIndex={-1}>
        {notice?.text}
      </p>
      {notice?.action && (
        <button key={notice.action.name} type="button" class="primary" onClick={keepingFocus(notice.action.run)}>
          {notice.action.name}
        </button>
      )}
      {notice && !isBusy && (
        <button type="button" onClick={keepingFocus(dismiss)}>
          Dismiss
        </button>
      )}
    </div>
  );
}
