import { commandExamples, describeCommand } from '../lesson/command-text.ts';
import { type CommandResult, hasDiff, type OutputLine, type SimulationRun } from '../lesson/play.ts';
import { type LessonPosition, lastSteps } from '../lesson/position.ts';
import { createElement } from '../view/elements.ts';

/** Renders a list of commands, each with its description and its transcript output. */

/** Renders the steps of the current scene that have run. The upcoming ones would give away the answer. */
export function renderSteps(position: LessonPosition, run: SimulationRun): HTMLElement[] {
  const steps = lastSteps(position, run);
  const violations = steps.flatMap(({ lines }) => lines.flatMap(({ text }) => (text.startsWith('!!') ? [text] : [])));
  // `state` commands are normally hidden because the board shows the state, but keep one if it is the first to show a
  // difference from the unmodified code.
  const firstDivergent = steps.find(hasDiff);
  // List safety violations first, because they are easy to miss in long output.
  const list = violations.map((text) => createElement('li', {}, `Violation: ${text.slice(3)}`));
  return [
    ...(list.length === 0 ? [] : [createElement('ul', { class: 'broken' }, ...list)]),
    renderStepList(steps.filter((step) => step.command !== 'state' || step === firstDivergent)),
  ];
}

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
    'data-is': text.startsWith('!!') ? 'broken' : is,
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
