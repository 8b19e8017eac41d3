import { createElement } from '../view/elements.ts';

/** Enters commands in free play. */
export type RunCommands = (...commands: readonly string[]) => void;

export function createButton(
  attributes: Readonly<Record<string, string | number>>,
  onClick: () => void,
  ...children: readonly (Node | string)[]
): HTMLButtonElement {
  const button = createElement('button', { type: 'button', ...attributes }, ...children);
  button.addEventListener('click', onClick);
  return button;
}
