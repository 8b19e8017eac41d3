import type { BoardState, EntryBox, InFlightMessage, NodeRow } from '../lesson/board-state.ts';
import { createElement, prefersReducedMotion } from '../view/elements.ts';

/**
 * Renders the lesson board: one row per node, with its log entries as boxes and, below them, its client reads,
 * pending disk writes and incoming messages. In free play, the writes and messages are clickable.
 */

/** Duration of the animation for a new message. */
const MESSAGE_ANIMATION_MS = 450;

/** The number of term colors in learn.css: enough to give each term of a lesson its own. */
const TERM_COLORS = 9;

type RunCommand = (command: string) => void;

export function createBoard(container: HTMLElement): (board: BoardState, runCommand: RunCommand | null) => void {
  let shownMessages = new Set<string>();
  return (board, runCommand) => {
    const focused = document.activeElement instanceof HTMLElement ? document.activeElement.dataset['key'] : undefined;
    container.style.setProperty('--columns', String(board.to - board.from + 1));
    container.replaceChildren(renderIndexRow(board), ...board.nodes.map((node) => renderNodeRow(node, runCommand)));
    animateNewMessages(container, shownMessages);
    shownMessages = new Set([...container.querySelectorAll<HTMLElement>('[data-from]')].map(({ title }) => title));
    if (focused !== undefined) restoreFocus(container, focused);
  };
}

/**
 * Restores keyboard focus after rendering. If the focused button is gone, focus moves to the next message or disk
 * write, preferably of the same node or one below. It never moves to an action button, where pressing Enter twice could
 * start an election.
 */
function restoreFocus(container: HTMLElement, key: string): void {
  const [node] = key.split(':');
  const row = `[data-id="${node}"]`;
  [`[data-key="${key}"]`, `${row} button.chip`, `${row} ~ * button.chip`, 'button.chip', row]
    .map((selector) => container.querySelector<HTMLElement>(selector))
    .find((element) => element !== null)
    ?.focus();
}

/**
 * Renders the header row of log indexes. Once an entry is committed at an index, its term is shown there permanently.
 */
function renderIndexRow({ from, committed }: BoardState): HTMLElement {
  const cells = committed.map(({ term, isLost }, i) => {
    if (term < 0) return createElement('span', {}, String(from + i));
    const attributes = { class: 'entry', 'data-is': isLost ? 'lost' : 'committed', 'data-color': term % TERM_COLORS };
    const text = isLost ? 'committed, then lost' : 'committed';
    return createElement(
      'span',
      { ...attributes, title: text },
      String(from + i),
      createElement('small', {}, `@${term}`),
    );
  });
  return createElement('div', { class: 'indexes' }, createElement('small', {}, 'index'), ...cells);
}

function renderNodeRow(node: NodeRow, runCommand: RunCommand | null): HTMLElement {
  const { id, role, details, state, entryBoxes, inbox, reads, pendingWrites, isStalled, unreachableIds, snapshots } =
    node;
  const name = createElement('h2', {}, `Node ${id} `, ...details.map((text) => createElement('small', {}, text)));
  const log = createElement('div', { class: 'log', role: 'img', 'aria-label': state }, ...entryBoxes.map(renderEntry));
  const disk = isStalled || pendingWrites !== null ? [diskChip(node, runCommand)] : [];
  const pending = createElement(
    'div',
    { class: 'pending' },
    ...(unreachableIds.length === 0
      ? []
      : [createElement('span', { class: 'partition' }, `× cannot reach ${unreachableIds.join(', ')}`)]),
    ...snapshots.map((label) => createElement('span', { class: 'chip snapshot' }, label)),
    ...reads.map(({ status, label }) => createElement('span', { class: 'chip read', 'data-status': status }, label)),
    ...disk,
    ...inbox.map((message) => messageChip(message, id, runCommand)),
  );
  const actionBar = runCommand === null ? [] : [renderActions(node, runCommand)];
  const parts = createElement('div', {}, log, pending, ...actionBar);
  return createElement('section', { class: 'node', 'data-role': role, 'data-id': id, tabindex: -1 }, name, parts);
}

