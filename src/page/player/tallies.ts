import type { Tally } from '../lesson/majorities.ts';
import { createElement } from '../view/elements.ts';
import { colorOf, redraw } from './redraw.ts';

/** Renders the majorities that leaders and candidates are waiting for: one disc per voter, filled if it counts. */
export function renderTallies(container: HTMLElement, tallies: readonly Tally[]): void {
  redraw(container, tallies, () =>
    tallies.map(({ title, term, groups }) =>
      createElement(
        'div',
        { class: 'tally', ...colorOf(term) },
        createElement('h2', {}, title),
        ...groups.map(renderGroup),
      ),
    ),
  );
}

function renderGroup({ name, voters, isMajority }: Tally['groups'][number]): HTMLElement {
  const count = voters.filter(({ counts }) => counts).length;
  return createElement(
    'p',
    { 'data-majority': String(isMajority) },
    createElement('small', {}, name),
    ...voters.map(({ id, counts }) =>
      createElement('span', { class: 'voter', 'data-counts': String(counts) }, `${id}`),
    ),
    createElement('small', { class: 'verdict' }, `${count} of ${voters.length}: ${isMajority ? 'a' : 'no'} majority`),
  );
}
