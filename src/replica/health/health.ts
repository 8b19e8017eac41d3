import { listed } from '../../base/node-names.ts';
import { detailOf } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type Configuration, NO_NODE, type NodeAddress, type NodeId } from '../../raft/state/types.ts';
import type { InitialCluster } from '../parts.ts';

/**
 * Why the cluster, as this node sees it, can't serve or can't take writes; empty if it can. `lost` are the nodes
 * that say of themselves that they have lost data and have no vote; `standsApart` says why this node takes no part in a
 * cluster, if it takes none.
 */
export function healthProblemOf(core: CoreView, lost: ReadonlySet<NodeId>, standsApart: string): string {
  if (core.diskFull || core.clusterFull) return fullDisk(core);
  if (standsApart !== '') return standsApart;
  return core.leader === NO_NODE ? lostQuorum(core, lost) : '';
}

/** Says also whether writes are refused: the full disk of one node alone stops none. */
function fullDisk({ id, diskFull, clusterFull, leader }: CoreView): string {
  const ownDisk = diskFull ? `the disk of node ${id} is full: its log cannot grow until space is freed` : '';
  const refusal = 'no quorum of nodes has free disk space: writes are refused, reads are served';
  if (clusterFull) return ownDisk === '' ? refusal : `${ownDisk}; ${refusal}`;
  return leader === NO_NODE ? ownDisk : `${ownDisk}; the cluster accepts writes`;
}

/** Names the nodes that have lost data if the intact directories are no quorum; else empty. */
export function lostQuorum(core: CoreView, lost: ReadonlySet<NodeId>): string {
  const { voters, votersOutgoing } = core.configurations.current;
  for (const group of [voters, votersOutgoing]) {
    const without = group.filter((id) => lost.has(id));
    if (group.length === 0 || (group.length - without.length) * 2 > group.length) continue;
    return (
      `${listed(without)} lost data, so no majority of intact directories is left among ${listed(group)}: ` +
      'the cluster stops rather than lose what it acknowledged'
    );
  }
  return '';
}

/** Says where the members take this node to be, if its own configuration file says something else; else empty. */
export function misplacementOf({ id, configurations }: CoreView, { nodes }: InitialCluster): string {
  const own = nodes.find((node) => node.id === id)?.address;
  const known = detailOf(configurations.current, id)?.address ?? null;
  if (own === undefined || known === null || placeOf(own) === placeOf(known)) return '';
  return (
    `the members know node ${id} at ${placeOf(known)}, but its configuration file says ${placeOf(own)}; ` +
    `to tell them: raftkv member update ${id}`
  );
}

function placeOf({ host, clientPort, peerPort, adminPort }: NodeAddress): string {
  return `${host} (ports ${clientPort}, ${peerPort}, ${adminPort})`;
}

/** The change of members that is under way, in words; empty if there is none. */
export function memberChangeOf({ voters, votersOutgoing, learners, details }: Configuration): string {
  if (votersOutgoing.length > 0) return `the voters change from ${listed(votersOutgoing)} to ${listed(voters)}`;
  const joining = details.filter(({ id, joins }) => joins && learners.includes(id));
  return joining
    .map(
      ({ id, replaces }) =>
        `node ${id} receives all data, then it ${replaces === 0 ? 'votes' : `replaces node ${replaces}`}`,
    )
    .join('; ');
}
