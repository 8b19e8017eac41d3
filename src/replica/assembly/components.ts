import { AccessAgreement } from '../access/agreement.ts';
import { LeaderContact } from '../access/contact.ts';
import { LevelUpgrader } from '../admin/level-upgrader.ts';
import { MemberRequests } from '../admin/member-requests.ts';
import { StateCheck, takeOutOfService } from '../admin/state-check.ts';
import { Applier } from '../applying/applier.ts';
import type { ComponentEvents } from '../component.ts';
import type { MutableContext } from '../context.ts';
import { HealthReporter } from '../health/health.ts';
import { LeaderTransfers } from '../leader-transfers.ts';
import { LockRouter } from '../locks/router.ts';
import { Persister } from '../log/persister.ts';
import { Bootstrap } from '../membership/bootstrap.ts';
import { Membership, MetaWriter, RemovalDetector } from '../membership/membership.ts';
import { ConnectedPeers, PeerSelection } from '../membership/peer-selection.ts';
import type { Loop } from '../node-loop.ts';
import { LatencyProber } from '../peers/latency-prober.ts';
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
export function createComponents(context: MutableContext, loop: Loop, bytesSinceSnapshot: number) {
  const view = new StoreView(context.stateMachine);
  const clusterClock = new ClusterClock(context, loop);
  const expiry = new Expiry(context, loop, clusterClock);
  const readGate = new ReadGate(context, loop, expiry);
  const reads = new ReadPath(context, loop, readGate);
  const writes = new WritePath(context, loop);
  const locks = new LockRouter(context, loop);
  const wantsEveryCommit = () => view.hasSubscribers || reads.pendingReadCount > 0;
  const sender = new Sender(context, loop, wantsEveryCommit, clusterClock);
  const transfers = new LeaderTransfers(context, loop);
  const proposals = new ProposalQueue(context, loop, clusterClock, transfers.placement);
  const proposer = new Proposer(context, loop, writes.batches, proposals);
  const stateCheck = new StateCheck(context, loop, (reason) => takeOutOfService(context, loop, reason));
  const applier = new Applier(context, loop, proposer, stateCheck);
  const snapshotter = new Snapshotter(context, loop, applier, bytesSinceSnapshot);
  const connectedPeers = new ConnectedPeers(context, loop);
  const peers = new PeerSelection(context, loop);
  const bootstrap = new Bootstrap(context, loop.core, peers, connectedPeers);
  const metaWriter = new MetaWriter(context, loop);
  return {
    // Standard Raft: persistence, messaging, writes, reads and snapshots.
    persister: new Persister(context, loop, sender),
    sender,
    writes,
    proposer,
    proposals,
    applier,
    reads,
    snapshotter,
    snapshotServer: new SnapshotServer(context, loop),
    fetcher: new SnapshotFetcher(context, loop, applier),
    // Store features beyond Raft: cluster time, item expiration, listings and lock queues.
    clusterClock,
    expiry,
    readGate,
    view,
    locks,
    // Cluster administration and monitoring.
    connectedPeers,
    peers,
    metaWriter,
    membership: new Membership(context, loop, { connectedPeers, peers, bootstrap, metaWriter }),
    access: new AccessAgreement(context, loop, metaWriter),
    contact: new LeaderContact(context, loop, reads),
    removal: new RemovalDetector(context, loop),
    memberRequests: new MemberRequests(context, loop),
    levels: new LevelUpgrader(context, loop),
    stateCheck,
    backups: new Backups(context, loop, snapshotter),
    prober: new LatencyProber(context, loop, transfers),
    transfers,
    health: new HealthReporter(context, loop, bootstrap, connectedPeers),
    monitor: new PeerMonitor(context, loop),
  };
}

export type Components = Readonly<ReturnType<typeof createComponents>>;

/** Returns the components as a list, for broadcasting events to them. */
export function listComponents(components: Components): readonly ComponentEvents[] {
  return Object.values(components);
}
