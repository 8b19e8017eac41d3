/**
 * The few ways in which the page changes its document. Text from the cluster is only ever set as text, never as markup.
 */

type Attributes = Readonly<Record<string, string | number>>;

const SVG_NAMESPACE = 'http://www.w3.org/2000/svg';

/** @throws Error if the HTML of the page has no such element */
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

/** Leaves the document alone if nothing changes, so that a selection stays and a screen reader is silent. */
export function setText(element: Element, text: string): void {
  if (element.textContent !== text) element.textContent = text;
}

/** The size of `1rem` in pixels, in which the drawings are measured, as the rest of the page is. */
export const remPixels = (): number => Number.parseFloat(getComputedStyle(document.documentElement).fontSize);

/** Whether the reader has asked for a page on which nothing moves. */
export const prefersReducedMotion = (): boolean => matchMedia('(prefers-reduced-motion: reduce)').matches;

/** A colour of base.css by its name, for what is drawn on a canvas. */
export const themeColor = (name: string): string =>
  getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
