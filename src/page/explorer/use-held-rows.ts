import type { RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Bytes } from '../store/bytes.ts';
import { holdRows, type ShownRows } from '../store/rows.ts';

/**
 * Holds the order of a list while the user may be aiming at a row, or a click on one lock's Break could hit another's.
 * A mouse aims by hovering, and a keyboard by its focus. A finger gives no sign before it lands, so on a touch screen
 * the list is held until `catchUp` is called.
 */
export function useHeldRows(latest: ShownRows, list: RefObject<HTMLElement | null>, openKey: Bytes) {
  const shown = useRef(latest);
  /**
   * The focus also lands on a row when a mouse user closes a dialog with Escape, which must not hold the list for good.
   */
  const usesKeyboard = useRef(true);
  /** The last open item that has had its row. */
  const revealedKey = useRef(openKey);
  const [isTouch, setIsTouch] = useState(() => matchMedia('(pointer: coarse)').matches);
  const [, setRenders] = useState(0);
  const render = () => setRenders((count) => count + 1);

  useLayoutEffect(() => {
    const listening = new AbortController();
    const { signal } = listening;
    for (const type of ['pointerdown', 'pointermove'] as const)
      addEventListener(type, ({ pointerType }) => setIsTouch(pointerType !== 'mouse'), { signal });
    addEventListener('keydown', () => (usesKeyboard.current = true), { signal, capture: true });
    list.current?.addEventListener('pointerleave', () => (usesKeyboard.current = false), { signal });
    // During `focusout`, nothing has the focus, even if it is only moving to the next row.
    for (const type of ['pointerleave', 'focusout'])
      list.current?.addEventListener(type, () => setTimeout(render), { signal });
    return () => listening.abort();
  }, []);

  // Another list, or a refused read, starts without data. Nothing of the previous rows may stay.
  const isReset = !latest.isComplete && latest.rows.length === 0;
  // The user who has just created an item expects its row. A mouse or keyboard is then outside the list anyway.
  const hasOpenRow = ({ rows }: ShownRows) => rows.some(({ key }) => key === openKey);
  const isCreated = isTouch && openKey !== revealedKey.current && hasOpenRow(latest) && !hasOpenRow(shown.current);
  if (hasOpenRow(latest) || openKey === '') revealedKey.current = openKey;
  const isAimed = isAimedAt(list.current, isTouch, usesKeyboard.current);
  const isHeld = !isReset && !isCreated && shown.current.rows.length > 0 && isAimed;
  shown.current = isHeld ? holdRows(shown.current, latest) : latest;

  function catchUp(): void {
    shown.current = latest;
    render();
  }
  return { ...shown.current, catchUp };
}

/** Asks the browser instead of tracking events, since it sends none for an element that is removed or hidden. */
function isAimedAt(list: HTMLElement | null, isTouch: boolean, usesKeyboard: boolean): boolean {
  if (!list?.offsetParent) return false;
  // A dialog takes the hover and the focus, and gives them back to the same row.
  if (isTouch || list.matches(':hover') || document.querySelector('dialog[open]')) return true;
  return usesKeyboard && list.querySelector(':focus-visible') !== null;
}
