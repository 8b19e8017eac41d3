import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { isSteady, isUnderLastClick } from './clicks.ts';

/**
 * The page's buttons. Their `disabled` attribute alone decides how they look and whether they act, so no handler may
 * ignore a click. It is set here and not by rendering, because it also depends on where the layout puts a button.
 */

interface Props {
  readonly type?: 'submit';
  /** With `writes`, a button that appears or moves is disabled for a moment, as the user may be aiming elsewhere. */
  readonly class?: string;
  readonly title?: string;
  readonly 'aria-pressed'?: boolean;
  readonly disabled?: boolean;
  readonly onClick?: () => void;
  readonly children: ComponentChildren;
}

/** Finds the moves that change no element of the document, such as those caused by the editors' shadow trees. */
const MEASURE_INTERVAL_MS = 50;

/** Whether the page's state lets each button on screen act. */
const canAct = new Map<HTMLButtonElement, boolean>();
/** The disabled button whose parent holds the focus for it. */
let awaitingFocus: HTMLButtonElement | undefined;

export function Button({ disabled = false, ...attributes }: Props) {
  const ref = useRef<HTMLButtonElement>(null);
  useLayoutEffect(() => {
    const button = ref.current;
    if (button === null) return;
    canAct.set(button, !disabled);
    // The effects of the components around it may still move the button, or mark it as steady.
    queueMicrotask(() => update(button));
    return () => void canAct.delete(button);
  });
  return <button ref={ref} type="button" {...attributes} />;
}

export function watchButtons(): void {
  const updateAll = () => [...canAct.keys()].forEach(update);
  new MutationObserver(updateAll).observe(document.body, { subtree: true, childList: true, characterData: true });
  setInterval(updateAll, MEASURE_INTERVAL_MS);
  addEventListener('focusin', () => {
    awaitingFocus = undefined;
  });
}

/** A disabled button would drop the focus, so its parent holds it, and gives it back unless the user has moved on. */
function update(button: HTMLButtonElement): void {
  const isMoving = button.matches('.writes') && !isSteady(button);
  const isDisabled = !canAct.get(button) || isMoving || isUnderLastClick(button);
  const parent = button.parentElement;
  if (isDisabled === button.disabled || parent === null) return;
  if (isDisabled && document.activeElement === button) {
    parent.tabIndex = -1;
    parent.focus({ preventScroll: true });
    awaitingFocus = button;
  }
  button.disabled = isDisabled;
  if (!isDisabled && awaitingFocus === button && document.activeElement === parent)
    button.focus({ preventScroll: true });
}
