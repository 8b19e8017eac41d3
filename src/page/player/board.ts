import type { BoardState, EntryBox, InFlightMessage, NodeRow } from '../lesson/board-state.ts';
import { createElement, prefersReducedMotion } from '../view/elements.ts';

/**
 * The nodes below each other, with their logs as boxes, and under them what is on its way: writes to the disk, and
 * messages to this node. While the reader plays freely all of that can be pressed.
 */

/** How long a message is seen to fly, in milliseconds. */
const FLIGHT_MS = 450;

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
 * What was pressed is often gone. Then the next message or disk has the focus, of the same node or one below if there
 * is one. It is never another kind of button: who presses Enter twice would start an election.
 */
function restoreFocus(container: HTMLElement, key: string): void {
  const [node] = key.split(':');
  const row = `[data-id="${node}"]`;
  [`[data-key="${key}"]`, `${row} button.chip`, `${row} ~ * button.chip`, 'button.chip', row]
    .map((selector) => container.querySelector<HTMLElement>(selector))
    .find((element) => element !== null)
    ?.focus();
}

/** The numbers of the columns. Where an entry was committed, it stands there for good. */
function renderIndexRow({ from, committed }: BoardState): HTMLElement {
  const cells = committed.map(({ term, isLost }, i) => {
    if (term < 0) return createElement('span', {}, String(from + i));
    const attributes = { class: 'entry', 'data-is': isLost ? 'lost' : 'committed', 'data-colour': term % 6 };
    const text = isLost ? 'was committed, and is lost' : 'is committed';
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
  const { id, role, details, state, boxes, inbox, pendingWrites, isStalled } = node;
  const name = createElement('h2', {}, `Node ${id} `, ...details.map((text) => createElement('small', {}, text)));
  const log = createElement('div', { class: 'log', role: 'img', 'aria-label': state }, ...boxes.map(renderEntry));
  const disk = isStalled || pendingWrites !== null ? [diskChip(node, runCommand)] : [];
  const pending = createElement(
    'div',
    { class: 'under' },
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
    'data-colour': Math.max(term, 0) % 6,
  };
  return createElement(
    'span',
    attributes,
    term < 0 ? '' : String(term),
    createElement('small', { class: 'payload' }, payload),
  );
}

function diskChip({ id, pendingWrites, isStalled }: NodeRow, runCommand: RunCommand | null): HTMLElement {
  const text = `disk${isStalled ? ' hangs' : ''}${pendingWrites === null ? '' : `: ${pendingWrites}`}`;
  return runCommand === null || pendingWrites === null
    ? createElement('span', { class: 'chip disk' }, text)
    : button(text, `disk ${id}`, id, runCommand, { class: 'chip disk', title: 'Let the disk finish' });
}

function messageChip(
  { from, label, text, name, term }: InFlightMessage,
  to: number,
  runCommand: RunCommand | null,
): HTMLElement {
  const attributes = { class: 'chip', title: text, 'data-from': from, 'data-colour': term % 6 };
  const caption = `${from} ▸ ${label}`;
  if (runCommand === null) return createElement('span', attributes, caption);
  const dropButton = button('×', `drop ${name}`, to, runCommand, {
    class: 'lose',
    'aria-label': `Lose ${text}`,
    title: 'Lose it',
  });
  return createElement(
    'span',
    { class: 'pair' },
    button(caption, `deliver ${name}`, to, runCommand, attributes),
    dropButton,
  );
}

function renderActions({ id, role, isStalled, isCutOff, others }: NodeRow, runCommand: RunCommand): HTMLElement {
  const commands: Record<string, string> =
    role === 'down'
      ? { 'Lose its disk': `wipe ${id}`, Start: `restart ${id}` }
      : {
          ...(role === 'leader' ? { Write: `propose ${id}`, 'Heartbeat time': `tick ${id} 3` } : {}),
          ...(role === 'leader' ? {} : { 'Timer runs out': `campaign ${id}` }),
          Read: `read ${id}`,
          ...(isStalled ? { 'Disk goes on': `unstall ${id}` } : { 'Disk hangs': `stall ${id}` }),
          ...(isCutOff ? { Connect: 'heal' } : { 'Cut off': `partition ${id} | ${others.join(' ')}` }),
          Crash: `crash ${id}`,
        };
  // Counted from the end, a button and the one that undoes it have the same place.
  const buttons = Object.entries(commands).map(([label, command], i, { length }) =>
    button(label, command, id, runCommand, { class: 'act', 'data-key': `${id}:${length - i}` }),
  );
  return createElement('div', { class: 'acts' }, ...buttons);
}

function button(label: string, command: string, node: number, runCommand: RunCommand, attributes = {}): HTMLElement {
  const element = createElement('button', { type: 'button', 'data-key': `${node}:${command}`, ...attributes }, label);
  element.addEventListener('click', () => runCommand(command));
  return element;
}

/** New messages come from the row of their sender. */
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
    message.animate(frames, { duration: FLIGHT_MS, easing: 'ease-out' });
  }
}
