/** Keeps a second click from acting on something that the first click has brought under the pointer. */

let clickedBox: DOMRect | null = null;

/**
 * Ignores the later clicks of a double click that starts or ends on a button or link. A button with the class
 * `repeats`, such as "Next", counts each click that it receives. Text is still selected by a double click.
 */
export function watchClicks(): void {
  let first: Element | undefined;
  function onMouse(event: MouseEvent): void {
    const control = event.composedPath().find(isControl);
    // A click by keyboard has a count of 0.
    if (event.detail <= 1) {
      if (event.type === 'mousedown') first = control;
      else clickedBox = control && event.detail === 1 ? control.getBoundingClientRect() : null;
      return;
    }
    if (control === first && (!control || control.matches('.repeats'))) return;
    event.preventDefault();
    event.stopPropagation();
  }
  // The press of the button would already move the focus, or select text.
  addEventListener('mousedown', onMouse, { capture: true });
  addEventListener('click', onMouse, { capture: true });
}

const isControl = (target: EventTarget): target is Element => target instanceof Element && target.matches('a, button');

/** Moves a dialog up or down if its buttons cover the button that was clicked last, and the window has the space. */
export function avoidLastClick(dialog: HTMLElement): void {
  const buttons = dialog.querySelector('.actions')?.getBoundingClientRect();
  if (!buttons || !clickedBox || clickedBox.right < buttons.left || clickedBox.left > buttons.right) return;
  const up = Math.ceil(buttons.bottom - clickedBox.top);
  const down = Math.ceil(clickedBox.bottom - buttons.top);
  if (up <= 0 || down <= 0) return;
  const { top, bottom } = dialog.getBoundingClientRect();
  if (up <= top) dialog.style.translate = `0 ${-up}px`;
  else if (bottom + down <= innerHeight) dialog.style.translate = `0 ${down}px`;
}
