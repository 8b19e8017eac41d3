import { millisecondsText, timeText } from '../../base/format.ts';
import type { ClusterView } from '../../server/feed/types.ts';
import { nonlinearTimeScale } from '../model/elastic-time.ts';
import type { Campaign, Election, RoundTrip } from '../model/election.ts';
import { type ElectionPhase, electionPhases } from '../model/election-phases.ts';
import { electionTitle, NO_ELECTION, updateShownElection } from '../model/last-election.ts';
import { createElement, createSvg, requireElement, setText } from './elements.ts';
import {
  createDiagramHost,
  drawAxis,
  drawDiskWrite,
  drawLanes,
  drawMessage,
  estimateTextWidth,
  type LaneLabel,
  type LaneLayout,
  layoutLanes,
  showLaneLabels,
} from './lanes.ts';

/** Draws the last election as a space-time diagram, with its phases numbered in the diagram and explained below it. */

export function createElectionDiagram(): (view: ClusterView) => void {
  const showDiagram = createDiagramHost(requireElement('election-diagram'));
  let shown = NO_ELECTION;
  return (view) => {
    const drawn = shown.election;
    shown = updateShownElection(shown, view);
    const { election, latestTerm } = shown;
    if (election === null) return;
    setText(requireElement('election-title'), electionTitle(election, latestTerm));
    if (election === drawn) return;
    const phases = electionPhases(election);
    const nodes = view.nodes.map(({ id }) => id);
    requireElement('election').hidden = false;
    setText(requireElement('election-time'), `At ${timeText(election.atMs)}.`);
    showLaneLabels(requireElement('election-lanes'), laneNames(election, nodes));
    requireElement('parts').replaceChildren(...phases.map(renderPhase));
    showDiagram((width) => drawElection(election, phases, nodes, width));
  };
}

function renderPhase({ name, fromMs, toMs, text }: ElectionPhase): HTMLElement {
  const duration = createElement('small', {}, millisecondsText(toMs - fromMs));
  return createElement('li', {}, createElement('h3', {}, `${name} `, duration), createElement('p', {}, text));
}

function laneNames({ leader, causes }: Election, nodes: readonly number[]): LaneLabel[] {
  return nodes.map((id) => {
    if (id === leader) return { id, state: 'leader', text: 'new leader' };
    const isOld = causes.some((cause) => cause.leader === id);
    return { id, state: '', text: isOld ? 'old leader' : '' };
  });
}

function eventTimes(election: Election): number[] {
  const { causes, winner, otherCampaigns, firstCampaignMs, electedMs, persistedMs, appends, committedMs } = election;
  const roundTripTimes = ({ sentMs, arrivedMs, respondedMs, responseMs }: RoundTrip) => [
    sentMs,
    arrivedMs,
    respondedMs,
    responseMs ?? respondedMs,
  ];
  const campaignTimes = ({ startMs, candidateMs, requestedMs, preVotes, voteRequests }: Campaign) => [
    ...[startMs, candidateMs ?? startMs, requestedMs ?? startMs],
    ...[...preVotes, ...voteRequests].flatMap(roundTripTimes),
  ];
  return [
    ...[0, firstCampaignMs, electedMs, persistedMs ?? electedMs, committedMs, ...causes.map(({ atMs }) => atMs)],
    ...[winner, ...otherCampaigns].flatMap(campaignTimes),
    ...appends.flatMap(roundTripTimes),
  ];
}

function drawElection(
  election: Election,
  phases: readonly ElectionPhase[],
  nodes: readonly number[],
  width: number,
): SVGElement[] {
  const lanes = layoutLanes(nodes, width, nonlinearTimeScale(eventTimes(election)));
  const times = [...phases.map(({ fromMs }) => fromMs), election.committedMs].map((ms) => ({
    x: lanes.x(ms),
    text: ms === 0 ? '0' : millisecondsText(ms),
  }));
  return drawLanes(
    lanes,
    nodes,
    [
      ...drawTerm(election, lanes),
      ...phases.flatMap((phase, i) => drawPhase(phase, i, lanes)),
      ...drawAxis(times, lanes),
    ],
    drawEvents(election, lanes),
  );
}

