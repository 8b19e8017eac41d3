/** DOM helpers shared by all pages. Text from the cluster is always inserted as text, never as markup. */

type Attributes = Readonly<Record<string, string | number>>;

const SVG_NAMESPACE = 'http://www.w3.org/2000/svg';

/** @throws Error if the page has no element with this id */
export function requireElement(id: string): HTMLElement {
  const found = document.getElementById(id);
  if (found === null) throw new Error(`the page has no element #${id}`);
  return found;
}

export function createElement<K extends keyof HTMLElementTagNameMap>(
  tag: K,
  attributes: Attributes = {},
  ...children: readonly (Node | string)[]
): HTMLElementTagNameMap[K] {
  return populate(document.createElement(tag), attributes, children);
}

export function createSvg(
  tag: string,
  attributes: Attributes = {},
  ...children: readonly (Node | string)[]
): SVGElement {
  return populate(document.createElementNS(SVG_NAMESPACE, tag), attributes, children);
}

function populate<E extends Element>(element: E, attributes: Attributes, children: readonly (Node | string)[]): E {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/**
 * Sets an element's text only if it changed, which preserves the user's selection and avoids screen reader
 * announcements.
 */
export function setText(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** The size of `1rem` in pixels. Diagrams are measured in rem, like the rest of the page. */
export const remPixels = (): number => Number.parseFloat(getComputedStyle(document.documentElement).fontSize);

export const prefersReducedMotion = (): boolean => matchMedia('(prefers-reduced-motion: reduce)').matches;

/** Returns the value of a color variable from base.css, for drawing on a canvas. */
export const themeColor = (name: string): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
