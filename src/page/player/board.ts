import type { BoardState, EntryBox, NodeRow } from '../lesson/board-state.ts';
import type { ClientState } from '../lesson/client-state.ts';
import type { LabeledMessage } from '../lesson/messages.ts';
import { createElement } from '../view/elements.ts';
import { createButton, type RunCommands } from './button.ts';
import { colorOf, redraw } from './redraw.ts';

/**
 * Renders the logs: one row per node, with its entries as boxes and, below them, its state, pending disk writes and
 * incoming messages. In free play, the writes and messages are buttons.
 */

/** @param isMoving whether time is passing, in which case messages and disk writes would flicker and are left out */
export function renderBoard(
  container: HTMLElement,
  board: BoardState,
  isMoving: boolean,
  run: RunCommands | null,
): void {
  const nodes = board.nodes.map((node) =>
    isMoving ? { ...node, inbox: [], pendingWrites: node.isStalled ? node.pendingWrites : null } : node,
  );
  container.style.setProperty('--columns', String(board.to - board.from + 1));
  redraw(
    container,
    [board.from, board.committed, board.client, nodes, run === null],
    () => [
      ...(board.client === null ? [] : [renderClientRow(board.client)]),
      createElement(
        'small',
        { class: 'wide' },
        'Logs by index. Each entry shows its term, and is filled once known to be committed.',
      ),
      renderIndexRow(board),
      ...nodes.map((node) => renderNodeRow(node, board.from, run)),
    ],
    nextFocusAfter,
  );
}

/** When a focused message is gone, the focus moves to the next one, preferably of the same node or one below. */
function nextFocusAfter(key: string): string[] {
  const row = `[data-id="${Number.parseInt(key, 10)}"]`;
  return [`${row} button.chip`, `${row} ~ * button.chip`, 'button.chip', row];
}

/**
 * Renders the header row of log indexes. Once an entry is committed at an index, it stays underlined in that color.
 */
function renderIndexRow({ from, committed }: BoardState): HTMLElement {
  const cells = committed.map(({ term, isLost }, i) => {
    if (term < 0) return createElement('span', {}, String(from + i));
    const title = `${from + i}@${term} is committed${isLost ? ', but was lost' : ''}`;
    const attributes = { 'data-is': isLost ? 'lost' : 'committed', title, ...colorOf(term) };
    return createElement('span', attributes, String(from + i));
  });
  return createElement('div', { class: 'indexes', 'aria-label': 'Log indexes', role: 'group' }, ...cells);
}

function renderClientRow({ request }: ClientState): HTMLElement {
  const row = createElement('section', { class: 'client-row' }, createElement('h2', {}, 'Client'));
  if (request === null) row.append(createElement('small', {}, 'idle'));
  else
    row.append(
      createElement('span', { class: 'chip' }, `sent ${request.payload} to node ${request.to}`),
      createElement('span', { class: 'chip outcome', 'data-status': request.status }, request.outcome),
    );
  return row;
}

function renderNodeRow(node: NodeRow, from: number, run: RunCommands | null): HTMLElement {
  const { id, role, term, details, state, entryBoxes, progress } = node;
  const heading = createElement(
    'h2',
    {},
    `Node ${id} `,
    createElement('small', { class: 'role', ...colorOf(term) }, role === 'preCandidate' ? 'pre-candidate' : role),
    createElement('small', {}, details),
    ...(progress === null ? [] : [renderProgress(progress)]),
  );
  const log = createElement('div', { class: 'log', role: 'img', 'aria-label': state }, ...entryBoxes.map(renderEntry));
  const attributes = { class: 'node', 'data-role': role, 'data-id': id, 'data-key': `${id}:`, tabindex: -1 };
  return createElement('section', attributes, heading, log, renderMarkers(progress, from), renderPending(node, run));
}

