import type { Message } from '../../raft/state/types.ts';
import { toggleLink } from '../lesson/actions.ts';
import {
  type Link,
  type NetworkNode,
  type NetworkState,
  TIMER_MS_MAX,
  type TravelingMessage,
} from '../lesson/network-state.ts';
import { createSvg, prefersReducedMotion, setText } from '../view/elements.ts';
import type { RunCommands } from './button.ts';
import { drawClient, type Point } from './network-client.ts';
import { colorOf, redraw } from './redraw.ts';

/**
 * Draws the nodes in a ring, each inside its election timer, and the messages that travel between them. In free play a
 * click selects a node, cuts a link or drops a message. Each of these also has a real button, for the keyboard.
 */

/** Lengths are in the units of the view box. */
const WIDTH = 340;
const RING = { radiusX: 128, radiusY: 118 };
/** A flatter ring leaves a phone's screen space for the text and the buttons, but has none for a client. */
const FLAT_RING = { radiusX: 132, radiusY: 72 };
const NODE_RADIUS = 23;
const TIMER_RADIUS = 28;
const LABEL_DISTANCE = 42;
/** Messages keep to the right of their link, so that the two directions do not overlap. */
const LANE_OFFSET = 7;
const LABEL_CHAR_WIDTH = 6;
/** How long a message takes to move into place while time stands still. */
const SEND_ANIMATION_MS = 450;

export interface NetworkControls {
  readonly selectedId: number;
  readonly select: (id: number) => void;
  readonly run: RunCommands;
}

