import type { Configuration, Message, NodeId } from '../raft/state/types.ts';
import { configurationWith } from './configurations.ts';
import { type ClusterOptions, CoreCluster } from './core-cluster.ts';

/** A deterministic cluster with short timeouts for scripted scenarios, and helpers to drive it. */
export const ELECTION_TIMEOUT_TICKS = 10;
export const HEARTBEAT_INTERVAL_TICKS = 3;

/** Without ticks nothing is retried, so `stabilize` only reaches this limit if two nodes exchange messages forever. */
const STABILIZE_ROUNDS_MAX = 1000;

export function configurationOfSize(count: number): Configuration {
  return configurationWith({ voters: Array.from({ length: count }, (_, i) => i + 1) });
}

export function smallCluster(configuration: Configuration, options: Partial<ClusterOptions> = {}): CoreCluster {
  return new CoreCluster({
    configuration,
    electionTimeoutTicks: ELECTION_TIMEOUT_TICKS,
    heartbeatIntervalTicks: HEARTBEAT_INTERVAL_TICKS,
    appendBytesMax: 1000,
    flow: { inflightMessagesMax: 8, inflightBytesMax: 10_000 },
    cacheBytesMax: 1_000_000,
    randomOf: () => () => 0,
    ...options,
  });
}

export function tick(cluster: CoreCluster, id: NodeId, times = 1): void {
  for (let i = 0; i < times; i++) cluster.step(id, { kind: 'tick' });
}

/** Completes disk writes (where `diskWorks`) and delivers messages in order, until every node that `runs` is idle. */
export function stabilize(
  cluster: CoreCluster,
  isLost: (message: Message) => boolean = () => false,
  diskWorks: (id: NodeId) => boolean = () => true,
  runs: (id: NodeId) => boolean = () => true,
): void {
  const ids = [...cluster.nodes.keys()].filter(runs);
  const arrives = ({ to }: Message) => runs(to);
  let rounds = 0;
  for (let moved = true; moved; ) {
    moved = false;
    if (rounds++ > STABILIZE_ROUNDS_MAX) throw new Error('the cluster does not stabilize');
    for (const id of ids) {
      if (diskWorks(id) && cluster.flushDisk(id)) moved = true;
      while (cluster.serveReadBack(id) || cluster.advanceTransfer(id) || cluster.advanceRecovery(id)) moved = true;
    }
    cluster.wire = cluster.wire.filter((message) => !isLost(message));
    if (cluster.wire.some(arrives)) moved = true;
    while (cluster.wire.some(arrives)) cluster.deliver(cluster.wire.findIndex(arrives));
  }
  for (const id of ids) cluster.apply(id);
}
