import type { ClusterView } from '../../server/feed/types.ts';
import { headlineOf } from '../model/headline.ts';
import { sentenceOf } from '../model/text.ts';
import { create, elementOf, isCalm, setText } from './elements.ts';

/** The top of the page: the state of the cluster in words, and what is wrong. */

export function showSummary(view: ClusterView): void {
  const { title, detail, tone } = headlineOf(view);
  document.title = `${title.replace(/\.$/, '')} – ${view.cluster}`;
  document.body.dataset['tone'] = tone;
  setText(elementOf('cluster'), view.cluster);
  setText(elementOf('connection-text'), `Live, as node ${view.seenBy} sees it`);
  setText(elementOf('title'), title);
  setText(elementOf('detail'), detail);
  elementOf('others').hidden = true;
  const changes = [
    ...(view.memberChange === '' ? [] : [sentenceOf(view.memberChange)]),
    // A node of 0.1.0 may have taken over from the one that served this page, and says nothing of upgrades.
    ...(view.upgrade ? [sentenceOf(view.upgrade)] : []),
  ];
  showProblems([...view.healthProblems, ...view.warnings], changes);
}

/** @param changes what is under way, in sentences */
function showProblems(problems: readonly string[], changes: readonly string[]): void {
  const items = [
    ...changes.map((change) => create('li', { class: 'change' }, change)),
    ...problems.map((problem) => create('li', {}, sentenceOf(problem))),
  ];
  const list = elementOf('problems');
  // A screen reader says what is added to the list.
  if (items.map(({ textContent }) => textContent).join('') !== list.textContent) list.replaceChildren(...items);
}

/** The node that served the page is gone. `view` is the last one that it sent; null if there was none. */
export function showLost(view: ClusterView | null): void {
  document.title = 'No answer – raftkv';
  stopBeat();
  document.body.dataset['tone'] = 'lost';
  setText(elementOf('connection-text'), 'No connection');
  const node = view === null ? 'The node' : `Node ${view.seenBy}`;
  setText(elementOf('title'), `${node} does not answer.`);
  const others = (view?.nodes ?? []).filter(
    ({ id, reachable, addresses }) => id !== view?.seenBy && reachable && addresses.admin !== '',
  );
  const remedy = others.length > 0 ? ' The other nodes have such a page, too:' : '';
  setText(elementOf('detail'), `This page waits for it, and shows what it said last.${remedy}`);
  const links = others.map(({ id, addresses: { admin } }) =>
    create('a', { href: `${location.protocol}//${admin}/` }, `Node ${id}`, create('small', {}, admin)),
  );
  const list = elementOf('others');
  list.replaceChildren(...links);
  list.hidden = links.length === 0;
  showProblems([], []);
}

/** Shows that a view has come: the dot lights up, and fades until the next. */
export function showBeat(): void {
  if (isCalm()) return;
  stopBeat();
  elementOf('beat').animate([{ opacity: 1 }, { opacity: 0.35 }], {
    duration: 900,
    fill: 'forwards',
    easing: 'ease-out',
  });
}

function stopBeat(): void {
  for (const animation of elementOf('beat').getAnimations()) animation.cancel();
}