function renderProgress({ nextIndex, matchIndex }: NonNullable<NodeRow['progress']>): HTMLElement {
  const suffix = (): HTMLElement => createElement('span', { class: 'wide' }, 'Index');
  return createElement(
    'small',
    { class: 'progress' },
    'match',
    suffix(),
    ` ${matchIndex} · ▴ next`,
    suffix(),
    ` ${nextIndex}`,
  );
}

/** A bar under the entries up to matchIndex, and an arrow under nextIndex. */
function renderMarkers(progress: NodeRow['progress'], from: number): HTMLElement {
  const markers = createElement('div', { class: 'markers', 'aria-hidden': 'true' });
  const place = (name: string, first: number, last: number): void => {
    if (last < from) return;
    const marker = createElement('span', { class: name });
    marker.style.gridColumn = `${first - from + 1} / ${last - from + 2}`;
    markers.append(marker);
  };
  if (progress !== null) {
    place('match', from, progress.matchIndex);
    place('next', progress.nextIndex, progress.nextIndex);
  }
  return markers;
}

function renderEntry({ term, payload, isOnDisk, isCommitted, isSkipped }: EntryBox): HTMLElement {
  const is = term < 0 ? 'gone' : isCommitted ? 'committed' : 'open';
  return createElement(
    'span',
    { class: 'entry', 'data-is': is, 'data-disk': String(isOnDisk), title: payload, ...colorOf(Math.max(term, 0)) },
    term < 0 ? '' : String(term),
    createElement(isSkipped ? 's' : 'small', { class: 'payload' }, payload),
  );
}

function renderPending(node: NodeRow, run: RunCommands | null): HTMLElement {
  const { unreachableIds, facts, snapshots, reads, isStalled, pendingWrites, inbox, duplicates } = node;
  const chip = (name: string, text: string, attributes = {}): HTMLElement =>
    createElement('span', { class: name, ...attributes }, text);
  return createElement(
    'div',
    { class: 'pending' },
    ...(unreachableIds.length === 0 ? [] : [chip('partition', `× cannot reach ${unreachableIds.join(', ')}`)]),
    ...facts.map((text) => chip('chip fact', text)),
    ...(node.directoryMismatch === null ? [] : [chip('mismatch', `× ${node.directoryMismatch}`)]),
    ...snapshots.map((text) => chip('chip snapshot', text)),
    ...reads.map(({ status, label }) => chip('chip read', label, { 'data-status': status })),
    ...(isStalled || pendingWrites !== null ? [diskChip(node, run)] : []),
    ...inbox.map((message) => messageChip(message, run)),
    ...duplicates.map(({ label, term }) => chip('chip duplicate', `delayed duplicate: ${label}`, colorOf(term))),
  );
}

function diskChip({ id, pendingWrites, isStalled }: NodeRow, run: RunCommands | null): HTMLElement {
  const parts = [isStalled ? 'disk stalled' : '', pendingWrites === null ? '' : `not on disk yet: ${pendingWrites}`];
  const text = parts.filter((part) => part !== '').join(', ');
  if (run === null || pendingWrites === null) return createElement('span', { class: 'chip disk' }, text);
  const attributes = { class: 'chip disk', title: 'Complete the disk write', 'data-key': `${id}:disk` };
  return createButton(attributes, () => run(`disk ${id}`), text);
}

function messageChip(
  { from, to, label, text, tooltip, name, term }: LabeledMessage,
  run: RunCommands | null,
): HTMLElement {
  const attributes = { class: 'chip message', title: tooltip, ...colorOf(term) };
  const caption = `${from} ▸ ${label}`;
  if (run === null) return createElement('span', attributes, caption);
  const dropAttributes = { class: 'lose', 'aria-label': `Drop ${text}`, title: 'Drop this message' };
  return createElement(
    'span',
    { class: 'pair' },
    createButton({ ...attributes, 'data-key': `${to}:deliver ${name}` }, () => run(`deliver ${name}`), caption),
    createButton({ ...dropAttributes, 'data-key': `${to}:drop ${name}` }, () => run(`drop ${name}`), '×'),
  );
}
