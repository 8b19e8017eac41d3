import { HARM_MARKER } from '../../scenario/violations.ts';
import { commandExamples, describeCommand } from '../lesson/command-text.ts';
import type { CommandResult, OutputLine } from '../lesson/play.ts';
import { createElement } from '../view/elements.ts';

/** Renders a list of commands, each with its description and its transcript output. */

export function renderStepList(steps: readonly CommandResult[]): HTMLElement {
  const lines = steps.flatMap(({ command, isRejected, lines }) => [
    createElement(
      'li',
      { class: 'command' },
      isRejected ? '' : `${describeCommand(command)} `,
      createElement('code', {}, command),
    ),
    ...(lines.length === 0 ? [createElement('li', { class: 'quiet' }, 'ok')] : lines.map(renderLine)),
  ]);
  return createElement('ol', { class: 'step-list' }, ...lines);
}

function renderLine({ text, is }: OutputLine): HTMLElement {
  const attributes = {
    'data-is': is !== 'gone' && text.startsWith(HARM_MARKER) ? 'broken' : is,
    ...(text.startsWith('  ') ? { class: 'effect' } : {}),
  };
  return createElement('li', attributes, is === 'gone' ? createElement('del', {}, text.trim()) : text.trim());
}

/** Renders the command reference, with an example of each command. */
export function renderCommandList(): HTMLElement {
  const items = commandExamples.flatMap((command) => [
    createElement('dt', {}, createElement('code', {}, command)),
    createElement('dd', {}, describeCommand(command)),
  ]);
  return createElement('dl', {}, ...items);
}
