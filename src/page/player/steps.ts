import { commandExamples, describeCommand } from '../lesson/command-text.ts';
import { hasDiff, type OutputLine, type Run, type Step } from '../lesson/play.ts';
import { lastSteps, nextScene, type Position } from '../lesson/position.ts';
import { createElement } from '../view/elements.ts';

/** Commands in words, and what came of them: the same lines as in a transcript. */

/** What is to come is there from the beginning, so that the page only gets longer. */
export function renderSteps(position: Position, run: Run): HTMLElement[] {
  const steps = lastSteps(position, run);
  const commands = position.userCommands === null && position.isAtQuestion ? (nextScene(position)?.commands ?? []) : [];
  const upcoming = commands.slice(steps.length).map((command) => ({ command, isRejected: false, lines: null }));
  const violations = steps.flatMap(({ lines }) => lines.flatMap(({ text }) => (text.startsWith('!!') ? [text] : [])));
  // The board shows the state, too, but not what would be in it with the whole code.
  const firstDivergent = steps.find(hasDiff);
  // They would be easy to miss in a long list.
  const list = violations.map((text) => createElement('li', {}, `Broken: ${text.slice(3)}`));
  return [
    ...(list.length === 0 ? [] : [createElement('ul', { class: 'broken' }, ...list)]),
    renderStepList([...steps, ...upcoming].filter((step) => step.command !== 'state' || step === firstDivergent)),
  ];
}

type DisplayedStep = Omit<Step, 'lines'> & { readonly lines: readonly OutputLine[] | null };

export function renderStepList(steps: readonly DisplayedStep[]): HTMLElement {
  const lines = steps.flatMap(({ command, isRejected, lines }) => [
    createElement(
      'li',
      { class: 'command' },
      isRejected ? '' : `${describeCommand(command)} `,
      createElement('code', {}, command),
    ),
    ...(lines?.length === 0 ? [createElement('li', { class: 'quiet' }, 'ok')] : (lines ?? []).map(renderLine)),
  ]);
  return createElement('ol', { class: 'told' }, ...lines);
}

function renderLine({ text, is }: OutputLine): HTMLElement {
  const attributes = {
    'data-is': text.startsWith('!!') ? 'broken' : is,
    ...(text.startsWith('  ') ? { class: 'effect' } : {}),
  };
  return createElement('li', attributes, is === 'gone' ? createElement('del', {}, text.trim()) : text.trim());
}

/** Each command with an example. */
export function renderCommandList(): HTMLElement {
  const items = commandExamples.flatMap((command) => [
    createElement('dt', {}, createElement('code', {}, command)),
    createElement('dd', {}, describeCommand(command)),
  ]);
  return createElement('dl', {}, ...items);
}
