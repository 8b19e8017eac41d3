import { createRateLimitedLog } from '../../base/logger.ts';
import { comesFromLeader } from '../../raft/messages.ts';
import { type ClusterId, type Message, NO_CLUSTER, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { MetaState } from '../../storage/meta.ts';
import { Component, type PeerHello } from '../component.ts';
import type { ReplicaInput } from '../node-loop.ts';
import type { LifecycleMessage, MembersNews } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import { Bootstrap } from './bootstrap.ts';
import { Neighbours } from './neighbours.ts';
import { newDirectoryId } from './new-ids.ts';
import { PeerSelection } from './peer-selection.ts';

const META_WAITS = new Error('disk full: this node cannot record its place in the cluster until space is freed');

/**
 * How this data directory comes to belong to a cluster, and to have a vote in it (docs/why/members.md, "Rights belong
 * to a data directory"). Each arrow is durable before anything else follows from it:
 *
 *   uninitialized ── first configuration, drawn or told (`Bootstrap`) ──▶ normal
 *        └── heard the leader of an existing cluster ──▶ recovering ── named by a committed configuration ──▶ normal
 */
export class Membership extends Component<'meta'> {
  readonly neighbours = new Neighbours(this.core);
  readonly #peers = new PeerSelection(this.parts, this.core);
  readonly bootstrap = new Bootstrap(this.parts, this.core, this.#peers, this.neighbours);
  /** What `meta` says, or is about to say; null if it has yet to be persisted. */
  #onlyVoter = this.parts.meta.onlyVoter;
  /** What has found the disk full, and when it is tried again. */
  readonly #retries: (() => void)[] = [];
  #retryAtMs = 0;
  #announcedAtMs = 0;
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);

  /** To be called once other nodes can link with this one. */
  listen(): void {
    this.bootstrap.listen();
    this.configurationChanged();
  }

  override linkUp(peer: NodeId, { clusterId }: PeerHello): void {
    this.neighbours.linkUp(peer, clusterId);
    this.#tell([peer]);
  }

  override linkLost(peer: NodeId): void {
    this.neighbours.linkLost(peer);
  }

  /** A node of this cluster's name that is no peer asked for a link. */
  unknownPeer(peer: NodeId): void {
    if (this.bootstrap.unknownPeer(peer)) this.#announce();
  }

  receive(peer: NodeId, message: LifecycleMessage | MembersNews): void {
    if (message.kind === 'membersNews') {
      this.#peers.receive(peer, message);
      return;
    }
    this.neighbours.receive(peer, message);
    this.#beginIfDecided();
    this.#peers.tellMembers(peer);
  }

  override tick(nowMs: number): void {
    if (nowMs >= this.#retryAtMs) for (const retry of this.#retries.splice(0)) retry();
    this.#peers.tick(nowMs);
    // While no leader is known, the other nodes may know members that this node does not, and answer with them.
    const isDue = this.core.leader === NO_NODE && nowMs - this.#announcedAtMs >= this.parts.timing.electionTimeoutMs;
    if (this.bootstrap.tick(nowMs) || isDue) this.#announce();
    this.#beginIfDecided();
    this.#persistOnlyVoter();
  }

  #announce(): void {
    this.#announcedAtMs = this.parts.clock.monotonicMs();
    this.#tell(this.neighbours.links.keys());
  }

  /**
   * Tells `peers` what this data directory is.
   *
   * How the cluster began is told only by members in term 0. Once there is a term, a majority has come in by it, so the
   * others can wait for a leader. And an old copy of a directory, from before it came in, must not come in a second
   * time: it would have forgotten its promises.
   */
  #tell(peers: Iterable<NodeId>): void {
    if (this.bootstrap.isSilent) return;
    const { term, log, rights } = this.core;
    const { lifecycle, directoryId } = rights;
    const first = term === 0 && log.lastIndex === 0 ? this.parts.meta.first : null;
    const message = { kind: 'lifecycle', lifecycle, directoryId, nodes: this.bootstrap.knownNodes, first } as const;
    for (const peer of peers) sendMessage(this.parts, peer, message);
  }

  /**
   * To be called with every message of another core. Returns whether the core may take it. A directory without a
   * cluster id belongs to no history, so it takes none; it becomes part of the history whose leader it hears.
   */
  admit(message: Message): boolean {
    if (this.parts.meta.clusterId !== NO_CLUSTER) return true;
    const clusterId = this.neighbours.clusterIdOf(message.from);
    if (clusterId !== NO_CLUSTER && comesFromLeader(message) && !this.bootstrap.isJoining) this.#adopt(clusterId);
    return false;
  }

  /** A new cluster begins, with this directory among its first members. */
  #beginIfDecided(): void {
    const first = this.bootstrap.decide();
    if (first === null) return;
    const { clusterId } = first;
    this.parts.logger.info({ clusterId, voters: first.voters }, 'beginning a new cluster');
    this.bootstrap.markJoining();
    this.#become({ lifecycle: 'normal', clusterId, first }, { kind: 'begin', first });
  }

  /**
   * The leader of an existing cluster has this node as a member. The directory gets a new id: an old copy of it, from
   * before it belonged to the cluster, would otherwise pass for the directory that has made promises since.
   */
  #adopt(clusterId: ClusterId): void {
    this.parts.logger.info({ clusterId }, 'joining an existing cluster, without a vote yet');
    this.bootstrap.markJoining();
    const change = { lifecycle: 'recovering', directoryId: newDirectoryId(this.parts.random) } as const;
    this.#become({ ...change, clusterId }, { kind: 'lifecycle', ...change });
  }

  /** A committed configuration names this directory id, so the node becomes a member. */
  recovered(): void {
    const change = { lifecycle: 'normal', directoryId: this.core.rights.directoryId } as const;
    this.parts.logger.info(
      { directoryId: change.directoryId },
      'this data directory is in the committed configuration',
    );
    this.#become(change, { kind: 'lifecycle', ...change });
  }

  /**
   * Makes a step of the lifecycle durable, and only then tells the core. Otherwise a node could vote, crash, and come
   * back as one that has never had a vote. A directory belongs to one history in its life, and then has links only
   * with nodes of that one.
   */
  #become(change: Partial<MetaState>, input: ReplicaInput): void {
    const tellCore = () => {
      if (change.clusterId !== undefined) this.parts.transport.setClusterId(change.clusterId);
      this.loop.put(input);
      this.loop.onceTaken(() => {
        this.configurationChanged();
        this.#announce();
      });
    };
    this.parts.meta.persist(change).then(
      () => this.loop.run(tellCore),
      (error) => this.#retryIfFull(error, () => this.#become(change, input)),
    );
  }

  /** A node outlives a full disk. Any other failed write is final. */
  #retryIfFull(error: unknown, retry: () => void): void {
    if (!isDiskFull(error)) {
      this.loop.fail(error);
      return;
    }
    this.#rateLimitedLog.warn('meta', META_WAITS, {});
    this.#retries.push(retry);
    this.#retryAtMs = this.parts.clock.monotonicMs() + this.parts.timing.electionTimeoutMs;
  }

  configurationChanged(): void {
    this.#peers.link();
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
    const forget = () => {
      this.#onlyVoter = null;
    };
    this.parts.meta.persist({ onlyVoter }).catch((error) => this.#retryIfFull(error, forget));
  }
}
