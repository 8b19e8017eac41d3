import { timeText } from '../../base/format.ts';
import { type Incident, layOutMarkers, type Marker } from '../model/incidents.ts';
import { createElement, remPixels, setText } from './elements.ts';

/** Renders the timeline's incidents twice: as a list of sentences, newest first, and as labels on the time axis. */

/** The width of one label, in rem: enough for "Membership ×10". */
const LABEL_WIDTH = 7;

export function createIncidentStrips(container: HTMLElement) {
  // The list scrolls when it is long, so keyboard users must be able to focus it.
  const list = createElement('ol', { class: 'incidents', tabindex: 0, 'aria-label': 'Incidents' });
  const overflowHint = createElement('small');
  const heading = createElement('div', {}, createElement('h3', {}, 'Incidents'), overflowHint);
  const axis = createElement('div', { class: 'markers' });
  container.append(
    createElement('div', { class: 'strip' }, heading, list),
    createElement('div', { class: 'strip', 'aria-hidden': 'true' }, axis),
  );
  return (incidents: readonly Incident[], fromMs: number, toMs: number) => {
    const items = incidents.toReversed().map(renderItem);
    if (items.length === 0)
      items.push(createElement('li', { class: 'quiet' }, 'None recorded in the last ten minutes.'));
    // Update the list only if it changed, which preserves the user's selection.
    if (items.map(({ textContent }) => textContent).join('') !== list.textContent) list.replaceChildren(...items);
    setText(overflowHint, list.scrollHeight > list.clientHeight ? `Scroll to see all ${incidents.length}` : '');
    const labelMs = ((toMs - fromMs) * LABEL_WIDTH * remPixels()) / axis.clientWidth;
    const visible = incidents.filter(({ atMs }) => atMs >= fromMs);
    const markers = layOutMarkers(visible, labelMs, toMs);
    axis.style.setProperty('--rows', String(Math.max(0, ...markers.map(({ row }) => row + 1))));
    axis.replaceChildren(...markers.map((marker) => renderMarker(marker, (marker.atMs - fromMs) / (toMs - fromMs))));
  };
}

function renderItem({ atMs, kind, text }: Incident): HTMLElement {
  const time = createElement('time', {}, timeText(atMs));
  const label = createElement('strong', { class: 'kind' }, kind);
  return createElement('li', { 'data-incident': kind }, time, ' ', label, ' ', createElement('span', {}, text));
}

/** @param position the marker's place on the time axis, from 0 to 1 */
function renderMarker({ kind, incidents, row, isFlipped }: Marker, position: number): HTMLElement {
  const title = incidents.map(({ atMs, text }) => `${timeText(atMs)}: ${text}`).join('\n');
  const label = createElement('span', { title }, incidents.length === 1 ? kind : `${kind} ×${incidents.length}`);
  const marker = createElement('div', { 'data-incident': kind, class: isFlipped ? 'flipped' : '' }, label);
  marker.style.left = `${100 * Math.min(1, position)}%`;
  marker.style.setProperty('--row', String(row));
  return marker;
}
