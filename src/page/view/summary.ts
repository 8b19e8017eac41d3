import { toSentence } from '../../base/format.ts';
import type { ClusterView } from '../../server/feed/types.ts';
import { describeDisconnection, type FeedRefusal } from '../model/disconnection.ts';
import { buildHeadline } from '../model/headline.ts';
import { createElement, prefersReducedMotion, requireElement, setText } from './elements.ts';

/** Renders the top of the live page: the cluster's health summary and its list of problems. */

export function showSummary(view: ClusterView): void {
  const { title, detail, tone } = buildHeadline(view);
  document.title = `${title.replace(/\.$/, '')} – ${view.cluster}`;
  document.body.dataset['tone'] = tone;
  document.body.classList.remove('without-data');
  setText(requireElement('cluster'), view.cluster);
  setText(requireElement('connection-text'), `Live from node ${view.seenBy}`);
  setText(requireElement('title'), title);
  setText(requireElement('detail'), detail);
  requireElement('others').hidden = true;
  const changes = [
    ...(view.memberChange === '' ? [] : [toSentence(view.memberChange)]),
    ...(view.upgrade === '' ? [] : [toSentence(view.upgrade)]),
  ];
  showProblems([...view.healthProblems, ...view.warnings], changes);
}

/** @param changes sentences that describe membership changes and upgrades in progress */
function showProblems(problems: readonly string[], changes: readonly string[]): void {
  const items = [
    ...changes.map((change) => createElement('li', { class: 'change' }, change)),
    ...problems.map((problem) => createElement('li', {}, toSentence(problem))),
  ];
  const list = requireElement('problems');
  // Update the list only if it changed, because screen readers announce every addition.
  if (items.map(({ textContent }) => textContent).join('') !== list.textContent) list.replaceChildren(...items);
}

/** Shows that the feed has ended. `view` is the last view received, or null if there is none to show. */
export function showDisconnected(view: ClusterView | null, refusal: FeedRefusal | null): void {
  document.body.classList.toggle('without-data', view === null);
  setText(requireElement('cluster'), view?.cluster ?? 'raftkv');
  document.title = 'Disconnected – raftkv';
  stopPulse();
  document.body.dataset['tone'] = 'lost';
  setText(requireElement('connection-text'), 'Disconnected');
  const { title, detail, others } = describeDisconnection(view, refusal);
  setText(requireElement('title'), title);
  setText(requireElement('detail'), detail);
  const links = others.map(({ id, addresses: { admin } }) =>
    createElement('a', { href: `${location.protocol}//${admin}/` }, `Node ${id}`, createElement('small', {}, admin)),
  );
  const list = requireElement('others');
  // Each failed attempt renders again, which must not take the focus from a link.
  if (links.map(({ textContent }) => textContent).join('') !== list.textContent) list.replaceChildren(...links);
  list.hidden = links.length === 0;
  showProblems([], []);
}

/** Signals that a view has arrived: the indicator lights up, then fades until the next one. */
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
