import type { NodeId } from '../../raft/state/types.ts';
import { CLOCK_NODES_MAX } from '../../scenario/cluster-clock.ts';
import type { Simulation } from './simulation.ts';

/** The buttons of free play, each as the commands that it enters. */

export interface Action {
  /** Shared with the action's opposite, such as restarting for crashing, so that the button keeps the focus. */
  readonly key: string;
  readonly label: string;
  /** Empty if the action is not possible now. */
  readonly commands: readonly string[];
  /** The node that the action selects, so that the selection does not move on to the next leader. */
  readonly selects?: NodeId;
}

const LETTERS = 'abcdefghijklmnopqrstuvwxyz';

function action(key: string, label: string, isPossible: boolean, ...commands: readonly string[]): Action {
  return { key, label, commands: isPossible ? commands : [] };
}

export function clusterActions(simulation: Simulation): Action[] {
  const { cluster, stalled } = simulation.transcript;
  const leader = cluster.leader()?.id ?? 0;
  const nodes = [...cluster.nodes.values()];
  const hasTimers = nodes.some(({ core }) => core !== null && core.role !== 'leader');
  const canIsolate = leader > 0 && nodes.length > 1;
  const repairs = [
    ...(cluster.partitions.size > 0 ? ['heal'] : []),
    ...[...stalled].map((id) => `unstall ${id}`),
    ...nodes.flatMap(({ id, core }) => (core === null ? [`restart ${id}`] : [])),
  ];
  return [
    action('write', 'Write a value', leader > 0, `propose ${leader} ${nextValue(simulation)}`),
    { ...action('crash', 'Crash the leader', leader > 0, `crash ${leader}`), selects: leader },
    { ...action('isolate', 'Isolate the leader', canIsolate, isolate(simulation, leader)), selects: leader },
    action('time-out', 'Time out all at once', hasTimers, 'campaign *'),
    action('repair', 'Repair everything', true, ...repairs),
  ];
}

export function nodeActions(simulation: Simulation, id: NodeId): Action[] {
  const { cluster, stalled } = simulation.transcript;
  const { core } = cluster.node(id);
  const isUp = core !== null;
  const isStalled = stalled.has(id);
  return [
    isUp ? action('power', 'Crash', true, `crash ${id}`) : action('power', 'Restart', true, `restart ${id}`),
    core?.role === 'leader'
      ? action('lead', 'Write', true, `propose ${id} ${nextValue(simulation)}`)
      : action('lead', 'Time out', isUp, `campaign ${id}`),
    action('read', 'Read', isUp, `read ${id}`),
    isUp
      ? action('disk', isStalled ? 'Resume disk' : 'Stall disk', true, `${isStalled ? 'unstall' : 'stall'} ${id}`)
      : action('disk', 'Lose disk', true, `wipe ${id}`),
  ];
}

/** The nodes that get buttons. The others are only reachable with commands. */
export const selectableIds = ({ transcript }: Simulation): NodeId[] =>
  [...transcript.cluster.nodes.keys()].slice(0, CLOCK_NODES_MAX);

export const toggleLink = (one: NodeId, other: NodeId, isCut: boolean): string =>
  `${isCut ? 'heal' : 'partition'} ${one} | ${other}`;

function isolate({ transcript }: Simulation, id: NodeId): string {
  return `partition ${id} | ${[...transcript.cluster.nodes.keys()].filter((other) => other !== id).join(' ')}`;
}

/** The letter that was written least recently, so that writes can be told apart. */
function nextValue({ outputs }: Simulation): string {
  const written = outputs.flatMap(({ command }) => /^propose \S+ (.*)/.exec(command)?.[1]?.split(' ') ?? []);
  return [...LETTERS].reduce((best, letter) =>
    written.lastIndexOf(letter) < written.lastIndexOf(best) ? letter : best,
  );
}
