/** Keeps a click from acting on something that the user did not aim at. */

/** Longer than it takes to notice a change and hold back a click, and than the default limit for a double click. */
const AIM_MS = 500;
/** Finds the moves that change no element of the document, such as those caused by the editors' shadow trees. */
const MEASURE_INTERVAL_MS = 50;

/**
 * A button with the class `writes` receives clicks only once it has had the same label and place for a moment. So no
 * layout has to keep such a button from appearing under the pointer. The keyboard is not affected.
 */
export function guardWrites(): void {
  const seen = new WeakMap<HTMLElement, { look: string; sinceMs: number }>();
  function measure(): void {
    const nowMs = performance.now();
    for (const button of document.querySelectorAll<HTMLElement>('.writes')) {
      const look = `${button.textContent} ${placeOf(button)}`;
      const last = seen.get(button);
      const sinceMs = last?.look === look ? last.sinceMs : nowMs;
      seen.set(button, { look, sinceMs });
      button.toggleAttribute('data-steady', nowMs - sinceMs >= AIM_MS);
    }
  }
  new MutationObserver(measure).observe(document.body, { subtree: true, childList: true, characterData: true });
  setInterval(measure, MEASURE_INTERVAL_MS);
}

/** Leaves out scrolling, which is how the user reaches a button. */
function placeOf(element: HTMLElement): string {
  let [left, top] = [0, 0];
  for (let each: Element | null = element; each instanceof HTMLElement; each = each.offsetParent) {
    left += each.offsetLeft;
    top += each.offsetTop;
  }
  return `${left},${top}`;
}

/** The browser also counts slower clicks as one series, but those are deliberate, as in a walk through folders. */
const DOUBLE_CLICK_MS_MAX = 300;

/**
 * Treats a double click that starts or ends on a button or link as one click, since people open folders that way. A
 * button with the class `repeats`, such as "Next", counts each click. Text is still selected by a double click.
 */
export function mergeDoubleClicks(): void {
  let first: Element | undefined;
  let pressedAtMs = 0;
  let isRepeat = false;
  function onMouse(event: MouseEvent): void {
    const control = event.composedPath().find(isControl);
    if (event.type === 'mousedown') {
      isRepeat = event.detail > 1 && event.timeStamp - pressedAtMs < DOUBLE_CLICK_MS_MAX;
      pressedAtMs = event.timeStamp;
      if (!isRepeat) first = control;
    }
    // A click by keyboard has a count of 0.
    if (!isRepeat || event.detail === 0) return;
    if (control === first && (!control || control.matches('.repeats'))) return;
    event.preventDefault();
    event.stopPropagation();
  }
  // The press of the button would already move the focus, or select text.
  addEventListener('mousedown', onMouse, { capture: true });
  addEventListener('click', onMouse, { capture: true });
}

const isControl = (target: EventTarget): target is Element => target instanceof Element && target.matches('a, button');
