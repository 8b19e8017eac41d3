// Chooses which nodes the transport connects to and at which addresses, and tracks what connected peers report about
// their data directories.

import { isDeepStrictEqual } from 'node:util';
import { configuredDirectoryIdOf } from '../../raft/eligibility.ts';
import { findMemberDetail, members } from '../../raft/state/configuration.ts';
import {
  type ClusterId,
  type Configuration,
  NO_CLUSTER,
  NO_NODE,
  type NodeAddress,
  type NodeId,
} from '../../raft/state/types.ts';
import type { PeerAddress } from '../../transport/types.ts';
import { Component, type PeerHello } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import type { LifecycleMessage, MembersUpdate } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import { invitationIn } from './restored-node.ts';

/**
 * After this many election timeouts without a leader, a member also dials the nodes in its configuration file. This is
 * longer than several split votes take, so that an ordinary election opens no extra connections.
 */
const ISOLATED_AFTER_ELECTION_TIMEOUTS = 10;

/**
 * Chooses the nodes to stay connected to: the members of every configuration that could still take effect, plus any
 * members that peers report after this node has been offline. A node that has had no leader for a long time also dials
 * the nodes in its configuration file, since all members it knew may have been replaced.
 *
 * A removed member stays connected until its removal is committed. Its connections are then closed, and new ones
 * refused, with a reason that tells it about the removal.
 *
 * Dialing alternates between a node's address in `cluster.json` and its address in the log until one works. Either can
 * be outdated: the file after `raftkv member update`, or the log after all addresses were changed in the file. The
 * handshake refuses a node with an unexpected id, so a wrong address only costs time.
 *
 * Preferring the newer address would force operators to version their edits. `test/cluster/pods.long.test.ts` tests
 * changing addresses.
 */
export class PeerSelection extends Component<ContextWithMutable<'transport'>> {
  /**
   * Whether this node has had no leader for `ISOLATED_AFTER_ELECTION_TIMEOUTS`, so that it may have missed membership
   * changes.
   */
  isIsolated = false;
  #leaderlessSinceMs: number | null = null;
  /** The arguments of the last `transport.setPeers` call. */
  #lastPeerList: { readonly wanted: PeerAddress[]; readonly gone: NodeId[] } | null = null;
  /**
   * The newest committed configuration reported by each peer. Stored per peer so that a false report cannot displace a
   * correct one.
   */
  readonly #updatesByPeer = new Map<NodeId, MembersUpdate>();

