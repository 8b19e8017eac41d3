import { createElement, createSvg, prefersReducedMotion, remPixels } from './elements.ts';

/**
 * Shared layout and drawing for the space-time diagrams: one lane per node, time running left to right, and labels
 * where they fit.
 */

const REVEAL_ANIMATION_MS = 1_600;
/** This and the following sizes are in rem. */
const LANE_HEIGHT = 3.25;
/** Space above the lanes for labels. */
const HEADER_HEIGHT = 1.5;
const AXIS_HEIGHT = 1.75;
/** Margin at both ends of a lane, so that dots are not clipped. */
const LANE_END_MARGIN_REM = 0.5;
/** Estimated width of one character in a label, slightly above the average. */
const CHAR_WIDTH = 0.42;
const LABEL_GAP = 0.5;

export interface LaneLayout {
  x(ms: number): number;
  /** The vertical center of a node's lane. */
  y(node: number): number;
  readonly width: number;
  /** The y coordinate of the top of the lanes, below the labels. */
  readonly top: number;
  readonly height: number;
  readonly rem: number;
}

/** @param scale maps a time to a horizontal position from 0 to 1 */
export function layoutLanes(nodes: readonly number[], width: number, scale: (ms: number) => number): LaneLayout {
  const rem = remPixels();
  const margin = LANE_END_MARGIN_REM * rem;
  return {
    x: (ms) => margin + scale(ms) * (width - 2 * margin),
    y: (node) => (HEADER_HEIGHT + (nodes.indexOf(node) + 0.5) * LANE_HEIGHT) * rem,
    width,
    top: (HEADER_HEIGHT - 0.1) * rem,
    height: (HEADER_HEIGHT + nodes.length * LANE_HEIGHT) * rem,
    rem,
  };
}

/**
 * Returns two stacked SVG layers: the static lanes and background, and the events, which are revealed by an animation.
 */
export function drawLanes(
  lanes: LaneLayout,
  nodes: readonly number[],
  background: readonly SVGElement[],
  events: readonly SVGElement[],
): SVGElement[] {
  const { width, height, rem, y } = lanes;
  const size = { width, height: height + AXIS_HEIGHT * rem };
  const lines = nodes.map((node) => createSvg('line', { class: 'lane', x1: 0, x2: width, y1: y(node), y2: y(node) }));
  return [createSvg('svg', size, ...lines, ...background), createSvg('svg', { ...size, class: 'events' }, ...events)];
}

/**
 * Returns a function that shows a new diagram in `container`. The diagram is given as a callback that draws it at a
 * certain width, so that it can be redrawn when the container is resized.
 */
export function createDiagramHost(container: Element): (drawAtWidth: (width: number) => SVGElement[]) => void {
  let redraw = () => {};
  new ResizeObserver(() => redraw()).observe(container);
  return (drawAtWidth) => {
    redraw = () => container.replaceChildren(...drawAtWidth(container.clientWidth));
    redraw();
    animateReveal(container);
  };
}

/** Reveals the events from left to right, like a slow-motion replay. */
function animateReveal(container: Element): void {
  if (prefersReducedMotion()) return;
  container.lastElementChild?.animate([{ clipPath: 'inset(0 100% 0 0)' }, { clipPath: 'inset(0 0 0 0)' }], {
    duration: REVEAL_ANIMATION_MS,
    easing: 'linear',
  });
}

export const estimateTextWidth = (text: string, { rem }: Pick<LaneLayout, 'rem'>): number =>
  text.length * CHAR_WIDTH * rem;

/** Draws a label to the right of `x`, or to the left if it would otherwise be clipped. */
export function drawLabel(text: string, x: number, y: number, lanes: LaneLayout): SVGElement {
  const gap = LABEL_GAP * lanes.rem;
  const width = estimateTextWidth(text, lanes);
  if (x + gap + width <= lanes.width) return createSvg('text', { x: x + gap, y }, text);
  const end = x - gap - width >= 0 ? x - gap : lanes.width;
  return createSvg('text', { x: end, y, 'text-anchor': 'end' }, text);
}

/** Draws the time labels below the lanes, skipping any that would overlap or repeat the previous one. */
export function drawAxis(
  times: readonly { readonly x: number; readonly text: string }[],
  lanes: LaneLayout,
): SVGElement[] {
  const y = lanes.height + 1.25 * lanes.rem;
  let freeFrom = Number.NEGATIVE_INFINITY;
  let last = '';
  return times.flatMap(({ x, text }) => {
    const width = estimateTextWidth(text, lanes);
    const left = Math.min(Math.max(0, x - width / 2), lanes.width - width);
    if (left < freeFrom || text === last) return [];
    last = text;
    freeFrom = left + width + LABEL_GAP * lanes.rem;
    const [at, anchor] = left === 0 ? [0, 'start'] : x + width / 2 > lanes.width ? [lanes.width, 'end'] : [x, 'middle'];
    return [createSvg('text', { class: 'tick', x: at, y, 'text-anchor': anchor }, text)];
  });
}

/** Draws a disk write as a thick segment on the node's lane. */
export function drawDiskWrite(node: number, fromMs: number, toMs: number, { x, y }: LaneLayout): SVGElement {
  return createSvg('line', { class: 'disk', x1: x(fromMs), x2: x(toMs), y1: y(node), y2: y(node) });
}

export function drawMessage(
  kind: 'request' | 'response',
  from: { readonly node: number; readonly ms: number },
  to: { readonly node: number; readonly ms: number },
  { x, y }: LaneLayout,
): SVGElement {
  return createSvg('line', { class: kind, x1: x(from.ms), y1: y(from.node), x2: x(to.ms), y2: y(to.node) });
}

export interface LaneLabel {
  readonly id: number;
  /** Determines the label's color. */
  readonly state: 'leader' | 'silent' | '';
  readonly text: string;
}

/** Shows the node names beside their lanes. */
export function showLaneLabels(list: Element, names: readonly LaneLabel[]): void {
  list.replaceChildren(
    ...names.map(({ id, state, text }) =>
      createElement('li', { 'data-state': state }, `Node ${id}`, createElement('small', {}, text)),
    ),
  );
}
