import { isDeepStrictEqual } from 'node:util';
import { configuredDirectoryOf } from '../../raft/rights.ts';
import { detailOf, members } from '../../raft/state/configuration.ts';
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
import type { ContextWithMutable } from '../parts.ts';
import type { LifecycleMessage, MembersUpdate } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';

/**
 * A member that has heard no leader for this long also asks the nodes of its configuration file. Longer than several
 * contested elections take, so that an election alone opens no links.
 */
const ISOLATED_ELECTION_TIMEOUTS = 10;

/**
 * With which nodes this node keeps links: the members of every configuration that can turn out to be in force, and
 * after it was away also those that other nodes say are members now. A node that has heard of no leader for long may
 * have been away while all members that it knew were replaced: then it also asks the nodes that its file lists.
 *
 * A removed member keeps its links until its removal is committed. Then they are closed with the reason, and each later
 * one is refused with the same reason; that is how it learns of its removal.
 *
 * A node is dialed at the address that `cluster.json` lists and at the one in the log, in turn, until it answers there.
 * The file may be older than `raftkv member update`, or the log older than a file in which all addresses changed. A
 * node that answers under another id is refused by the handshake, so a wrong address costs nothing but time.
 */
export class PeerSelection extends Component<ContextWithMutable<'transport'>> {
  /** This node has had no leader for `LOST_ELECTION_TIMEOUTS`, so the members may have changed without it. */
  isIsolated = false;
  #leaderlessSinceMs: number | null = null;
  /** What the transport was told last. */
  #lastPeerList: { readonly wanted: PeerAddress[]; readonly gone: NodeId[] } | null = null;
  /**
   * By sender: the newest committed configuration that it knew. Kept apart, so that a false one does not displace a
   * true one.
   */
  readonly #updatesByPeer = new Map<NodeId, MembersUpdate>();

  override onTimer(nowMs: number): void {
    this.#leaderlessSinceMs = this.core.leader === NO_NODE ? (this.#leaderlessSinceMs ?? nowMs) : null;
    const leaderlessMs = nowMs - (this.#leaderlessSinceMs ?? nowMs);
    this.isIsolated = leaderlessMs >= ISOLATED_ELECTION_TIMEOUTS * this.parts.timing.electionTimeoutMs;
    this.updatePeers();
  }

  /** Tells `peer`, which may have been away, who the members are. */
  sendMembers(peer: NodeId): void {
    const { configurations } = this.core;
    const { index } = configurations.committed;
    if (index > 0)
      sendMessage(this.parts, peer, { kind: 'membersNews', index, configuration: configurations.asOf(index) });
  }

  receive(peer: NodeId, updates: MembersUpdate): void {
    const known = Math.max(this.core.configurations.committed.index, this.#updatesByPeer.get(peer)?.index ?? 0);
    if (updates.index <= known) return;
    this.#updatesByPeer.set(peer, updates);
    this.updatePeers();
  }

  /** To be called when the members in the core have changed. */
  updatePeers(): void {
    const { configurations, rights } = this.core;
    const wanted = this.#wantedPeers();
    // A node that is told of its removal ends its process, so only a committed removal
    // may be told. And only by a node with rights: one that recovers reads the log
    // from its beginning, and finds nodes removed there that were added again since.
    const removed = rights.lifecycle === 'normal' ? configurations.committed.configuration.removed : [];
    const gone = removed.filter((id) => !wanted.some((peer) => peer.id === id));
    if (isDeepStrictEqual({ wanted, gone }, this.#lastPeerList)) return;
    this.#lastPeerList = { wanted, gone };
    this.parts.transport.setPeers(wanted, gone);
  }

  /** The configurations that peers have told, while this node's own log does not reach so far; the newest first. */
  get #newerConfigurations(): Configuration[] {
    const { index } = this.core.configurations.committed;
    const updates = [...this.#updatesByPeer.values()].filter((each) => each.index > index);
    return updates.sort((a, b) => b.index - a.index).map(({ configuration }) => configuration);
  }

  #wantedPeers(): PeerAddress[] {
    const { configurations, id: self } = this.core;
    const ids = configurations.possibleMembers();
    // A new node knows only the nodes that its file lists. The file may still list nodes that were removed.
    const { removed } = configurations.committed.configuration;
    const isOutside = !ids.has(self) || this.isIsolated;
    if (isOutside) for (const { id } of this.parts.initial.nodes) if (!removed.includes(id)) ids.add(id);
    // News from peers is unchecked. A node that has a leader learns the members from it, so it dials no one else.
    const { leader } = this.core;
    for (const id of this.#newerConfigurations.flatMap(members)) if (leader === NO_NODE || leader === id) ids.add(id);
    ids.delete(self);
    return [...ids].flatMap((id) => this.#addressOf(id) ?? []);
  }

  #addressOf(id: NodeId): PeerAddress | null {
    const { initial } = this.parts;
    const listed = initial.nodes.find((node) => node.id === id)?.address;
    const logged = this.#loggedAddressOf(id);
    if (listed === undefined) return logged && { id, ...peerEndpointOf(logged) };
    const endpoint = { id, ...peerEndpointOf(listed) };
    const isSame = logged === null || (logged.host === listed.host && logged.peerPort === listed.peerPort);
    return isSame ? endpoint : { ...endpoint, fallback: peerEndpointOf(logged) };
  }

  #loggedAddressOf(id: NodeId): NodeAddress | null {
    const known = this.core.configurations.entries.map(({ configuration }) => configuration).reverse();
    const trustedFirst =
      this.core.leader === NO_NODE
        ? [...this.#newerConfigurations, ...known]
        : [...known, ...this.#newerConfigurations];
    for (const configuration of trustedFirst) {
      const address = detailOf(configuration, id)?.address;
      if (address) return address;
    }
    return null;
  }
}

function peerEndpointOf({ host, peerPort }: NodeAddress): { readonly host: string; readonly port: number } {
  return { host, port: peerPort };
}

/** The linked nodes, and what each has said of its data directory. */
export class ConnectedPeers extends Component {
  /** By linked node: the cluster id of the directory at the other end. */
  readonly clusterIds = new Map<NodeId, ClusterId>();
  /** The last lifecycle message of each linked node. */
  readonly lifecycles = new Map<NodeId, LifecycleMessage>();

  override linkUp(peer: NodeId, { clusterId }: PeerHello): void {
    this.clusterIds.set(peer, clusterId);
  }

  override peerDisconnected(peer: NodeId): void {
    this.clusterIds.delete(peer);
    this.lifecycles.delete(peer);
  }

  receive(peer: NodeId, message: LifecycleMessage): void {
    this.lifecycles.set(peer, message);
  }

  /** The history to which the directory of a linked node belongs; `NO_CLUSTER` if none. */
  clusterIdOf(peer: NodeId): ClusterId {
    return this.clusterIds.get(peer) ?? NO_CLUSTER;
  }

  /** Those that have lost data, as they say. */
  nodesWithDataLoss(): ReadonlySet<NodeId> {
    // An empty directory that the configuration does not name has lost what the node had.
    const hasLostData = ([id, { lifecycle, directoryId }]: [NodeId, LifecycleMessage]) =>
      lifecycle === 'recovering' ||
      (lifecycle === 'uninitialized' && configuredDirectoryOf(this.core, id) !== directoryId);
    return new Set([...this.lifecycles].filter(hasLostData).map(([id]) => id));
  }
}
