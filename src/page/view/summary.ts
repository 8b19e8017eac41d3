import type { ClusterView } from '../../server/feed/types.ts';
import { headlineOf } from '../model/headline.ts';
import { toSentence } from '../model/text.ts';
import { createElement, prefersReducedMotion, requireElement, setText } from './elements.ts';

/** The top of the page: the state of the cluster in words, and what is wrong. */

export function showSummary(view: ClusterView): void {
  const { title, detail, tone } = headlineOf(view);
  document.title = `${title.replace(/\.$/, '')} – ${view.cluster}`;
  document.body.dataset['tone'] = tone;
  setText(requireElement('cluster'), view.cluster);
  setText(requireElement('connection-text'), `Live, as node ${view.seenBy} sees it`);
  setText(requireElement('title'), title);
  setText(requireElement('detail'), detail);
  requireElement('others').hidden = true;
  const changes = [
    ...(view.memberChange === '' ? [] : [toSentence(view.memberChange)]),
    // A node of 0.1.0 may have taken over from the one that served this page, and says nothing of upgrades.
    ...(view.upgrade ? [toSentence(view.upgrade)] : []),
  ];
  showProblems([...view.healthProblems, ...view.warnings], changes);
}

/** @param changes what is under way, in sentences */
function showProblems(problems: readonly string[], changes: readonly string[]): void {
  const items = [
    ...changes.map((change) => createElement('li', { class: 'change' }, change)),
    ...problems.map((problem) => createElement('li', {}, toSentence(problem))),
  ];
  const list = requireElement('problems');
  // A screen reader says what is added to the list.
  if (items.map(({ textContent }) => textContent).join('') !== list.textContent) list.replaceChildren(...items);
}

/** The node that served the page is gone. `view` is the last one that it sent; null if there was none. */
export function showDisconnected(view: ClusterView | null): void {
  document.title = 'No answer – raftkv';
  stopPulse();
  document.body.dataset['tone'] = 'lost';
  setText(requireElement('connection-text'), 'No connection');
  const node = view === null ? 'The node' : `Node ${view.seenBy}`;
  setText(requireElement('title'), `${node} does not answer.`);
  const others = (view?.nodes ?? []).filter(
    ({ id, reachable, addresses }) => id !== view?.seenBy && reachable && addresses.admin !== '',
  );
  const remedy = others.length > 0 ? ' The other nodes have such a page, too:' : '';
  setText(requireElement('detail'), `This page waits for it, and shows what it said last.${remedy}`);
  const links = others.map(({ id, addresses: { admin } }) =>
    createElement('a', { href: `${location.protocol}//${admin}/` }, `Node ${id}`, createElement('small', {}, admin)),
  );
  const list = requireElement('others');
  list.replaceChildren(...links);
  list.hidden = links.length === 0;
  showProblems([], []);
}

/** Shows that a view has come: the dot lights up, and fades until the next. */
export function pulseIndicator(): void {
  if (prefersReducedMotion()) return;
  stopPulse();
  requireElement('beat').animate([{ opacity: 1 }, { opacity: 0.35 }], {
    duration: 900,
    fill: 'forwards',
    easing: 'ease-out',
  });
}

function stopPulse(): void {
  for (const animation of requireElement('beat').getAnimations()) animation.cancel();
}
