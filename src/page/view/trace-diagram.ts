import { millisecondsText, timeText } from '../../base/format.ts';
import { describeNodeInView } from '../../server/feed/phase.ts';
import type { ClusterView } from '../../server/feed/types.ts';
import { isLeaderless } from '../model/headline.ts';
import { buildMessageTrace, type FollowerRoundTrip, type MessageTrace } from '../model/message-trace.ts';
import { createSvg, requireElement, setText } from './elements.ts';
import {
  createDiagramHost,
  drawAxis,
  drawDiskWrite,
  drawLabel,
  drawLanes,
  drawMessage,
  estimateTextWidth,
  type LaneLabel,
  type LaneLayout,
  layoutLanes,
  showLaneLabels,
} from './lanes.ts';

/**
 * Draws a `MessageTrace` as a space-time diagram. Each trace stays on screen for a few seconds so that it can be read,
 * or until the user resumes after pausing.
 */

const TRACE_DISPLAY_MS = 5_000;
const AXIS_TICK_COUNT = 4;
const NO_LEADER = 'Every write goes through the leader, so none can commit now.';

export function createTraceDiagram(): (view: ClusterView) => void {
  const showDiagram = createDiagramHost(requireElement('diagram'));
  const pauseButton = requireElement('hold');
  let shown: MessageTrace | null = null;
  let shownAtMs = 0;
  let isPaused = false;
  pauseButton.addEventListener('click', () => {
    isPaused = !isPaused;
    pauseButton.setAttribute('aria-pressed', String(isPaused));
    setText(pauseButton, isPaused ? 'Resume' : 'Pause');
  });

  return (view) => {
    const trace = buildMessageTrace(view);
    const outage = isLeaderless(view) ? NO_LEADER : '';
    setText(
      requireElement('journey-outage'),
      shown && outage ? `${outage} The diagram is from before the outage.` : outage,
    );
    if (isPaused || trace === null || trace.key === shown?.key) return;
    const isSameKind = trace.kind === shown?.kind && trace.leader === shown.leader;
    if (isSameKind && performance.now() - shownAtMs < TRACE_DISPLAY_MS) return;
    shown = trace;
    requireElement('journey').classList.remove('empty');
    shownAtMs = performance.now();
    setText(
      requireElement('journey-title'),
      trace.kind === 'write' ? 'The path of a write' : 'The path of a heartbeat',
    );
    setText(requireElement('journey-time'), `At ${timeText(trace.atMs)}.`);
    setText(requireElement('story'), trace.description);
    showLaneLabels(requireElement('lanes'), laneNames(trace, view));
    const nodes = view.nodes.map(({ id }) => id);
    showDiagram((width) => drawTrace(trace, nodes, width));
  };
}

/**
 * Labels the lanes with each node's state at the time of the trace, because the diagram stays on screen while there is
 * no leader.
 */
function laneNames({ leader, trips }: MessageTrace, view: ClusterView): LaneLabel[] {
  return view.nodes.map((node) => {
    const { id, reachable } = node;
    if (id === leader) return { id, state: 'leader', text: 'leader' };
    const { phase, label } = describeNodeInView(node, view);
    if (reachable || trips.some((trip) => trip.node === id)) return { id, state: '', text: '' };
    return { id, state: phase === 'down' ? 'silent' : '', text: label };
  });
}

function drawTrace(trace: MessageTrace, nodes: readonly number[], width: number): SVGElement[] {
  const { axisEndMs, kind } = trace;
  const lanes = layoutLanes(nodes, width, (ms) => ms / axisEndMs);
  const times = Array.from({ length: AXIS_TICK_COUNT + 1 }, (_, i) => {
    const ms = (axisEndMs * i) / AXIS_TICK_COUNT;
    return { x: lanes.x(ms), text: i === 0 ? '0' : millisecondsText(ms) };
  });
  return drawLanes(lanes, nodes, drawAxis(times, lanes), [
    createSvg('g', { class: kind }, ...drawEvents(trace, lanes)),
  ]);
}

function drawEvents(trace: MessageTrace, lanes: LaneLayout): SVGElement[] {
  const { committedMs, leader, leaderDiskMs, appliedMs, trips } = trace;
  return [
    ...(committedMs === null ? [] : [drawCommitted(committedMs, lanes)]),
    ...trips.flatMap((trip) => drawTrip(trip, leader, lanes)),
    ...(leaderDiskMs === null ? [] : [drawDiskWrite(leader, 0, leaderDiskMs, lanes)]),
    ...drawDiskLabel(trace, lanes),
    createSvg('circle', { class: 'start', cx: lanes.x(0), cy: lanes.y(leader), r: 0.35 * lanes.rem }),
    ...(appliedMs === null ? [] : [drawApplied(leader, appliedMs, lanes)]),
  ];
}

function drawCommitted(committedMs: number, lanes: LaneLayout): SVGElement {
  const { width, top, height, rem } = lanes;
  const at = lanes.x(committedMs);
  return createSvg(
    'g',
    { class: 'committed' },
    createSvg('rect', { x: at, y: top, width: Math.max(0, width - at), height: height - top }),
    createSvg('line', { x1: at, x2: at, y1: top, y2: height }),
    drawLabel(`committed after ${millisecondsText(committedMs)}`, at, rem, lanes),
  );
}

function drawTrip(
  { node, arrivedMs, respondedMs, responseMs }: FollowerRoundTrip,
  leader: number,
  lanes: LaneLayout,
): SVGElement[] {
  return [
    drawMessage('request', { node: leader, ms: 0 }, { node, ms: arrivedMs }, lanes),
    drawDiskWrite(node, arrivedMs, respondedMs, lanes),
    drawMessage('response', { node, ms: respondedMs }, { node: leader, ms: responseMs }, lanes),
  ];
}

/**
 * Labels the leader's disk write, to explain the thick lines. Omitted if the label does not fit before the commit
 * marker.
 */
function drawDiskLabel({ leader, leaderDiskMs, committedMs }: MessageTrace, lanes: LaneLayout): SVGElement[] {
  const text = 'on disk';
  const end = lanes.x(leaderDiskMs ?? 0);
  const fits = end > 2 * estimateTextWidth(text, lanes) && end < lanes.x(committedMs ?? Number.POSITIVE_INFINITY);
  const y = lanes.y(leader) + 1.25 * lanes.rem;
  return fits ? [createSvg('text', { x: end, y, 'text-anchor': 'end' }, text)] : [];
}

/**
 * Marks when the entry was applied. The label goes above the lane, because the leader's disk write may still be in
 * progress.
 */
function drawApplied(node: number, ms: number, lanes: LaneLayout): SVGElement {
  const { x, y, rem } = lanes;
  const circle = createSvg('circle', { cx: x(ms), cy: y(node), r: 0.3 * rem });
  return createSvg('g', { class: 'applied' }, circle, drawLabel('applied', x(ms), y(node) - 0.6 * rem, lanes));
}
