import type uPlot from 'uplot';
import { nodesText, timeText } from '../../base/format.ts';
import type { ClusterView, NodeSample } from '../../server/feed/types.ts';
import { backfillHistory, type HistoriesByNode, recordNodeHistories } from '../model/backfill.ts';
import { isLeaderless } from '../model/headline.ts';
import { EMPTY_HISTORY, HISTORY_WINDOW_MS, type History, type HistoryPoint, recordView } from '../model/history.ts';
import {
  type Incident,
  listFreezes,
  listIncidents,
  listLeaderless,
  NO_REPORTS,
  recordIncidents,
} from '../model/incidents.ts';
import {
  findOutages,
  findUncounted,
  type LeadershipsByNode,
  leadershipsBetween,
  mergeLeaderships,
  recordLeaderships,
} from '../model/leadership.ts';
import { createTimelineStrip, leaderSegment, outageSegment, uncountedSegment } from './bands.ts';
import { CHARTS, type Chart } from './charts.ts';
import { createElement, requireElement, setText } from './elements.ts';
import { createIncidentStrips } from './incident-strips.ts';
import { createPlot } from './plot.ts';

/** The timeline of the last ten minutes: incidents, leadership, outages and a stack of charts on one time axis. */

/**
 * Minimum visible range. The range starts this short and grows, so that the first points are not squeezed against the
 * edge.
 */
const VISIBLE_RANGE_MS_MIN = 60_000;
const HOVER_HINT = 'Point at a chart to see its values at that time.';

export function createTimeline() {
  const container = requireElement('strips');
  let history: History = EMPTY_HISTORY;
  let leaderships: LeadershipsByNode = new Map();
  let elections: NodeSample['elections'] = [];
  let reports = NO_REPORTS;
  let incidents: readonly Incident[] = [];
  let nowMs = 0;
  let leaderlessSinceMs: number | null = null;
  let pasts: HistoriesByNode = new Map();
  let voters: ClusterView['voters'] = [];
  let hovered: number | null = null;

  const fromMs = () =>
    Math.max(nowMs - HISTORY_WINDOW_MS, Math.min(history.points[0]?.atMs ?? nowMs, nowMs - VISIBLE_RANGE_MS_MIN));
  const secondsAgo = (atMs: number) => (atMs - nowMs) / 1000;
  const showIncidents = createIncidentStrips(container);
  const showLeaders = createTimelineStrip(container, 'Leader');
  const showOutages = createTimelineStrip(container, 'Unreachable');
  const showUncounted = createTimelineStrip(container, 'Requests not counted');
  const charts = CHARTS.map((chart, i) => {
    const { element, plotContainer, show } = createChartRow(chart);
    container.append(element);
    const plot = createPlot(plotContainer, {
      chart,
      hasTimeLabels: i === CHARTS.length - 1,
      incidentTimes: () => incidents.map(({ atMs }) => secondsAgo(atMs)),
      fromSeconds: () => secondsAgo(fromMs()),
      onHover(index) {
        hovered = index;
        showValues();
      },
    });
    return { chart, plot, show };
  });
  const showValues = () => {
    const point = history.points[hovered ?? history.points.length - 1];
    for (const { show } of charts) show(point);
    const isPast = point !== undefined && hovered !== null;
    setText(requireElement('moment'), isPast ? `At ${timeText(point.atMs)}.` : HOVER_HINT);
  };
  const show = () => {
    const sinceMs = nowMs - HISTORY_WINDOW_MS;
    const outages = listLeaderless(elections, sinceMs, leaderlessSinceMs);
    incidents = [...listIncidents(reports, elections, sinceMs), ...outages].sort((a, b) => a.atMs - b.atMs);
    const xs = history.points.map(({ atMs }) => secondsAgo(atMs));
    for (const { chart, plot } of charts) {
      plot.setData([xs, ...chart.series.map(({ value }) => history.points.map(value))]);
    }
    const [from, to] = [fromMs(), nowMs];
    showIncidents(incidents, from, to);
    showLeaders(leadershipsBetween(elections, from, to).map(leaderSegment), from, to);
    const downtimes = findOutages(history.points, [...listFreezes(reports), ...history.restarts]);
    showOutages(
      downtimes.map((outage) => outageSegment(outage, history.restarts)),
      from,
      to,
    );
    showUncounted(findUncounted(history.points).map(uncountedSegment), from, to);
    showValues();
  };
  connectSlider(charts[0]?.plot, () => history.points[hovered ?? history.points.length - 1]);
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', show);
  addEventListener('resize', show);
  // Redraw once the font has loaded, because text already drawn on a canvas keeps the fallback font.
  void document.fonts.ready.then(show);

  return {
    show,
    /** Records a view. Call for every view, even while the page is hidden. */
    record(view: ClusterView) {
      nowMs = view.atMs;
      leaderlessSinceMs = isLeaderless(view) ? (leaderlessSinceMs ?? nowMs) : null;
      history = recordView(history, view);
      const updatedPasts = recordNodeHistories(pasts, view);
      // A new node receives the pasts of its peers before it knows the voters.
      if (updatedPasts !== pasts || view.voters.join() !== voters.join())
        history = backfillHistory(history, updatedPasts, view.voters, view.learners);
      pasts = updatedPasts;
      voters = view.voters;
      leaderships = recordLeaderships(leaderships, view, nowMs - HISTORY_WINDOW_MS);
      reports = recordIncidents(reports, view, nowMs - HISTORY_WINDOW_MS, elections[0]?.term ?? 0);
      elections = mergeLeaderships(leaderships, listFreezes(reports), voters);
    },
  };
}

function createChartRow({ title, series, format }: Chart) {
  const values = series.map(() => createElement('dd'));
  const names = series.map(({ name, color, isThin }) =>
    createElement('dt', { 'data-color': color, class: isThin ? 'thin' : '' }, name),
  );
  const list = createElement('dl', {}, ...names.flatMap((name, i) => [name, values[i] ?? '']));
  const plotContainer = createElement('div', { class: 'plot', 'aria-hidden': 'true' });
  return {
    element: createElement(
      'div',
      { class: 'strip' },
      createElement('div', {}, createElement('h3', {}, title), list),
      plotContainer,
    ),
    plotContainer,
    show(point: HistoryPoint | undefined) {
      series.forEach(({ value }, i) => {
        const element = values[i];
        if (element) setText(element, format(point === undefined ? null : value(point)));
      });
    },
  };
}

/** Connects the slider that lets keyboard and screen reader users move the chart cursor and hear the values. */
function connectSlider(plot: uPlot | undefined, hovered: () => HistoryPoint | undefined): void {
  const slider = requireElement('slider');
  if (plot === undefined || !(slider instanceof HTMLInputElement)) return;
  const move = (seconds: number) => {
    const left = seconds === 0 ? -1 : plot.valToPos(seconds, 'x');
    plot.setCursor({ left, top: left < 0 ? -1 : 0 });
    const point = hovered();
    if (point !== undefined) slider.setAttribute('aria-valuetext', screenReaderText(point));
  };
  slider.addEventListener('input', () => move(slider.valueAsNumber));
  slider.addEventListener('blur', () => {
    slider.value = '0';
    move(0);
  });
}

function screenReaderText(point: HistoryPoint): string {
  const values = CHARTS.flatMap(({ series, format }) =>
    series.map(({ name, value }) => `${name} ${format(value(point))}`),
  );
  const lack = point.uncounted.length === 0 ? [] : [`not counting the requests of ${nodesText(point.uncounted)}`];
  return `${timeText(point.atMs)}: ${[...values, ...lack].join(', ')}`;
}