function renderEntry({ term, payload, isOnDisk, isCommitted }: EntryBox): HTMLElement {
  const is = term < 0 ? 'gone' : isCommitted ? 'committed' : 'open';
  const attributes = {
    class: 'entry',
    'data-is': is,
    'data-disk': String(isOnDisk),
    'data-color': Math.max(term, 0) % TERM_COLORS,
  };
  return createElement(
    'span',
    attributes,
    term < 0 ? '' : String(term),
    createElement('small', { class: 'payload' }, payload),
  );
}

function diskChip({ id, pendingWrites, isStalled }: NodeRow, runCommand: RunCommand | null): HTMLElement {
  const text = `disk${isStalled ? ' stalled' : ''}${pendingWrites === null ? '' : `: ${pendingWrites}`}`;
  return runCommand === null || pendingWrites === null
    ? createElement('span', { class: 'chip disk' }, text)
    : createCommandButton(text, `disk ${id}`, id, runCommand, { class: 'chip disk', title: 'Complete the disk write' });
}

function messageChip(
  { from, label, text, name, term }: InFlightMessage,
  to: number,
  runCommand: RunCommand | null,
): HTMLElement {
  const attributes = { class: 'chip', title: text, 'data-from': from, 'data-color': term % TERM_COLORS };
  const caption = `${from} ▸ ${label}`;
  if (runCommand === null) return createElement('span', attributes, caption);
  const dropButton = createCommandButton('×', `drop ${name}`, to, runCommand, {
    class: 'lose',
    'aria-label': `Drop ${text}`,
    title: 'Drop this message',
  });
  return createElement(
    'span',
    { class: 'pair' },
    createCommandButton(caption, `deliver ${name}`, to, runCommand, attributes),
    dropButton,
  );
}

function renderActions(
  { id, role, isStalled, isCutOff, otherNodeIds: others }: NodeRow,
  runCommand: RunCommand,
): HTMLElement {
  const commands: Record<string, string> =
    role === 'down'
      ? { 'Lose disk': `wipe ${id}`, Start: `restart ${id}` }
      : {
          ...(role === 'leader' ? { Write: `propose ${id}`, Heartbeat: `tick ${id} 3` } : {}),
          ...(role === 'leader' ? {} : { 'Time out': `campaign ${id}` }),
          Read: `read ${id}`,
          ...(isStalled ? { 'Resume disk': `unstall ${id}` } : { 'Stall disk': `stall ${id}` }),
          ...(isCutOff ? { Reconnect: 'heal' } : { Isolate: `partition ${id} | ${others.join(' ')}` }),
          Crash: `crash ${id}`,
        };
  // Number the buttons from the end, so that a button and its opposite (crash and start, for example) share a focus
  // key.
  const buttons = Object.entries(commands).map(([label, command], i, { length }) =>
    createCommandButton(label, command, id, runCommand, { class: 'act', 'data-key': `${id}:${length - i}` }),
  );
  return createElement('div', { class: 'actions' }, ...buttons);
}

function createCommandButton(
  label: string,
  command: string,
  node: number,
  runCommand: RunCommand,
  attributes = {},
): HTMLElement {
  const element = createElement('button', { type: 'button', 'data-key': `${node}:${command}`, ...attributes }, label);
  element.addEventListener('click', () => runCommand(command));
  return element;
}

/** Animates each new message moving in from its sender's row. */
function animateNewMessages(container: HTMLElement, shownMessages: ReadonlySet<string>): void {
  if (prefersReducedMotion()) return;
  for (const message of container.querySelectorAll<HTMLElement>('[data-from]')) {
    const sender = container.querySelector(`[data-id="${message.dataset['from']}"]`);
    if (sender === null || shownMessages.has(message.title)) continue;
    const offsetY = sender.getBoundingClientRect().top - message.getBoundingClientRect().top;
    const frames = [
      { transform: `translateY(${offsetY}px)`, opacity: 0 },
      { transform: 'none', opacity: 1 },
    ];
    message.animate(frames, { duration: MESSAGE_ANIMATION_MS, easing: 'ease-out' });
  }
}
