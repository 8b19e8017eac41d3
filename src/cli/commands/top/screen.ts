import { bytesText, countText, millisecondsText, rateText, UNKNOWN_PLACEHOLDER } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { buildHeadline } from '../../../page/model/headline.ts';
import { findLeader, totalWrites } from '../../../page/model/history.ts';
import { roleText } from '../../../page/model/node-cells.ts';
import { describeNodeInView } from '../../../server/feed/phase.ts';
import type { ClusterView } from '../../../server/feed/types.ts';
import { wrapLines } from '../../terminal/output.ts';
import { adaptMessage } from '../../terminal/suggested-commands.ts';
import { type Row, renderNodeDetails } from './details.ts';
import { computeMetrics, type Samples } from './metrics.ts';

/** Renders the screen of `raftkv top` as lines of text. The functions are pure, so tests need no terminal. */

export interface Line {
  readonly text: string;
  readonly tone: 'plain' | 'title' | 'head' | 'leader' | 'warning' | 'problem';
}

export interface ScreenState {
  readonly view: ClusterView;
  readonly samples: Samples;
  /** The node whose details are shown; null for none. */
  readonly selectedId: number | null;
  /** Why the view is out of date; empty if it is current. */
  readonly feedError: string;
}

export interface Size {
  readonly columns: number;
  readonly rows: number;
}

export const UNLIMITED_SIZE: Size = { columns: Number.POSITIVE_INFINITY, rows: Number.POSITIVE_INFINITY };

/** More problem lines would push the node table off a small screen. */
const PROBLEMS_SHOWN_MAX = 4;

interface Column {
  readonly header: string;
  /** The minimum width in characters, so that columns do not shift as the numbers change. */
  readonly width: number;
  readonly cell: (row: Row) => string;
}

/** In display order. On a narrow terminal, columns are dropped from the end. */
const COLUMNS: readonly Column[] = [
  { header: 'term', width: 4, cell: ({ node }) => countOrUnknown(node.sample?.term) },
  { header: 'applied', width: 9, cell: ({ node }) => countOrUnknown(node.sample?.appliedIndex) },
  { header: 'lag', width: 5, cell: lagText },
  { header: 'gets/s', width: 6, cell: ({ metrics }) => rateText(metrics.operationsPerSecond?.get ?? null) },
  {
    header: 'writes/s',
    width: 8,
    cell: ({ metrics: { operationsPerSecond: operations } }) => rateText(operations && totalWrites({ operations })),
  },
  { header: 'get p99', width: 7, cell: ({ metrics }) => millisecondsText(metrics.reads.p99) },
  { header: 'write p99', width: 9, cell: ({ metrics }) => millisecondsText(metrics.writes.p99) },
  { header: 'clients', width: 7, cell: ({ node }) => countOrUnknown(node.sample?.connections) },
  { header: 'log', width: 8, cell: ({ node }) => bytesOrUnknown(node.sample?.logBytes) },
  { header: 'snapshot', width: 8, cell: ({ node }) => bytesOrUnknown(node.sample?.snapshotBytes) },
  { header: 'store', width: 8, cell: ({ node }) => bytesOrUnknown(node.sample?.storeBytes) },
  { header: 'disk free', width: 9, cell: ({ node }) => bytesOrUnknown(node.sample?.diskFreeBytes) },
  { header: 'memory', width: 8, cell: ({ node }) => bytesOrUnknown(node.sample?.memoryBytes) },
  { header: 'build', width: 7, cell: ({ node }) => node.sample?.build ?? UNKNOWN_PLACEHOLDER },
];
const COLUMN_GAP = '  ';
/** Wide enough for the common node states. */
const STATE_WIDTH = 11;

export function renderScreen(state: ScreenState, size: Size): Line[] {
  const { view, samples, selectedId } = state;
  const top = [...renderHeader(state, size.columns), { text: '', tone: 'plain' } as const];
  const rows = view.nodes.map((node) => ({ node, view, metrics: computeMetrics(samples, node.id) }));
  const table = renderTable(rows, selectedId, size.columns);
  const rowsAvailable = Math.max(2, size.rows - top.length);
  const selectedRow = rows.find(({ node }) => node.id === selectedId);
  const details: Line[] =
    selectedRow === undefined
      ? []
      : ['', ...renderNodeDetails(selectedRow, size.columns)].map((text) => ({ text, tone: 'plain' }));
  const nodes = scrollTable(table, view.nodes.findIndex(({ id }) => id === selectedId) + 1, rowsAvailable);
  return [...top, ...nodes, ...details]
    .slice(0, size.rows)
    .map(({ text, tone }) => ({ text: truncate(printable(adaptMessage(text)), size.columns), tone }));
}

