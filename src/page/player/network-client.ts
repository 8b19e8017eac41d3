import type { ClientState, DisplayedRequest } from '../lesson/client-state.ts';
import { createSvg } from '../view/elements.ts';

/** Draws the client at the center of the network diagram, with an arrow each for its request and the response. */

/** Lengths are in the units of the view box. */
const RADIUS = 19;
const NODE_CLEARANCE = 35;
const LANE_OFFSET = 5;
const LABEL_OFFSET = 19;

export interface Point {
  readonly x: number;
  readonly y: number;
}

export function drawClient({ request }: ClientState, pointOf: (id: number) => Point): SVGElement[] {
  const arrows = request === null ? [] : drawArrows(request, pointOf(request.to));
  return [...arrows, createSvg('circle', { r: RADIUS }), createSvg('text', {}, 'client')];
}

function drawArrows({ payload, status, response }: DisplayedRequest, node: Point): SVGElement[] {
  const length = Math.hypot(node.x, node.y);
  const [cos, sin] = [node.x / length, node.y / length];
  const [near, far] = [RADIUS + 3, length - NODE_CLEARANCE];
  const middle = (near + far) / 2;
  /** `path` is drawn as if the node were on the x axis. The label stays upright. */
  const arrow = (name: string, path: string, label: string, offset: number): SVGElement =>
    createSvg(
      'g',
      { class: name },
      createSvg('path', { d: path, transform: `matrix(${cos} ${sin} ${-sin} ${cos} 0 0)` }),
      createSvg('text', { x: middle * cos - offset * sin, y: middle * sin + offset * cos }, label),
    );
  const sent = arrow('request', `M${near} ${LANE_OFFSET}H${far}m-6 -3l6 3l-6 3`, payload, LABEL_OFFSET);
  const fromNode = `M${far} ${-LANE_OFFSET}`;
  switch (status) {
    case 'waiting':
    case 'timedOut':
      return [sent];
    case 'answered':
    case 'refused':
      return [sent, arrow('response', `${fromNode}H${near}m6 -3l-6 3l6 3`, response || 'no', -LABEL_OFFSET)];
    case 'responseLost':
      return [sent, arrow('lost', `${fromNode}H${middle - 10}m-9 -4l8 8m0 -8l-8 8`, 'lost', -LABEL_OFFSET)];
  }
}
