import { type Action, clusterActions, nodeActions, selectableIds, toggleLink } from '../lesson/actions.ts';
import type { Simulation } from '../lesson/simulation.ts';
import { createElement, requireElement } from '../view/elements.ts';
import { createButton, type RunCommands } from './button.ts';
import type { NetworkControls } from './network.ts';
import { redraw } from './redraw.ts';

/** Renders the buttons of free play: those for the whole cluster, and those for the selected node and its links. */
export function renderControls(simulation: Simulation, { selectedId, select, run }: NetworkControls): void {
  const { cluster } = simulation.transcript;
  const forCluster = clusterActions(simulation);
  redraw(requireElement('cluster-actions'), forCluster, () =>
    forCluster.map((action) =>
      renderAction(action, (...commands) => {
        if (action.selects !== undefined && commands.length > 0) select(action.selects);
        run(...commands);
      }),
    ),
  );

  const ids = selectableIds(simulation);
  const forNode = nodeActions(simulation, selectedId);
  const links = ids
    .filter((id) => id !== selectedId)
    .map((id) => ({ id, isCut: cluster.isMessageDropped(selectedId, id) || cluster.isMessageDropped(id, selectedId) }));
  // Acting on a node keeps it selected, even if the selection was only following the leader.
  const runOnNode: RunCommands = (...commands) => {
    select(selectedId);
    run(...commands);
  };
  redraw(requireElement('node-actions'), [selectedId, ids, forNode, links], () => [
    renderGroup(
      'Node',
      ids.map((id) => renderToggle(`Node ${id}`, id, id === selectedId, () => select(id))),
    ),
    renderGroup(
      '',
      forNode.map((action) => renderAction(action, runOnNode)),
    ),
    renderGroup(
      'Cut link to',
      links.map(({ id, isCut }) =>
        renderToggle(`Cut link to node ${id}`, id, isCut, () => runOnNode(toggleLink(selectedId, id, isCut))),
      ),
    ),
  ]);
}

function renderGroup(caption: string, buttons: readonly HTMLElement[]): HTMLElement {
  return createElement(
    'div',
    { class: 'group' },
    ...(caption ? [createElement('small', {}, caption)] : []),
    ...buttons,
  );
}

function renderToggle(label: string, id: number, isPressed: boolean, onClick: () => void): HTMLElement {
  const attributes = { class: 'toggle', 'aria-label': label, 'aria-pressed': String(isPressed), 'data-key': label };
  return createButton(attributes, onClick, String(id));
}

/** An action that is not possible keeps its place and can keep the focus, so it is not `disabled`. */
function renderAction({ key, label, commands }: Action, run: RunCommands): HTMLElement {
  const attributes = { class: 'act', 'data-key': key, 'aria-disabled': String(commands.length === 0) };
  return createButton(attributes, () => run(...commands), label);
}
