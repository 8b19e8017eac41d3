import type { ViolationKind } from '../../scenario/violations.ts';
import type { FeedItem } from '../lesson/feed.ts';
import { rules } from '../lesson/rules.ts';
import type { Violation } from '../lesson/simulation.ts';
import { createElement } from '../view/elements.ts';
import { createButton } from './button.ts';
import { showRule } from './code-view.ts';
import { redraw } from './redraw.ts';

/** Renders what has happened: the events, each of which opens its rule, and the checks that failed. */

export function renderFeed(container: HTMLElement, items: readonly FeedItem[], showsTime: boolean): void {
  const tabStop = items.findIndex(({ rule }) => rule !== null);
  redraw(container, [items, showsTime], () =>
    items.map(({ text, rule, atMs }, i) => {
      const time = showsTime ? [createElement('small', {}, `${atMs} ms`)] : [];
      if (rule === null) return createElement('li', {}, ...time, createElement('span', {}, text));
      const attributes = {
        class: 'plain',
        title: `Rule: ${rules[rule].title}`,
        'data-key': `${atMs} ${text}`,
        tabindex: i === tabStop ? 0 : -1,
      };
      return createElement(
        'li',
        {},
        ...time,
        createButton(attributes, () => showRule(rules[rule]), text),
      );
    }),
  );
}

/** The feed is a single tab stop, so that it does not stand between the controls and the nodes. Arrows move within. */
export function moveFocusInFeed(container: HTMLElement, event: KeyboardEvent): void {
  if (event.key !== 'ArrowDown' && event.key !== 'ArrowUp') return;
  event.preventDefault();
  const buttons = [...container.querySelectorAll('button')];
  const index = buttons.findIndex((button) => button.matches(':focus'));
  buttons[index + (event.key === 'ArrowDown' ? 1 : -1)]?.focus();
}

const HEADINGS: Readonly<Record<ViolationKind, string>> = {
  safety: 'A safety property of Raft is violated (Figure 3)',
  linearizability: 'Linearizability is violated (section 8)',
  progress: 'A raftkv invariant is broken. Raft is still safe: only progress suffers',
  invariant: 'A raftkv invariant is broken. This is an early warning, not a property of Figure 3',
};

export function renderViolations(container: HTMLElement, violations: readonly Violation[]): void {
  redraw(container, violations, () =>
    Object.entries(HEADINGS).flatMap(([kind, heading]) => {
      const texts = violations.flatMap((each) => (each.kind === kind ? [createElement('p', {}, each.what)] : []));
      if (texts.length === 0) return [];
      return [createElement('li', { 'data-kind': kind }, createElement('strong', {}, heading), ...texts)];
    }),
  );
}
