/** Says when a click on a button would not be what the user has aimed at. `button.tsx` disables it for that long. */

/** Longer than it takes to notice a change and hold back a click, and than the default limit for a double click. */
const AIM_MS = 500;
/** Absorbs the jitter of a hand that clicks the same spot twice. */
const CLEARANCE_PX = 8;

const seen = new WeakMap<HTMLElement, { look: string; sinceMs: number }>();
let lastClick: { x: number; y: number; atMs: number; control: Element; box: DOMRect } | undefined;

export function watchClicks(): void {
  function remember({ target, detail, clientX: x, clientY: y }: MouseEvent): void {
    // A click by keyboard has a count of 0.
    const control = detail > 0 && target instanceof Element && target.closest('a, button');
    lastClick = control ? { x, y, atMs: performance.now(), control, box: control.getBoundingClientRect() } : undefined;
  }
  // A second press would take the focus from the field that the first click has put it in. Its click still acts.
  function keepFocus(event: MouseEvent): void {
    const isField = event.target instanceof Element && event.target.closest('input, .code');
    if (event.detail > 1 && lastClick && !isField) event.preventDefault();
  }
  addEventListener('click', remember, { capture: true });
  addEventListener('mousedown', keepFocus, { capture: true });
}

/** Whether a button has taken the place of the control that was just clicked, and would get a double click's rest. */
export function isUnderLastClick(button: HTMLElement): boolean {
  if (!lastClick || lastClick.control === button || performance.now() - lastClick.atMs >= AIM_MS) return false;
  const { x, y } = lastClick;
  const { left, right, top, bottom } = button.getBoundingClientRect();
  return Math.max(left - x, x - right, top - y, y - bottom) < CLEARANCE_PX;
}

/** Whether a button has had the same label and place for a moment. It notices only the changes between two calls. */
export function isSteady(button: HTMLElement): boolean {
  const [look, last, nowMs] = [lookOf(button), seen.get(button), performance.now()];
  const sinceMs = last?.look === look ? last.sinceMs : nowMs;
  seen.set(button, { look, sinceMs });
  return nowMs - sinceMs >= AIM_MS;
}

/** For a button that the user's own input has put where it is. */
export function markSteady(button: HTMLElement): void {
  seen.set(button, { look: lookOf(button), sinceMs: Number.NEGATIVE_INFINITY });
}

/** Shifts a dialog up or down if its buttons would take the place of the control that was just clicked. */
export function avoidLastClick(dialog: HTMLElement): void {
  if (lastClick === undefined) return;
  const { left, right, top, bottom } = lastClick.box;
  const inColumn = [...dialog.querySelectorAll('button')]
    .map((button) => button.getBoundingClientRect())
    .filter((box) => box.left < right + CLEARANCE_PX && box.right > left - CLEARANCE_PX);
  const upPx = Math.max(...inColumn.map((box) => box.bottom)) + CLEARANCE_PX - top;
  const downPx = bottom + CLEARANCE_PX - Math.min(...inColumn.map((box) => box.top));
  if (upPx > 0 && downPx > 0) dialog.style.translate = `0 ${upPx <= downPx ? -upPx : downPx}px`;
}

/** Leaves out scrolling, which is how the user reaches a button. */
function lookOf(button: HTMLElement): string {
  let [left, top] = [0, 0];
  for (let each: Element | null = button; each instanceof HTMLElement; each = each.offsetParent) {
    left += each.offsetLeft;
    top += each.offsetTop;
  }
  return `${button.textContent} ${left},${top}`;
}
