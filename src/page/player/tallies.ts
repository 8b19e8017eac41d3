import type { Tally } from '../lesson/majorities.ts';
import { createElement } from '../view/elements.ts';
import { colorOf, redraw } from './redraw.ts';

/** Renders the majorities that leaders and candidates are waiting for: one disc per voter, filled if it counts. */
export function renderTallies(container: HTMLElement, tallies: readonly Tally[]): void {
  redraw(container, tallies, () =>
    tallies.map(({ title, term, groups, isFromOldTerm, isOwnVotePending }) =>
      createElement(
        'div',
        { class: 'tally', ...colorOf(term) },
        createElement('h2', {}, title),
        ...groups.map((group) => renderGroup(group, isFromOldTerm)),
        ...(isOwnVotePending ? [createElement('small', {}, 'Its own vote counts once it is on disk.')] : []),
      ),
    ),
  );
}

function renderGroup({ name, voters, isMajority }: Tally['groups'][number], isFromOldTerm: boolean): HTMLElement {
  const count = voters.filter(({ counts }) => counts).length;
  const verdict = isMajority && isFromOldTerm ? ', but from an old term' : `: ${isMajority ? 'a' : 'no'} majority`;
  return createElement(
    'p',
    { 'data-majority': String(isMajority && !isFromOldTerm) },
    createElement('small', {}, name),
    ...voters.map(({ id, counts }) =>
      createElement('span', { class: 'voter', 'data-counts': String(counts) }, `${id}`),
    ),
    createElement('small', { class: 'verdict' }, `${count} of ${voters.length}${verdict}`),
  );
}