  override onTimer(nowMs: number): void {
    this.#leaderlessSinceMs = this.core.leader === NO_NODE ? (this.#leaderlessSinceMs ?? nowMs) : null;
    const leaderlessMs = nowMs - (this.#leaderlessSinceMs ?? nowMs);
    this.isIsolated = leaderlessMs >= ISOLATED_AFTER_ELECTION_TIMEOUTS * this.context.timing.electionTimeoutMs;
    this.updatePeers();
  }

  /** Sends the committed configuration to `peer`, which may have missed membership changes. */
  sendMembers(peer: NodeId): void {
    const { configurations } = this.core;
    const { index } = configurations.committed;
    if (index > 0)
      sendMessage(this.context, peer, { kind: 'membersNews', index, configuration: configurations.asOf(index) });
  }

  receive(peer: NodeId, updates: MembersUpdate): void {
    const known = Math.max(this.core.configurations.committed.index, this.#updatesByPeer.get(peer)?.index ?? 0);
    if (updates.index <= known) return;
    this.#updatesByPeer.set(peer, updates);
    this.updatePeers();
  }

  /** Updates the transport's peer list. Call whenever the core's configuration changes. */
  updatePeers(): void {
    const { configurations, eligibility } = this.core;
    const wanted = this.#wantedPeers();
    // A node exits when told that it was removed, so report only committed removals. A recovering node reports none: it
    // replays the log from the start and would see removals of nodes that have since been added again.
    const removed = eligibility.lifecycle === 'normal' ? configurations.committed.configuration.removed : [];
    const gone = removed.filter((id) => !wanted.some((peer) => peer.id === id));
    if (isDeepStrictEqual({ wanted, gone }, this.#lastPeerList)) return;
    this.#lastPeerList = { wanted, gone };
    this.context.transport.setPeers(wanted, gone);
  }

  /** Configurations reported by peers that are newer than this node's committed configuration, newest first. */
  get #newerConfigurations(): Configuration[] {
    const { index } = this.core.configurations.committed;
    const updates = [...this.#updatesByPeer.values()].filter((each) => each.index > index);
    return updates.sort((a, b) => b.index - a.index).map(({ configuration }) => configuration);
  }

  #wantedPeers(): PeerAddress[] {
    const { configurations, id: self } = this.core;
    const ids = configurations.possibleMembers();
    // A new node knows only the nodes in its configuration file, which may still list removed nodes.
    const { removed } = configurations.committed.configuration;
    const isOutside = !ids.has(self) || this.isIsolated;
    if (isOutside) for (const { id } of this.context.initial.nodes) if (!removed.includes(id)) ids.add(id);
    // Reports from peers are unverified. A node with a leader learns the members from the log, so it adds only the
    // leader.
    const { leader } = this.core;
    for (const id of this.#newerConfigurations.flatMap(members)) if (leader === NO_NODE || leader === id) ids.add(id);
    ids.delete(self);
    return [...ids].flatMap((id) => this.#addressOf(id) ?? []);
  }

  #addressOf(id: NodeId): PeerAddress | null {
    const { initial } = this.context;
    const listed = initial.nodes.find((node) => node.id === id)?.address;
    const logged = this.#addressFromConfigurations(id);
    if (listed === undefined) return logged && { id, ...peerEndpointOf(logged) };
    const endpoint = { id, ...peerEndpointOf(listed) };
    const isSame = logged === null || (logged.host === listed.host && logged.peerPort === listed.peerPort);
    return isSame ? endpoint : { ...endpoint, fallback: peerEndpointOf(logged) };
  }

  #addressFromConfigurations(id: NodeId): NodeAddress | null {
    const known = this.core.configurations.entries.map(({ configuration }) => configuration).reverse();
    const trustedFirst =
      this.core.leader === NO_NODE
        ? [...this.#newerConfigurations, ...known]
        : [...known, ...this.#newerConfigurations];
    for (const configuration of trustedFirst) {
      const address = findMemberDetail(configuration, id)?.address;
      if (address) return address;
    }
    return null;
  }
}

function peerEndpointOf({ host, peerPort }: NodeAddress): { readonly host: string; readonly port: number } {
  return { host, port: peerPort };
}

/** Tracks the connected peers and what each has reported about its data directory. */
export class ConnectedPeers extends Component {
  /** The cluster id of each connected peer's data directory. */
  readonly clusterIds = new Map<NodeId, ClusterId>();
  /** The newest protocol version that each connected peer supports. */
  readonly protocolMaxes = new Map<NodeId, number>();
  /** The latest lifecycle message from each connected peer. */
  readonly lifecycles = new Map<NodeId, LifecycleMessage>();

  override onPeerConnected(peer: NodeId, { clusterId, protocolMax }: PeerHello): void {
    this.clusterIds.set(peer, clusterId);
    this.protocolMaxes.set(peer, protocolMax);
  }

  override onPeerDisconnected(peer: NodeId): void {
    this.clusterIds.delete(peer);
    this.protocolMaxes.delete(peer);
    this.lifecycles.delete(peer);
  }

  receive(peer: NodeId, message: LifecycleMessage): void {
    this.lifecycles.set(peer, message);
  }

  /** Leaves out the peers that have not joined this cluster, such as one that lost its `meta`. */
  lifecyclesInCluster(): ReadonlyMap<NodeId, LifecycleMessage> {
    return new Map([...this.lifecycles].filter(([id]) => this.clusterIds.get(id) !== NO_CLUSTER));
  }

  /** Returns the connected peers whose lifecycle messages show that they have lost data. */
  nodesWithDataLoss(): ReadonlySet<NodeId> {
    // An empty directory whose id is not the configured one means that the node's original data is gone.
    const hasLostData = ([id, message]: [NodeId, LifecycleMessage]) =>
      (message.lifecycle === 'recovering' && invitationIn(message) === null) ||
      (message.lifecycle === 'uninitialized' && configuredDirectoryIdOf(this.core, id) !== message.directoryId);
    return new Set([...this.lifecycles].filter(hasLostData).map(([id]) => id));
  }
}
