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
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable } from '../parts.ts';
import type { LifecycleMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import type { Bootstrap } from './bootstrap.ts';
import { newDirectoryId } from './new-ids.ts';
import type { ConnectedPeers, PeerSelection } from './peer-selection.ts';

interface Collaborators {
  readonly connectedPeers: ConnectedPeers;
  readonly peers: PeerSelection;
  readonly bootstrap: Bootstrap;
  readonly metaWriter: MetaWriter;
}

/**
 * How this data directory comes to belong to a cluster, and to have a vote in it (docs/why/members.md, "Rights belong
 * to a data directory"). Each transition is written to `meta` before the core hears of it:
 *
 *   uninitialized ── first configuration, drawn or told (`Bootstrap`) ──▶ normal
 *        └── heard the leader of an existing cluster ──▶ recovering ── named by a committed configuration ──▶ normal
 */
export class Membership extends Component<ContextWithMutable<'transport'>> {
  readonly #connectedPeers: ConnectedPeers;
  readonly #peers: PeerSelection;
  readonly #bootstrap: Bootstrap;
  readonly #metaWriter: MetaWriter;
  /** This directory has chosen its cluster, though `meta` may not say so yet. It never chooses another one. */
  #hasChosenCluster = false;
  /** What `meta` says, or is about to say; null if it has never said. */
  #onlyVoter = this.parts.meta.onlyVoter;
  #announcedAtMs = 0;

  constructor(
    parts: ContextWithMutable<'transport'>,
    loop: Loop,
    { connectedPeers, peers, bootstrap, metaWriter }: Collaborators,
  ) {
    super(parts, loop);
    this.#connectedPeers = connectedPeers;
    this.#peers = peers;
    this.#bootstrap = bootstrap;
    this.#metaWriter = metaWriter;
  }

  /** To be called once other nodes can link with this one. */
  listen(): void {
    this.#bootstrap.listen();
    this.configurationChanged();
  }

  override linkUp(peer: NodeId): void {
    this.#sendLifecycle([peer]);
  }

  /** A node of this cluster's name that is no peer asked for a link. */
  handleUnknownPeer(peer: NodeId): void {
    if (this.#bootstrap.recordUnknownPeer(peer)) this.#announce();
  }

  receive(peer: NodeId, message: LifecycleMessage): void {
    this.#connectedPeers.receive(peer, message);
    this.#bootstrapIfReady();
    this.#peers.sendMembers(peer);
  }

  override onTimer(nowMs: number): void {
    // While no leader is known, the other nodes may know members that this node does not, and answer with them.
    const isDue = this.core.leader === NO_NODE && nowMs - this.#announcedAtMs >= this.parts.timing.electionTimeoutMs;
    if (this.#bootstrap.onTimer(nowMs) || isDue) this.#announce();
    this.#bootstrapIfReady();
  }

  #announce(): void {
    this.#announcedAtMs = this.parts.clock.monotonicMs();
    this.#sendLifecycle(this.#connectedPeers.clusterIds.keys());
  }

  /**
   * Tells `peers` what this data directory is.
   *
   * How the cluster began is told only by members in term 0. Once there is a term, a majority has come in by it, so the
   * others can wait for a leader. And an old copy of a directory, from before it came in, must not come in a second
   * time: it would have forgotten its promises.
   */
  #sendLifecycle(peers: Iterable<NodeId>): void {
    const { term, log, rights } = this.core;
    const { lifecycle, directoryId } = rights;
    if (lifecycle === 'uninitialized' && (this.#bootstrap.isListening || this.#hasChosenCluster)) return;
    const first = term === 0 && log.lastIndex === 0 ? this.parts.meta.first : null;
    const message = { kind: 'lifecycle', lifecycle, directoryId, nodes: this.#bootstrap.knownNodes, first } as const;
    for (const peer of peers) sendMessage(this.parts, peer, message);
  }

  /**
   * To be called with every message of another core. Returns whether the core may take it. A directory without a
   * cluster id belongs to no history, so it takes none; it becomes part of the history whose leader it hears.
   */
  admit(message: Message): boolean {
    if (this.parts.meta.clusterId !== NO_CLUSTER) return true;
    const clusterId = this.#connectedPeers.clusterIdOf(message.from);
    if (clusterId !== NO_CLUSTER && comesFromLeader(message) && !this.#hasChosenCluster) this.#joinCluster(clusterId);
    return false;
  }

  /** A new cluster begins, with this directory among its first members. */
  #bootstrapIfReady(): void {
    if (this.core.rights.lifecycle !== 'uninitialized' || this.#hasChosenCluster) return;
    const first = this.#bootstrap.chooseFirstConfiguration();
    if (first === null) return;
    const { clusterId } = first;
    this.parts.logger.info({ clusterId, voters: first.voters }, 'beginning a new cluster');
    this.#hasChosenCluster = true;
    this.#persistTransition({ lifecycle: 'normal', clusterId, first }, { kind: 'begin', first });
  }

  /**
   * The leader of an existing cluster has this node as a member. The directory gets a new id: an old copy of it, from
   * before it belonged to the cluster, would otherwise pass for the directory that has made promises since.
   */
  #joinCluster(clusterId: ClusterId): void {
    this.parts.logger.info({ clusterId }, 'joining an existing cluster, without a vote yet');
    const change = { lifecycle: 'recovering', directoryId: newDirectoryId(this.parts.random) } as const;
    this.#hasChosenCluster = true;
    this.#persistTransition({ ...change, clusterId }, { kind: 'lifecycle', ...change });
  }

  /** A committed configuration names this directory id, so the node becomes a member. */
  recovered(): void {
    const change = { lifecycle: 'normal', directoryId: this.core.rights.directoryId } as const;
    this.parts.logger.info(
      { directoryId: change.directoryId },
      'this data directory is in the committed configuration',
    );
    this.#persistTransition(change, { kind: 'lifecycle', ...change });
  }

  /**
   * Makes a step of the lifecycle durable, and only then tells the core. Otherwise a node could vote, crash, and come
   * back as one that has never had a vote. A directory belongs to one history in its life, and then has links only
   * with nodes of that one.
   */
  #persistTransition(change: Partial<MetaState>, input: Input): void {
    this.#metaWriter.write(change, () => {
      if (change.clusterId !== undefined) this.parts.transport.setClusterId(change.clusterId);
      this.loop.step(input);
      this.configurationChanged();
      this.#announce();
    });
  }

  configurationChanged(): void {
    this.#peers.updatePeers();
    this.#persistOnlyVoter();
  }

  /**
   * A member persists whether it is the only voter, also if on one side of a joint configuration only: then no other
   * node could restore what it loses.
   */
  #persistOnlyVoter(): void {
    const { core } = this;
    // A node without rights may have a configuration that is long out of date.
    if (core.rights.lifecycle !== 'normal') return;
    const { voters, votersOutgoing } = core.configurations.current;
    const onlyVoter = [voters, votersOutgoing].some((group) => group.length === 1 && group[0] === core.id);
    if (onlyVoter === this.#onlyVoter) return;
    this.#onlyVoter = onlyVoter;
    this.#metaWriter.write({ onlyVoter });
  }
}

const META_DISK_FULL_ERROR = new Error(
  'disk full: this node cannot record its place in the cluster until space is freed',
);

/** Writes changes of `meta`. One that finds the disk full is tried again, and later ones wait for it. */
export class MetaWriter extends Component<ContextWithMutable<'meta'>> {
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  /** Oldest first. That one is being written, or waits for `#retryAtMs`. */
  readonly #changes: { readonly change: Partial<MetaState>; readonly onDurable: () => void }[] = [];
  #retryAtMs = NEVER;

  /** `onDurable` runs as an action. */
  write(change: Partial<MetaState>, onDurable = () => {}): void {
    this.#changes.push({ change, onDurable });
    if (this.#changes.length === 1) this.#writeOldest();
  }

  override deadlineMs(): number {
    return this.#retryAtMs;
  }

  override onTimer(nowMs: number): void {
    if (nowMs >= this.#retryAtMs) this.#writeOldest();
  }

  #writeOldest(): void {
    this.#retryAtMs = NEVER;
    const [oldest] = this.#changes;
    if (oldest === undefined) return;
    this.loop.runInBackground(this.#persist(oldest.change), (isDurable) => {
      if (!isDurable) {
        this.#rateLimitedLog.warn('meta', META_DISK_FULL_ERROR, {});
        this.#retryAtMs = this.parts.clock.monotonicMs() + this.parts.timing.electionTimeoutMs;
        return;
      }
      this.#changes.shift();
      this.#writeOldest();
      oldest.onDurable();
    });
  }

  /** Resolves with false if the disk is full. Any other failure is final. */
  async #persist(change: Partial<MetaState>): Promise<boolean> {
    try {
      await this.parts.meta.persist(change);
      return true;
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
  }
}

/**
 * How a member notices that it is being removed, and that it was.
 *
 *   a change without it is committed ─▶ `onLeaving`: its clients go elsewhere while it can still answer them
 *   a majority refuses its links     ─▶ `onRemoved`: its process ends
 */
export class RemovalDetector extends Component {
  /** The committed configuration that was looked at last. */
  #lastCheckedConfiguration: Configuration | null = null;
  #isLeaving = false;
  /** Members that say that this node was removed. */
  readonly #reportedBy = new Set<NodeId>();
  #isReported = false;

  override entriesApplied(): void {
    const { configurations, id } = this.core;
    const { configuration } = configurations.committed;
    if (configuration === this.#lastCheckedConfiguration) return;
    this.#lastCheckedConfiguration = configuration;
    // A committed joint configuration is left for its new half, whoever leads (§4.3).
    const next = isJoint(configuration) ? leaveJoint(configuration) : configuration;
    const isLeaving = !isMember(next, id) && (this.#isLeaving || isMember(configuration, id));
    if (isLeaving === this.#isLeaving) return;
    this.#isLeaving = isLeaving;
    this.parts.onLeaving(isLeaving);
  }

  /** A peer that accepts a link does not take this node for removed any more. */
  override linkUp(peer: NodeId): void {
    this.#reportedBy.delete(peer);
  }

  /**
   * A peer refused a link because its committed configuration says that this node was removed. This is the only way in
   * which a node learns of its removal. It ends once a majority of the voters that it knows say so: a single one may
   * have an older configuration than this node, from before this node was added again.
   */
  handleRemovalNotice(peer: NodeId): void {
    const { id: self, rights, configurations } = this.core;
    // A node without rights may be a new one under an id that was used before, and wait to be added. The addition may
    // be in its own log already while the nodes that refuse it still lack that entry.
    if (rights.lifecycle !== 'normal') return;
    this.#reportedBy.add(peer);
    const others = configurations.current.voters.filter((id) => id !== self);
    const agreeing = others.filter((id) => this.#reportedBy.has(id));
    if (agreeing.length * 2 <= others.length || this.#isReported) return;
    this.#isReported = true;
    this.parts.onRemoved();
  }
}
