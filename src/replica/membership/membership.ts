// The membership lifecycle of this node: joining a cluster, becoming eligible to vote, persisting those transitions,
// and detecting removal.

import { createRateLimitedLog } from '../../base/logger.ts';
import { comesFromLeader } from '../../raft/messages.ts';
import { isJoint, isMember, leaveJoint } from '../../raft/state/configuration.ts';
import {
  type ClusterId,
  type Configuration,
  type Input,
  type Message,
  NO_CLUSTER,
  NO_NODE,
  type NodeId,
} from '../../raft/state/types.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { MetaState } from '../../storage/meta.ts';
import { Component, NEVER } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import type { LifecycleMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import type { Bootstrap } from './bootstrap.ts';
import { newDirectoryId } from './new-ids.ts';
import type { ConnectedPeers, PeerSelection } from './peer-selection.ts';
import { invitationIn, isWaitingForMembers, ownInvitation } from './restored-node.ts';

interface Collaborators {
  readonly connectedPeers: ConnectedPeers;
  readonly peers: PeerSelection;
  readonly bootstrap: Bootstrap;
  readonly metaWriter: MetaWriter;
}

/**
 * Manages how this data directory joins a cluster and becomes eligible to vote (docs/internals/design/membership.md,
 * "Voting eligibility belongs to a data directory"). Each transition is persisted in `meta` before the core is told
 * about it:
 *
 *   uninitialized ── first configuration created or received (`Bootstrap`) ──▶ normal
 *        └── message from an existing cluster's leader ──▶ recovering ── in a committed configuration ──▶ normal
 *
 * A restored node starts as recovering, and its invitation takes the place of a leader's message (`restored-node.ts`).
 */
export class Membership extends Component<ContextWithMutable<'transport'>> {
  readonly #connectedPeers: ConnectedPeers;
  readonly #peers: PeerSelection;
  readonly #bootstrap: Bootstrap;
  readonly #metaWriter: MetaWriter;
  /** Whether this directory has chosen a cluster, even if `meta` is not durable yet. The choice is permanent. */
  #hasChosenCluster = false;
  /** The value of `meta.onlyVoter`, including pending writes. Null if it has never been recorded. */
  #onlyVoter = this.context.meta.onlyVoter;
  #announcedAtMs = 0;
  /** Whether a committed configuration lists this directory, but the transition to normal has not begun. */
  #isEligibilityDue = false;

  constructor(
    context: ContextWithMutable<'transport'>,
    loop: Loop,
    { connectedPeers, peers, bootstrap, metaWriter }: Collaborators,
  ) {
    super(context, loop);
    this.#connectedPeers = connectedPeers;
    this.#peers = peers;
    this.#bootstrap = bootstrap;
    this.#metaWriter = metaWriter;
  }

  /** Call once peers can connect to this node. */
  onPeerPortOpen(): void {
    this.#bootstrap.startAnnounceDelay();
    this.onConfigurationChanged();
  }

  override onPeerConnected(peer: NodeId): void {
    this.#sendLifecycle([peer]);
  }

  /** Handles a connection attempt by a node that has this cluster's name but is not a peer. */
  handleUnknownPeer(peer: NodeId, clusterId: ClusterId): void {
    if (this.#bootstrap.recordUnknownPeer(peer, clusterId)) this.#announceLifecycle();
  }

  receive(peer: NodeId, message: LifecycleMessage): void {
    this.#connectedPeers.receive(peer, message);
    this.#acceptInvitation(peer, message);
    this.#bootstrapIfReady();
    this.#becomeEligibleIfDue();
    this.#peers.sendMembers(peer);
  }

  override onTimer(nowMs: number): void {
    // Without a leader, announce periodically: peers respond with their member list, which may be newer than ours.
    const isDue = this.core.leader === NO_NODE && nowMs - this.#announcedAtMs >= this.context.timing.electionTimeoutMs;
    if (this.#bootstrap.onTimer(nowMs) || isDue) this.#announceLifecycle();
    this.#bootstrapIfReady();
    this.#becomeEligibleIfDue();
  }

  #announceLifecycle(): void {
    this.#announcedAtMs = this.context.clock.monotonicMs();
    this.#sendLifecycle(this.#connectedPeers.clusterIds.keys());
  }

  /**
   * Sends this data directory's lifecycle status to `peers`.
   *
   * The first configuration is included only in term 0. Once a term has started, a majority has adopted that
   * configuration, so the remaining nodes can wait for a leader. Sending it later would let an old copy of a directory,
   * made before it joined, join a second time without remembering its votes and acknowledgments.
   */
  #sendLifecycle(peers: Iterable<NodeId>): void {
    const { term, log, eligibility } = this.core;
    const { lifecycle, directoryId } = eligibility;
    if (lifecycle === 'uninitialized' && (this.#bootstrap.isDelayingAnnouncement || this.#hasChosenCluster)) return;
    const first = term === 0 && log.lastIndex === 0 ? this.context.meta.first : ownInvitation(this.core);
    const message = { kind: 'lifecycle', lifecycle, directoryId, nodes: this.#bootstrap.knownNodes, first } as const;
    for (const peer of peers) sendMessage(this.context, peer, message);
  }

  /**
   * Filters incoming Raft messages: returns whether the core may process `message`. A directory without a cluster id
   * drops all messages, but joins the cluster of the first leader it hears from.
   */
  admitRaftMessage(message: Message): boolean {
    if (this.context.meta.clusterId !== NO_CLUSTER) return true;
    const clusterId = this.#connectedPeers.clusterIds.get(message.from) ?? NO_CLUSTER;
    if (clusterId !== NO_CLUSTER && comesFromLeader(message) && !this.#hasChosenCluster) this.#joinCluster(clusterId);
    return false;
  }

  /** Joins the cluster of a restored node that lists this one, unless this directory has a cluster. */
  #acceptInvitation(peer: NodeId, message: LifecycleMessage): void {
    if (this.context.meta.clusterId !== NO_CLUSTER || this.#hasChosenCluster) return;
    const clusterId = this.#connectedPeers.clusterIds.get(peer) ?? NO_CLUSTER;
    if (clusterId !== NO_CLUSTER && invitationIn(message)?.learners.includes(this.core.id))
      this.#joinCluster(clusterId);
  }

  /** Initializes this directory as a founding member once `Bootstrap` has chosen a first configuration. */
  #bootstrapIfReady(): void {
    if (this.core.eligibility.lifecycle !== 'uninitialized' || this.#hasChosenCluster) return;
    const first = this.#bootstrap.chooseFirstConfiguration();
    if (first === null) return;
    const { clusterId } = first;
    this.context.logger.info({ clusterId, voters: first.voters }, 'bootstrapping a new cluster');
    this.#hasChosenCluster = true;
    this.#persistTransition({ lifecycle: 'normal', clusterId, first }, { kind: 'begin', first });
  }

  /**
   * Joins an existing cluster whose leader or restored node has contacted this node. The directory gets a new id.
   * Otherwise a copy made before joining could be mistaken for the directory that has since voted and acknowledged
   * entries.
   */
  #joinCluster(clusterId: ClusterId): void {
    this.context.logger.info({ clusterId }, 'joining an existing cluster, without a vote yet');
    const change = { lifecycle: 'recovering', directoryId: newDirectoryId(this.context.random) } as const;
    this.#hasChosenCluster = true;
    this.#persistTransition({ ...change, clusterId }, { kind: 'lifecycle', ...change });
  }

  /** Call once a committed configuration contains this node's directory id. */
  onRecovered(): void {
    this.#isEligibilityDue = true;
    this.#becomeEligibleIfDue();
  }

  #becomeEligibleIfDue(): void {
    if (!this.#isEligibilityDue || isWaitingForMembers(this.core, this.#connectedPeers.lifecyclesInCluster())) return;
    this.#isEligibilityDue = false;
    const change = { lifecycle: 'normal', directoryId: this.core.eligibility.directoryId } as const;
    this.context.logger.info(
      { directoryId: change.directoryId },
      'this data directory is in the committed configuration',
    );
    this.#persistTransition(change, { kind: 'lifecycle', ...change });
  }

  /**
   * Persists a lifecycle transition and only then tells the core. Otherwise a node could vote, crash, and restart
   * believing that it has never been able to vote. A directory joins only one cluster in its lifetime, and afterward
   * connects only to nodes of that cluster.
   */
  #persistTransition(change: Partial<MetaState>, input: Input): void {
    this.#metaWriter.write(change, () => {
      if (change.clusterId !== undefined) this.context.transport.setClusterId(change.clusterId);
      this.loop.step(input);
      this.onConfigurationChanged();
      this.#announceLifecycle();
    });
  }

  onConfigurationChanged(): void {
    this.#peers.updatePeers();
    this.#persistOnlyVoter();
  }

  /**
   * Persists whether this node is the only voter, in either half of a joint configuration. If so, no other node could
   * restore data that it loses.
   */
  #persistOnlyVoter(): void {
    const { core } = this;
    // A node that is not eligible to vote may have a very outdated configuration.
    if (core.eligibility.lifecycle !== 'normal') return;
    const { voters, votersOutgoing } = core.configurations.current;
    const onlyVoter = [voters, votersOutgoing].some((group) => group.length === 1 && group[0] === core.id);
    if (onlyVoter === this.#onlyVoter) return;
    this.#onlyVoter = onlyVoter;
    this.#metaWriter.write({ onlyVoter });
  }
}

const META_DISK_FULL_ERROR = new Error('disk full: this node cannot persist its membership state until space is freed');

/** Writes metadata changes in order. If the disk is full, the write is retried and later changes wait for it. */
export class MetaWriter extends Component<ContextWithMutable<'meta'>> {
  readonly #rateLimitedLog = createRateLimitedLog(this.context.clock, this.context.logger);
  /** Queued changes, oldest first. The first is being written or is waiting for `#retryAtMs`. */
  readonly #queuedChanges: { readonly change: Partial<MetaState>; readonly onDurable: () => void }[] = [];
  #retryAtMs = NEVER;

  /** Queues a metadata change. `onDurable` runs in a loop action once the change is on disk. */
  write(change: Partial<MetaState>, onDurable = () => {}): void {
    this.#queuedChanges.push({ change, onDurable });
    if (this.#queuedChanges.length === 1) this.#writeOldest();
  }

  override deadlineMs(): number {
    return this.#retryAtMs;
  }

  override onTimer(nowMs: number): void {
    if (nowMs >= this.#retryAtMs) this.#writeOldest();
  }

  #writeOldest(): void {
    this.#retryAtMs = NEVER;
    const [oldest] = this.#queuedChanges;
    if (oldest === undefined) return;
    this.loop.runInBackground(this.#persist(oldest.change), (isDurable) => {
      if (!isDurable) {
        this.#rateLimitedLog.warn('meta', META_DISK_FULL_ERROR, {});
        this.#retryAtMs = this.context.clock.monotonicMs() + this.context.timing.electionTimeoutMs;
        return;
      }
      this.#queuedChanges.shift();
      this.#writeOldest();
      oldest.onDurable();
    });
  }

  /** Resolves to false if the disk is full. Any other error is fatal. */
  async #persist(change: Partial<MetaState>): Promise<boolean> {
    try {
      await this.context.meta.persist(change);
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }
}

/**
 * Detects this node's removal from the cluster, in two stages:
 *
 * 1. A change that removes the node is committed. `onLeaving` lets clients move elsewhere while the node can still
 *    respond.
 * 2. A majority refuses the node's connections. `onRemoved` makes the process exit.
 */
export class RemovalDetector extends Component {
  #lastCheckedConfiguration: Configuration | null = null;
  #isLeaving = false;
  /** The members that have reported this node as removed. */
  readonly #peersReportingRemoval = new Set<NodeId>();
  #hasCalledOnRemoved = false;

  override onEntriesApplied(): void {
    const { configurations, id } = this.core;
    const { configuration } = configurations.committed;
    if (configuration === this.#lastCheckedConfiguration) return;
    this.#lastCheckedConfiguration = configuration;
    // Any leader will move from a committed joint configuration to its new half (§4.3), so check that half.
    const next = isJoint(configuration) ? leaveJoint(configuration) : configuration;
    const isLeaving = !isMember(next, id) && (this.#isLeaving || isMember(configuration, id));
    if (isLeaving === this.#isLeaving) return;
    this.#isLeaving = isLeaving;
    this.context.onLeaving(isLeaving);
  }

  /** A peer that accepts a connection no longer considers this node removed. */
  override onPeerConnected(peer: NodeId): void {
    this.#peersReportingRemoval.delete(peer);
  }

  /**
   * Handles a peer's refusal on the grounds that its committed configuration lists this node as removed. This is the
   * only way a node learns that its removal is complete. The node exits only when a majority of the other known voters
   * agree, because a single peer may have an outdated configuration from before this node was added again.
   *
   * Only outgoing connections count, because anyone can connect and claim to be a member.
   */
  handleRemovalNotice(peer: NodeId): void {
    const { id: self, eligibility, configurations } = this.core;
    // A node that is not eligible to vote may be a new node that reuses a removed id and is waiting to be added. Its
    // own log may already contain the addition while the refusing peers still lack that entry.
    if (eligibility.lifecycle !== 'normal') return;
    this.#peersReportingRemoval.add(peer);
    const others = configurations.current.voters.filter((id) => id !== self);
    const agreeing = others.filter((id) => this.#peersReportingRemoval.has(id));
    if (agreeing.length * 2 <= others.length || this.#hasCalledOnRemoved) return;
    this.#hasCalledOnRemoved = true;
    this.context.onRemoved();
  }
}
