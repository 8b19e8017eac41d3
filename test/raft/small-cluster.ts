import type { Core } from '../../src/raft/state/core.ts';
import type { NodeId } from '../../src/raft/state/types.ts';
import type { CoreCluster } from '../../src/scenario/core-cluster.ts';
import { ELECTION_TIMEOUT_TICKS, stabilize, tick } from '../../src/scenario/small-cluster.ts';

/** What happens to small clusters in tests, beside what a scenario can tell. */
export * from '../../src/scenario/small-cluster.ts';

/** The core of a node that runs. */
export function coreOf(cluster: CoreCluster, id: NodeId): Core {
  const { core } = cluster.node(id);
  if (core === null) throw new Error(`node ${id} is down`);
  return core;
}

/** `id` loses patience, and whatever comes of that happens. */
export function elect(cluster: CoreCluster, id: NodeId): void {
  tick(cluster, id, ELECTION_TIMEOUT_TICKS);
  stabilize(cluster);
}

/** The process of `id` dies, which the others notice. */
export function crash(cluster: CoreCluster, id: NodeId): void {
  cluster.crash(id);
  for (const peer of cluster.nodes.keys()) cluster.step(peer, { kind: 'linkLost', peer: id });
}

/** It starts again, and is linked with the others. */
export function restart(cluster: CoreCluster, id: NodeId): void {
  cluster.start(id);
  for (const peer of cluster.nodes.keys()) {
    if (peer === id) continue;
    cluster.step(peer, { kind: 'linkUp', peer: id });
    cluster.step(id, { kind: 'linkUp', peer });
  }
}
