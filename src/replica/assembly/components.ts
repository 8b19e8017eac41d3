import { Applier } from '../applying/applier.ts';
import type { ComponentEvents } from '../component.ts';
import { HealthReporter } from '../health/health.ts';
import { LeaderTransfers } from '../leader-transfers.ts';
import { Persister } from '../log/persister.ts';
import { Bootstrap } from '../membership/bootstrap.ts';
import { Membership, MetaWriter, RemovalDetector } from '../membership/membership.ts';
import { ConnectedPeers, PeerSelection } from '../membership/peer-selection.ts';
import type { Loop } from '../node-loop.ts';
import { LevelUpgrader } from '../operators/level-upgrader.ts';
import { MemberRequests } from '../operators/member-requests.ts';
import { StateCheck, takeOutOfService } from '../operators/state-check.ts';
import type { MutableContext } from '../parts.ts';
import { PeerMonitor } from '../peers/peer-monitor.ts';
import { Sender } from '../peers/sender.ts';
import { ReadGate } from '../reads/read-gate.ts';
import { ReadPath } from '../reads/read-path.ts';
import { Backups } from '../snapshots/backup.ts';
import { SnapshotFetcher } from '../snapshots/fetcher.ts';
import { SnapshotServer } from '../snapshots/server.ts';
import { Snapshotter } from '../snapshots/snapshotter.ts';
import { StoreView } from '../store-view.ts';
import { ClusterClock } from '../time/cluster-clock.ts';
import { Expiry } from '../time/expiry.ts';
import { ProposalQueue } from '../writes/proposal-queue.ts';
import { Proposer } from '../writes/proposer.ts';
import { WritePath } from '../writes/write-path.ts';

/**
 * Creates and wires all components of a replica. The constructor arguments after the context and the loop show the
 * dependencies between components.
 *
 * @param bytesSinceSnapshot size of the log after the newest snapshot
 */
export function createComponents(parts: MutableContext, loop: Loop, bytesSinceSnapshot: number) {
  const view = new StoreView(parts.stateMachine);
  const clusterClock = new ClusterClock(parts, loop);
  const sender = new Sender(parts, loop, () => view.hasSubscribers, clusterClock);
  const expiry = new Expiry(parts, loop, clusterClock);
  const readGate = new ReadGate(parts, loop, expiry);
  const transfers = new LeaderTransfers(parts, loop);
  const proposals = new ProposalQueue(parts, loop, clusterClock, transfers.placement);
  const writes = new WritePath(parts, loop);
  const proposer = new Proposer(parts, loop, writes.batches, proposals);
  const stateCheck = new StateCheck(parts, loop, (reason) => takeOutOfService(parts, loop, reason));
  const applier = new Applier(parts, loop, proposer, stateCheck);
  const snapshotter = new Snapshotter(parts, loop, applier, bytesSinceSnapshot);
  const connectedPeers = new ConnectedPeers(parts, loop);
  const peers = new PeerSelection(parts, loop);
  const bootstrap = new Bootstrap(parts, loop.core, peers, connectedPeers);
  const metaWriter = new MetaWriter(parts, loop);
  return {
    // Standard Raft: persistence, messaging, writes, reads and snapshots.
    persister: new Persister(parts, loop, sender),
    sender,
    writes,
    proposer,
    proposals,
    applier,
    reads: new ReadPath(parts, loop, readGate),
    snapshotter,
    snapshotServer: new SnapshotServer(parts, loop),
    fetcher: new SnapshotFetcher(parts, loop, applier),
    // Store features beyond Raft: cluster time, item expiration and listings.
    clusterClock,
    expiry,
    readGate,
    view,
    // Cluster administration and monitoring.
    connectedPeers,
    peers,
    metaWriter,
    membership: new Membership(parts, loop, { connectedPeers, peers, bootstrap, metaWriter }),
    removal: new RemovalDetector(parts, loop),
    memberRequests: new MemberRequests(parts, loop),
    levels: new LevelUpgrader(parts, loop),
    stateCheck,
    backups: new Backups(parts, loop, snapshotter),
    transfers,
    health: new HealthReporter(parts, loop, bootstrap, connectedPeers),
    monitor: new PeerMonitor(parts, loop),
  };
}

export type Components = Readonly<ReturnType<typeof createComponents>>;

/** Returns the components as a list, for broadcasting events to them. */
export function listComponents(components: Components): readonly ComponentEvents[] {
  return Object.values(components);
}
