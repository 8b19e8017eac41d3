import { capitalize, millisecondsText, nodesText } from '../../base/format.ts';
import type { Outage } from '../model/history.ts';
import type { LeadershipPeriod } from '../model/leadership.ts';
import { createElement } from './elements.ts';

/**
 * Horizontal bands above the charts, on the same time axis, that show which node was the leader, which nodes were
 * unreachable, and whose requests the charts lack.
 */

/** One time span within a band. */
interface TimelineStripSegment {
  readonly fromMs: number;
  readonly toMs: number;
  readonly kind: 'leader' | 'none' | 'away' | 'uncounted';
  readonly text: string;
  /** Secondary text, which is hidden first when the segment is too narrow. */
  readonly detail: string;
  /** The lines of the legend whose totals include this segment. */
  readonly totals: readonly string[];
}

export function leaderSegment({ leader, term, fromMs, toMs }: LeadershipPeriod): TimelineStripSegment {
  if (leader === null) return { fromMs, toMs, kind: 'none', text: 'No leader', detail: '', totals: ['No leader for'] };
  return { fromMs, toMs, kind: 'leader', text: `Node ${leader}`, detail: `term ${term}`, totals: [] };
}

/** @param restarts outages whose length is only an upper bound */
export function outageSegment({ nodes, fromMs, toMs }: Outage, restarts: readonly Outage[]): TimelineStripSegment {
  return {
    fromMs,
    toMs,
    kind: 'away',
    text: capitalize(nodesText(nodes)),
    detail: '',
    totals: nodes.map((id) => `Node ${id} for${restarts.some((each) => each.nodes.includes(id)) ? ' up to' : ''}`),
  };
}

export const uncountedSegment = (period: Outage): TimelineStripSegment => ({
  ...outageSegment(period, []),
  kind: 'uncounted',
});

function summarizeOutages(segments: readonly TimelineStripSegment[]): string[] {
  const totalsMs = new Map<string, number>();
  for (const { totals, fromMs, toMs } of segments)
    for (const text of totals) totalsMs.set(text, (totalsMs.get(text) ?? 0) + toMs - fromMs);
  return [...totalsMs].map(([text, ms]) => `${text} ${millisecondsText(ms)} in total`);
}

/**
 * Creates a band and returns the function that updates it. The band is hidden while it has no segments. A legend adds
 * up the outages, since short segments cannot fit a label.
 */
export function createTimelineStrip(container: HTMLElement, title: string) {
  const band = createElement('div', { class: 'band' });
  const names = createElement('small');
  const strip = createElement(
    'div',
    { class: 'strip' },
    createElement('div', {}, createElement('h3', {}, title), names),
    band,
  );
  container.append(strip);
  return (all: readonly TimelineStripSegment[], fromMs: number, toMs: number) => {
    const segments = all
      .filter((segment) => segment.toMs >= fromMs)
      .map((segment) => ({ ...segment, fromMs: Math.max(segment.fromMs, fromMs) }));
    strip.hidden = segments.length === 0;
    names.replaceChildren(...summarizeOutages(segments).map((text) => createElement('div', {}, text)));
    band.replaceChildren(
      ...segments.map(({ kind, text, detail, ...time }) => {
        const label = createElement('span', {}, text, createElement('small', {}, detail));
        const part = createElement('div', { 'data-kind': kind, title: `${text} ${detail}`.trim() }, label);
        part.style.left = `${(100 * (time.fromMs - fromMs)) / (toMs - fromMs)}%`;
        part.style.width = `${(100 * (time.toMs - time.fromMs)) / (toMs - fromMs)}%`;
        return part;
      }),
    );
  };
}