export class NetworkDiagram {
  readonly #svg = createSvg('svg', {
    role: 'img',
    'aria-label': 'The nodes, their election timers and their messages',
  });
  readonly #links = createSvg('g');
  readonly #nodes = createSvg('g');
  readonly #client = createSvg('g', { class: 'client' });
  readonly #messages = createSvg('g');
  readonly #messageElements = new Map<Message, SVGElement>();
  #points = new Map<number, Point>();
  #state: NetworkState = { nowMs: 0, nodes: [], client: null, links: [], messages: [] };
  /** Whether time passes, so that a follower's caption counts down. */
  #isTimed = false;
  #controls: NetworkControls | null = null;

  constructor(container: HTMLElement) {
    this.#svg.append(this.#links, this.#nodes, this.#client, this.#messages);
    container.append(this.#svg);
  }

  /** @param controls null outside free play */
  render(state: NetworkState, isTimed: boolean, controls: NetworkControls | null): void {
    this.#isTimed = isTimed;
    this.#state = state;
    this.#controls = controls;
    this.#layOut();
    const layout = [...this.#points];
    const looks = state.nodes.map(({ timerMs, ...look }) => look);
    redraw(this.#links, [layout, state.links], () => state.links.map((link) => this.#drawLink(link)));
    redraw(this.#nodes, [layout, looks, controls?.selectedId], () => state.nodes.map((node) => this.#drawNode(node)));
    const { client } = state;
    redraw(this.#client, [layout, client], () =>
      client === null ? [] : drawClient(client, (id) => this.#pointOf(id)),
    );
    for (const [key, element] of this.#messageElements) {
      if (state.messages.some((message) => message.key === key)) continue;
      element.remove();
      this.#messageElements.delete(key);
    }
    for (const message of state.messages) if (!this.#messageElements.has(message.key)) this.#addMessage(message);
    this.move(0);
  }

  /** Moves the timers and messages to `fractionMs` after the rendered state, which smooths the steps of the clock. */
  move(fractionMs: number): void {
    for (const [i, { role, isLearner, timerMs }] of this.#state.nodes.entries()) {
      const [, timer, label] = this.#nodes.children[i]?.children ?? [];
      const leftMs = Math.max(0, (timerMs ?? 0) - fractionMs);
      timer?.setAttribute('stroke-dasharray', `${leftMs} ${TIMER_MS_MAX}`);
      const name = role === 'preCandidate' ? 'pre-candidate' : role;
      const countdown = role === 'follower' && this.#isTimed ? `${timerMs} ms` : null;
      if (label !== undefined) setText(label, isLearner ? 'learner' : (countdown ?? name));
    }
    for (const message of this.#state.messages) {
      const element = this.#messageElements.get(message.key);
      if (element === undefined) continue;
      const share = this.#shareTraveled(message, fractionMs);
      element.style.transform = this.#transformAt(message, message.isLost ? Math.min(share, 0.5) : share);
      element.style.opacity = String(message.isLost ? Math.min(1, 2 - 2 * share) : 1);
    }
  }

  #layOut(): void {
    const { nodes, client } = this.#state;
    const { radiusX, radiusY } = client === null && matchMedia('(max-width: 40rem)').matches ? FLAT_RING : RING;
    this.#points = new Map(
      nodes.map(({ id }, i) => {
        const angle = (2 * Math.PI * i) / nodes.length;
        return [id, { x: Math.round(radiusX * Math.sin(angle)), y: Math.round(-radiusY * Math.cos(angle)) }];
      }),
    );
    const margin = LABEL_DISTANCE + 10;
    const bottom = Math.max(0, ...[...this.#points.values()].map(({ y }) => y));
    this.#svg.setAttribute('viewBox', `${-WIDTH / 2} ${-radiusY - margin} ${WIDTH} ${radiusY + bottom + 2 * margin}`);
  }

  #pointOf(id: number): Point {
    return this.#points.get(id) ?? { x: 0, y: 0 };
  }

  #drawLink({ one, other, isCut }: Link): SVGElement {
    const [a, b] = [this.#pointOf(one), this.#pointOf(other)];
    const ends = { x1: a.x, y1: a.y, x2: b.x, y2: b.y };
    const link = createSvg(
      'g',
      { class: 'link', 'data-cut': String(isCut), 'data-link': `${one}-${other}` },
      createSvg('line', { class: 'target', ...ends }),
      createSvg('line', ends),
      ...(isCut ? [createSvg('text', { x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 }, '×')] : []),
    );
    link.addEventListener('click', () => this.#controls?.run(toggleLink(one, other, isCut)));
    return link;
  }

  #drawNode({ id, role, term }: NetworkNode): SVGElement {
    const { x, y } = this.#pointOf(id);
    const isSelected = this.#controls?.selectedId === id;
    const node = createSvg(
      'g',
      { class: 'peer', transform: `translate(${x} ${y})`, 'data-role': role, 'data-peer': id, ...colorOf(term) },
      createSvg('circle', { class: isSelected ? 'halo selected' : 'halo', r: TIMER_RADIUS + 5 }),
      createSvg('circle', { class: 'timer', r: TIMER_RADIUS, pathLength: TIMER_MS_MAX, transform: 'rotate(-90)' }),
      createSvg('text', { class: 'caption', y: y > 0 ? LABEL_DISTANCE : -LABEL_DISTANCE }),
      createSvg('circle', { class: 'body', r: NODE_RADIUS }),
      createSvg('text', { class: 'id', y: -6 }, String(id)),
      createSvg('text', { class: 'term', y: 9 }, `term ${term}`),
    );
    node.addEventListener('click', () => this.#controls?.select(id));
    return node;
  }

  #addMessage(message: TravelingMessage): void {
    const { key, shortLabel, tooltip, term, isResponse, isLost, flight } = message;
    const [width, height] = shortLabel === '' ? [9, 9] : [shortLabel.length * LABEL_CHAR_WIDTH + 10, 16];
    const element = createSvg(
      'g',
      { class: 'packet', 'data-response': String(isResponse), 'data-lost': String(isLost), ...colorOf(term) },
      createSvg('title', {}, tooltip),
      createSvg('circle', { class: 'target', r: 13 }),
      createSvg('rect', { x: -width / 2, y: -height / 2, width, height, rx: height / 2 }),
      createSvg('text', {}, shortLabel),
    );
    // A moving message has left the pointer by the time of a click. Its name changes as older messages arrive.
    element.addEventListener('pointerdown', () => {
      const current = this.#state.messages.find((each) => each.key === key);
      if (current !== undefined && !isLost) this.#controls?.run(`drop ${current.name}`);
    });
    // Labels stay above the dots.
    if (shortLabel === '') this.#messages.prepend(element);
    else this.#messages.append(element);
    this.#messageElements.set(key, element);
    if (flight === null && !prefersReducedMotion())
      element.animate([{ transform: this.#transformAt(message, 0), offset: 0 }], SEND_ANIMATION_MS);
  }

  /** From 0 at the sender to 1 at the receiver. A message that does not move waits in line on its link. */
  #shareTraveled(message: TravelingMessage, fractionMs: number): number {
    const { flight, from, to } = message;
    if (flight !== null && !prefersReducedMotion())
      return (this.#state.nowMs + fractionMs - flight.sentAtMs) / (flight.arrivesAtMs - flight.sentAtMs);
    const line = this.#state.messages.filter((other) => other.from === from && other.to === to);
    return 0.7 - (0.7 * line.indexOf(message)) / Math.max(2, line.length);
  }

  #transformAt({ from, to }: TravelingMessage, share: number): string {
    const [a, b] = [this.#pointOf(from), this.#pointOf(to)];
    const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
    const [unitX, unitY] = [(b.x - a.x) / length, (b.y - a.y) / length];
    const margin = TIMER_RADIUS + 4;
    const along = margin + share * (length - 2 * margin);
    return `translate(${a.x + unitX * along - unitY * LANE_OFFSET}px, ${a.y + unitY * along + unitX * LANE_OFFSET}px)`;
  }
}
