/** The number of term colors in learn.css, besides the gray of term 0: enough to give each term of a lesson its own. */
const TERM_COLORS = 9;

export const colorOf = (term: number): { readonly 'data-color': number } => ({
  'data-color': term === 0 ? 0 : 1 + ((term - 1) % TERM_COLORS),
});

const drawnStates = new WeakMap<Element, string>();

/**
 * Replaces a container's children, unless they already show `state`. A running cluster renders many times per second,
 * and a button that is replaced between press and release loses its click. The focus stays on the element with the same
 * `data-key`, or else moves to the first match of `fallbacks`.
 */
export function redraw(
  container: Element,
  state: unknown,
  build: () => readonly (Node | string)[],
  fallbacks: (key: string) => readonly string[] = () => [],
): boolean {
  const serialized = JSON.stringify(state);
  if (drawnStates.get(container) === serialized) return false;
  drawnStates.set(container, serialized);
  const { activeElement } = document;
  const key = container.contains(activeElement) ? activeElement?.getAttribute('data-key') : null;
  container.replaceChildren(...build());
  if (typeof key === 'string') {
    [`[data-key="${CSS.escape(key)}"]`, ...fallbacks(key)]
      .map((selector) => container.querySelector<HTMLElement>(selector))
      .find((element) => element !== null)
      ?.focus({ preventScroll: true });
  }
  return true;
}
