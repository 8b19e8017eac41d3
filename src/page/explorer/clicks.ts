/** Keeps a click from acting on something that the user did not aim at. */

/** Longer than it takes to notice a change and hold back a click, and than the default limit for a double click. */
const AIM_MS = 500;
/** Finds the moves that change no element of the document, such as those caused by the editors' shadow trees. */
const MEASURE_INTERVAL_MS = 50;
/** Absorbs the jitter of a hand that clicks the same spot twice. */
const CLEARANCE_PX = 8;

const seen = new WeakMap<HTMLElement, { look: string; sinceMs: number }>();
let lastClicked: DOMRect | undefined;

/**
 * A button with the class `writes` can appear or move by itself, while the user is aiming at something else. It looks
 * disabled, and receives no clicks, until it has had the same label and place for a moment. The keyboard is not
 * affected.
 */
export function guardWrites(): void {
  new MutationObserver(measure).observe(document.body, { subtree: true, childList: true, characterData: true });
  setInterval(measure, MEASURE_INTERVAL_MS);
  const remember = (event: MouseEvent) => {
    lastClicked = event.detail === 0 ? undefined : event.composedPath().find(isControl)?.getBoundingClientRect();
  };
  addEventListener('click', remember, { capture: true });
}

function measure(): void {
  const nowMs = performance.now();
  for (const button of document.querySelectorAll<HTMLElement>('.writes')) {
    const look = lookOf(button);
    const last = seen.get(button);
    const sinceMs = last?.look === look ? last.sinceMs : nowMs;
    seen.set(button, { look, sinceMs });
    button.toggleAttribute('data-steady', nowMs - sinceMs >= AIM_MS);
  }
}

/** Lets a button receive clicks at once, because the user's own input has put it where it is. */
export function markSteady(button: HTMLElement): void {
  seen.set(button, { look: lookOf(button), sinceMs: Number.NEGATIVE_INFINITY });
  measure();
}

/** Shifts a dialog up or down if its buttons would take the place of the control that was just clicked. */
export function avoidLastClick(dialog: HTMLElement, buttons: readonly Element[]): void {
  if (lastClicked === undefined) return;
  const { left, right, top, bottom } = lastClicked;
  const inColumn = buttons
    .map((button) => button.getBoundingClientRect())
    .filter((box) => box.left < right + CLEARANCE_PX && box.right > left - CLEARANCE_PX);
  const upPx = Math.max(...inColumn.map((box) => box.bottom)) + CLEARANCE_PX - top;
  const downPx = bottom + CLEARANCE_PX - Math.min(...inColumn.map((box) => box.top));
  if (upPx > 0 && downPx > 0) dialog.style.translate = `0 ${upPx <= downPx ? -upPx : downPx}px`;
}

const lookOf = (button: HTMLElement) => `${button.textContent} ${placeOf(button)}`;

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