function renderHeader({ view, feedError }: ScreenState, columnsMax: number): Line[] {
  const { title, detail } = buildHeadline(view);
  const problems = view.healthProblems.map((text): Line => ({ text: `! ${text}`, tone: 'problem' }));
  const warnings = view.warnings.map((text): Line => ({ text: `! ${text}`, tone: 'warning' }));
  const all = [...problems, ...warnings];
  const isShort = all.length <= PROBLEMS_SHOWN_MAX;
  const hidden = all.length - PROBLEMS_SHOWN_MAX + 1;
  const paragraph = (text: string, tone: Line['tone']): Line[] =>
    wrapLines(text.split(' '), ' ', columnsMax).map((line) => ({ text: line, tone }));
  return [
    { text: `${view.cluster}, seen by node ${view.seenBy}: ${title}`, tone: 'title' },
    ...paragraph(detail, 'plain'),
    ...(feedError === '' ? [] : [{ text: `! ${feedError}`, tone: 'problem' } as const]),
    ...(view.memberChange === '' ? [] : [{ text: `Members: ${view.memberChange}`, tone: 'warning' } as const]),
    ...(view.upgrade === '' ? [] : paragraph(`Upgrade: ${view.upgrade}`, 'warning')),
    ...(isShort ? all : all.slice(0, PROBLEMS_SHOWN_MAX - 1)),
    ...(isShort ? [] : [{ text: `! ${hidden} more; see raftkv status`, tone: 'problem' } as const]),
  ];
}

function renderTable(rows: readonly Row[], selectedId: number | null, columnsMax: number): Line[] {
  const names = ['node', ...rows.map(({ node }) => `${node.id === selectedId ? '>' : ' '} ${node.id}`)];
  const states = ['state', ...rows.map(stateText)];
  const columns = [padColumnCells(names, 0, 'left'), padColumnCells(states, STATE_WIDTH, 'left')];
  let width = columnWidthOf(columns[0]) + COLUMN_GAP.length + columnWidthOf(columns[1]);
  for (const { header, width: widthMin, cell } of COLUMNS) {
    const column = padColumnCells([header, ...rows.map(cell)], widthMin, 'right');
    width += COLUMN_GAP.length + columnWidthOf(column);
    if (width > columnsMax) break;
    columns.push(column);
  }
  return names.map((_, i) => ({
    text: columns
      .map((column) => column[i] ?? '')
      .join(COLUMN_GAP)
      .trimEnd(),
    tone: rowStyleOf(rows[i - 1]),
  }));
}

function padColumnCells(cells: readonly string[], widthMin: number, side: 'left' | 'right'): string[] {
  const width = Math.max(widthMin, ...cells.map((cell) => cell.length));
  return cells.map((cell) => (side === 'left' ? cell.padEnd(width) : cell.padStart(width)));
}

const columnWidthOf = (column: readonly string[] | undefined): number => column?.[0]?.length ?? 0;

function rowStyleOf(row: Row | undefined): Line['tone'] {
  if (row === undefined) return 'head';
  const { node, view } = row;
  if (!node.reachable) return describeNodeInView(node, view).phase === 'down' ? 'problem' : 'plain';
  if (node.sample?.ready !== true) return 'warning';
  return node.sample.role === 'leader' ? 'leader' : 'plain';
}

function stateText({ node, view }: Row): string {
  const isBehind = node.reachable && node.sample?.role === 'follower' && !node.sample.ready;
  return isBehind ? 'not ready' : roleText(node, view);
}

function lagText({ node, view }: Row): string {
  const follower = findLeader(view)?.sample?.followers.find(({ id }) => id === node.id);
  return countOrUnknown(follower?.lagEntries);
}

const countOrUnknown = (count: number | undefined): string =>
  count === undefined ? UNKNOWN_PLACEHOLDER : countText(count);
const bytesOrUnknown = (bytes: number | undefined | null): string => (bytes ? bytesText(bytes) : UNKNOWN_PLACEHOLDER);

/** Returns the table's header and as many rows as fit, scrolled so that the row at `selectedIndex` is visible. */
function scrollTable(table: readonly Line[], selectedIndex: number, rowsAvailable: number): Line[] {
  if (table.length <= rowsAvailable) return [...table];
  const from = Math.max(1, selectedIndex - rowsAvailable + 2);
  return [...table.slice(0, 1), ...table.slice(from, from + rowsAvailable - 1)];
}

function truncate(text: string, columnsMax: number): string {
  return text.length <= columnsMax ? text : `${text.slice(0, Math.max(0, columnsMax - 1))}…`;
}
