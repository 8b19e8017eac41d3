import { describeNodeInView } from '../../server/feed/phase.ts';
import type { ClusterView, NodeView } from '../../server/feed/types.ts';
import { buildNodeCells, type Cell, COLUMNS, roleText } from '../model/node-cells.ts';
import { createElement, setText } from './elements.ts';

/** A store or disk is highlighted from this share of its capacity, while there is still time to free space. */
const NEARLY_FULL_RATIO = 0.9;

/**
 * Creates the node table. On narrow screens its rows are displayed as blocks (page.css), which strips their table
 * semantics, so the ARIA roles are set explicitly for screen readers.
 */
export function createNodeTable(container: HTMLElement): (view: ClusterView) => void {
  const body = createElement('tbody', { role: 'rowgroup' });
  const headers = ['Node', ...COLUMNS.map(({ name }) => name)].map((name) =>
    createElement('th', { role: 'columnheader', scope: 'col' }, name),
  );
  const head = createElement('thead', { role: 'rowgroup' }, createElement('tr', { role: 'row' }, ...headers));
  container.append(createElement('table', { role: 'table', 'aria-labelledby': 'nodes-title' }, head, body));
  const rows = new Map<number, Row>();
  return (view) => {
    const ids = view.nodes.map(({ id }) => id);
    if (ids.join() !== [...rows.keys()].join()) {
      rows.clear();
      for (const id of ids) rows.set(id, createRow());
      body.replaceChildren(...[...rows.values()].map(({ element }) => element));
    }
    for (const node of view.nodes) rows.get(node.id)?.show(node, view);
  };
}

interface Row {
  readonly element: HTMLTableRowElement;
  show(node: NodeView, view: ClusterView): void;
}

function createRow(): Row {
  const name = createElement('strong');
  const role = createElement('small');
  const head = createElement('th', { role: 'rowheader', scope: 'row' }, name, role);
  const cells = COLUMNS.map((column) => createCell(column.name));
  const element = createElement('tr', { role: 'row' }, head, ...cells.map((cell) => cell.element));
  return {
    element,
    show(node, view) {
      element.dataset['state'] = stateOf(node, view);
      head.title = node.addresses.client === '' ? '' : `clients: ${node.addresses.client}`;
      head.toggleAttribute('data-attention', Boolean(node.sample?.slowness));
      setText(name, `Node ${node.id}`);
      setText(role, roleText(node, view));
      buildNodeCells(node, view).forEach((cell, i) => {
        cells[i]?.show(cell);
      });
    },
  };
}

/** Selects the style of a row. Only a member that is down is `silent`, which is shown as an alarm. */
function stateOf(node: NodeView, view: ClusterView): string {
  const { phase } = describeNodeInView(node, view);
  if (phase === 'down') return 'silent';
  return node.reachable && !node.pending ? (node.sample?.role ?? 'starting') : phase;
}

function createCell(label: string): { readonly element: HTMLTableCellElement; show(cell: Cell): void } {
  const text = createElement('span', { class: 'value' });
  const meter = createElement('span', { class: 'meter', 'aria-hidden': 'true' }, createElement('span'));
  const detail = createElement('small');
  const element = createElement('td', { role: 'cell', 'data-label': label }, text, meter, detail);
  return {
    element,
    show(cell) {
      setText(text, cell.text);
      setText(detail, cell.detail);
      element.toggleAttribute('data-attention', (cell.fillRatio ?? 0) >= NEARLY_FULL_RATIO);
      meter.hidden = cell.fillRatio === null;
      meter.style.setProperty('--share', String(cell.fillRatio ?? 0));
    },
  };
}