/** Shades the part of the diagram after the new leader was elected. */
function drawTerm({ electedMs }: Election, { x, width, top, height }: LaneLayout): SVGElement[] {
  const at = x(electedMs);
  return [createSvg('rect', { class: 'term', x: at, y: top, width: Math.max(0, width - at), height: height - top })];
}

function drawPhase({ name, fromMs, toMs }: ElectionPhase, index: number, lanes: LaneLayout): SVGElement[] {
  const { x, height, rem } = lanes;
  const [from, to] = [x(fromMs), x(toMs)];
  const number = `${index + 1}`;
  const text = estimateTextWidth(`${number} ${name}`, lanes) < to - from ? `${number} ${name}` : number;
  return [
    createSvg('line', { class: 'part', x1: from, x2: from, y1: 0, y2: height }),
    createSvg('text', { class: 'part', x: from + 0.4 * rem, y: rem }, text),
  ];
}

function drawEvents(election: Election, lanes: LaneLayout): SVGElement[] {
  const { leader, causes, otherCampaigns, winner, electedMs, persistedMs, appends, committedMs } = election;
  const { x, y, rem } = lanes;
  const entry = [
    ...appends.flatMap((append) => drawRoundTrip(append, leader, lanes)),
    drawDiskWrite(leader, electedMs, persistedMs ?? committedMs, lanes),
    createSvg('circle', { class: 'start', cx: x(electedMs), cy: y(leader), r: 0.35 * rem }),
    createSvg('circle', { class: 'end', cx: x(committedMs), cy: y(leader), r: 0.3 * rem }),
  ];
  return [
    ...causes.map(({ node, atMs }) => drawCross(x(atMs), y(node), 0.3 * rem)),
    ...otherCampaigns.flatMap((campaign) => drawCampaign(campaign, lanes)),
    ...drawCampaign(winner, lanes),
    createSvg('g', { class: 'write' }, ...entry),
  ];
}

/** Draws the cross that marks when a node lost its leader. */
function drawCross(x: number, y: number, size: number): SVGElement {
  const lines = `M${x - size} ${y - size}l${2 * size} ${2 * size}m0 ${-2 * size}l${-2 * size} ${2 * size}`;
  return createSvg('path', { class: 'cross', d: lines });
}

function drawCampaign(campaign: Campaign, lanes: LaneLayout): SVGElement[] {
  const { node, startMs, candidateMs, requestedMs, preVotes, voteRequests } = campaign;
  const { x, y, rem } = lanes;
  const ownVote = candidateMs === null ? [] : [drawDiskWrite(node, candidateMs, requestedMs ?? candidateMs, lanes)];
  const start = createSvg('circle', { class: 'start', cx: x(startMs), cy: y(node), r: 0.35 * rem });
  return [
    createSvg(
      'g',
      { class: 'heartbeat' },
      ...preVotes.flatMap((roundTrip) => drawRoundTrip(roundTrip, node, lanes)),
      start,
    ),
    createSvg(
      'g',
      { class: 'write' },
      ...voteRequests.flatMap((roundTrip) => drawRoundTrip(roundTrip, node, lanes)),
      ...ownVote,
    ),
  ];
}

function drawRoundTrip(
  { node, sentMs, arrivedMs, respondedMs, responseMs, isGranted }: RoundTrip,
  from: number,
  lanes: LaneLayout,
): SVGElement[] {
  const lines = [
    drawMessage('request', { node: from, ms: sentMs }, { node, ms: arrivedMs }, lanes),
    drawDiskWrite(node, arrivedMs, respondedMs, lanes),
    ...(responseMs === null
      ? []
      : [drawMessage('response', { node, ms: respondedMs }, { node: from, ms: responseMs }, lanes)]),
  ];
  return [createSvg('g', { class: isGranted ? 'yes' : 'no' }, ...lines)];
}
