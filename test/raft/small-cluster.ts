import type { Core } from '../../src/raft/state/core.ts';
import type { NodeId } from '../../src/raft/state/types.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import { ELECTION_TIMEOUT_TICKS, stabilize, tick } from '../../src/scenario/small-cluster.ts';

/** The scenario helpers for small clusters, plus some that only tests need. */
export * from '../../src/scenario/small-cluster.ts';

/** Returns the core of a running node. */
export function coreOf(cluster: CoreCluster, id: NodeId): Core {
  const { core } = cluster.node(id);
  if (core === null) throw new Error(`node ${id} is down`);
  return core;
}

/** Expires the node's election timer and stabilizes the cluster. */
export function elect(cluster: CoreCluster, id: NodeId): void {
  tick(cluster, id, ELECTION_TIMEOUT_TICKS);
  stabilize(cluster);
}

/** Crashes a node, and reports the lost connection to its peers. */
export function crash(cluster: CoreCluster, id: NodeId): void {
  cluster.crash(id);
  for (const peer of cluster.nodes.keys()) cluster.step(peer, { kind: 'linkLost', peer: id });
}

/** Restarts a node and reconnects it to its peers. */
export function restart(cluster: CoreCluster, id: NodeId): void {
  cluster.start(id);
  for (const peer of cluster.nodes.keys()) {
    if (peer === id) continue;
    cluster.step(peer, { kind: 'linkUp', peer: id });
    cluster.step(id, { kind: 'linkUp', peer });
  }
}
