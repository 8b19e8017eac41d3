import type { RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { holdRows, type ShownRows } from '../store/rows.ts';

/**
 * Holds the order of a list while the user may be aiming at a row, or a click on one lock's Break could hit another's.
 * A mouse aims by hovering, and a keyboard by its focus. A finger gives no sign before it lands, so on a touch screen
 * the list is held until `catchUp` is called.
 */
export function useHeldRows(latest: ShownRows, list: RefObject<HTMLElement | null>) {
  const shown = useRef(latest);
  const [isTouch, setIsTouch] = useState(() => matchMedia('(pointer: coarse)').matches);
  const [, setRenders] = useState(0);
  const render = () => setRenders((count) => count + 1);

  useLayoutEffect(() => {
    const listening = new AbortController();
    const { signal } = listening;
    for (const type of ['pointerdown', 'pointermove'] as const)
      addEventListener(type, ({ pointerType }) => setIsTouch(pointerType !== 'mouse'), { signal });
    // During `focusout`, nothing has the focus, even if it is only moving to the next row.
    for (const type of ['pointerleave', 'focusout'])
      list.current?.addEventListener(type, () => setTimeout(render), { signal });
    return () => listening.abort();
  }, []);

  // Another list, or a refused read, starts without data. Nothing of the previous rows may stay.
  const isReset = !latest.isComplete && latest.rows.length === 0;
  const isHeld = !isReset && shown.current.rows.length > 0 && isAimedAt(list.current, isTouch);
  shown.current = isHeld ? holdRows(shown.current, latest) : latest;

  function catchUp(): void {
    shown.current = latest;
    render();
  }
  return { ...shown.current, catchUp: isTouch ? catchUp : null };
}

/** Asks the browser instead of tracking events, since it sends none for an element that is removed or hidden. */
function isAimedAt(list: HTMLElement | null, isTouch: boolean): boolean {
  if (!list?.offsetParent) return false;
  // A dialog takes the hover and the focus, and gives them back to the same row.
  return isTouch || list.matches(':hover') || document.querySelector('dialog[open], .results :focus-visible') !== null;
}
