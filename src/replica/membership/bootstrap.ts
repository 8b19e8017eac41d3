import { configurationOf, detailOf } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type Configuration, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import type { InitialMember, Parts } from '../parts.ts';
import type { LifecycleMessage } from '../peers/messages.ts';
import { sendMessage } from '../peers/wire.ts';
import type { Neighbours } from './neighbours.ts';
import { newClusterId } from './new-ids.ts';
import type { PeerSelection } from './peer-selection.ts';
import { UnknownPeers } from './unknown-peers.ts';

/**
 * How a cluster begins, and how a node with an empty data directory finds out whether to begin one
 * (docs/why/members.md, "One node begins the cluster").
 *
 *   link up ─▶ lifecycle status, directory id and list of nodes to each other
 *     lowest id, once all of its list are linked, uninitialized and agree on it ─▶ draws the first configuration
 *     named by a first configuration that another node tells, with this directory's id ─▶ takes that one
 *     anything else ─▶ waits for a leader (see `Membership`)
 *
 * The first configuration names directories, not only nodes. So a node that was wiped since cannot come in by it, and
 * begin again in a cluster in which it has forgotten its promises.
 *
 * The configuration file of a wiped node may be older than its cluster and name too few nodes. Two things keep the node
 * from bootstrapping a second cluster. It listens for a while, because members that it does not know keep dialing it.
 * And initial members tell each other which nodes they know. While a node of this cluster's name that is on
 * no list asks for links, or the lists differ, no node bootstraps.
 */

/**
 * For how long an uninitialized node listens before it tells anything. Members that know it dial it at least every
 * 250 ms while it is down; those that wait to be dialed by it, or that it has refused, ask within 800 ms.
 */
const LISTEN_ELECTION_TIMEOUTS = 1;
/**
 * A node whose file lists no other one listens for longer, because no other initial member can tell it of a node that
 * its file lacks.
 */
const ALONE_ELECTION_TIMEOUTS = 3;
/** Why what this node's file lists can't be the whole cluster. No cluster begins then. */
export type Contradiction =
  /** These nodes of the cluster's name are not in the file. */
  | { readonly kind: 'unknownPeers'; readonly ids: readonly NodeId[] }
  /** `peer` was started to join a cluster that exists. */
  | { readonly kind: 'joiner'; readonly peer: NodeId }
  /** `peer` knows of other nodes than this one. */
  | { readonly kind: 'otherNodes'; readonly peer: NodeId; readonly theirs: NodeId[]; readonly own: NodeId[] };

/** For what an uninitialized node waits. */
export type Waiting =
  | { readonly kind: 'toBeAdded' }
  | { readonly kind: 'links'; readonly missing: readonly NodeId[] }
  /** These nodes belong to a cluster. */
  | { readonly kind: 'leader'; readonly members: readonly NodeId[] }
  | { readonly kind: 'others' };

/** An uninitialized node first only listens. Then it may begin a cluster, until it is about to belong to one. */
type Phase = 'listening' | 'ready' | 'joining';

export class Bootstrap {
  #phase: Phase = 'listening';
  readonly #parts: Parts;
  readonly #core: CoreView;
  readonly #peers: Pick<PeerSelection, 'isLost'>;
  /** The nodes with which a new cluster begins. Null for a node that waits to be added to one. */
  readonly #initialMembers: readonly InitialMember[] | null;
  readonly #listenMs: number;
  #listensUntilMs = Number.POSITIVE_INFINITY;
  readonly #neighbours: Neighbours;
  readonly #unknownPeers: UnknownPeers;
  #announcedAtMs = 0;

  constructor(parts: Parts, core: CoreView, peers: Pick<PeerSelection, 'isLost'>, neighbours: Neighbours) {
    const { initial, timing } = parts;
    this.#unknownPeers = new UnknownPeers(timing.electionTimeoutMs);
    this.#parts = parts;
    this.#core = core;
    this.#peers = peers;
    this.#neighbours = neighbours;
    this.#initialMembers = initial.kind === 'join' ? null : initial.nodes;
    const isAlone = this.#initialMembers?.length === 1;
    const electionTimeouts = isAlone ? ALONE_ELECTION_TIMEOUTS : LISTEN_ELECTION_TIMEOUTS;
    // No other cluster can know an unknown node, so it need not listen before it tells anything.
    this.#listenMs = initial.isUnknown === true ? 0 : timing.electionTimeoutMs * electionTimeouts;
  }

  /** From now on, other nodes can link with this one. */
  listen(): void {
    this.#listensUntilMs = this.#parts.clock.monotonicMs() + this.#listenMs;
  }

  /**
   * That this node belongs to a cluster is being made durable, or is: it must not pass for uninitialized any more.
   */
  get isJoining(): boolean {
    return this.#phase === 'joining';
  }

  markJoining(): void {
    this.#phase = 'joining';
  }

  tick(nowMs: number): void {
    if (this.#unknownPeers.forget(nowMs, this.#isInCluster())) this.announce();
    if (this.#phase === 'listening' && nowMs >= this.#listensUntilMs) {
      this.#phase = 'ready';
      this.announce();
    }
    // While no leader is known, the other nodes may know members that this node does not, and answer with them.
    const { rights, term, leader } = this.#core;
    const seeksOthers = rights.lifecycle === 'uninitialized' || term === 0 || leader === NO_NODE;
    if (!seeksOthers || nowMs - this.#announcedAtMs < this.#parts.timing.electionTimeoutMs) return;
    this.#announcedAtMs = nowMs;
    this.announce();
  }

  linkUp(peer: NodeId): void {
    this.#tell([peer]);
  }

  /**
   * A node of this cluster's name that is no peer asked for a link: a member that this node's file lacks, or a node
   * whose file lists this one, but not the other way round.
   */
  unknownPeer(id: NodeId): void {
    if (!this.#isInCluster() && this.#unknownPeers.add(id, this.#parts.clock.monotonicMs())) this.announce();
  }

  /** The lifecycle status, or what this node knows of others, has changed. */
  announce(): void {
    this.#tell(this.#neighbours.links.keys());
  }

  /**
   * A node that still listens tells nothing; otherwise another could
   * bootstrap before this one has heard of all members.
   *
   * How the cluster began is told only by members in term 0. Once there is a term, a majority has come in by it, so the
   * others can wait for a leader. And an old copy of a directory, from before it came in, must not come in a second
   * time: it would have forgotten its promises.
   */
  #tell(peers: Iterable<NodeId>): void {
    const { term, log, rights } = this.#core;
    const { lifecycle, directoryId } = rights;
    if (lifecycle === 'uninitialized' && this.#phase !== 'ready') return;
    const message: LifecycleMessage = {
      kind: 'lifecycle',
      lifecycle,
      directoryId,
      nodes: this.#known(),
      first: term === 0 && log.lastIndex === 0 ? this.#parts.meta.first : null,
    };
    for (const peer of peers) sendMessage(this.#parts, peer, message);
  }

  #known(): NodeId[] {
    const initial = this.#initialMembers?.map(({ id }) => id) ?? [];
    return [...new Set([...initial, ...this.#unknownPeers.ids])].sort((a, b) => a - b);
  }

  /** The first configuration of a cluster that this node is to begin or to come in by; null if there is none now. */
  decide(): Configuration | null {
    const initialMembers = this.#initialMembers;
    if (this.#core.rights.lifecycle !== 'uninitialized' || this.isJoining) return null;
    for (const { first } of this.#neighbours.heard.values()) if (first !== null && this.#isNamedBy(first)) return first;
    return initialMembers !== null && this.#mayBootstrap(initialMembers) ? this.#draw(initialMembers) : null;
  }

  #isNamedBy(first: Configuration): boolean {
    const { id, rights } = this.#core;
    return detailOf(first, id)?.directoryId === rights.directoryId;
  }

  #mayBootstrap(initialMembers: readonly InitialMember[]): boolean {
    const core = this.#core;
    if (this.#phase !== 'ready' || this.#findContradiction() !== null) return false;
    return initialMembers.every(
      ({ id }) => id === core.id || (id > core.id && this.#neighbours.heard.get(id)?.lifecycle === 'uninitialized'),
    );
  }

  /** The first configuration: all initial members are voters, from the directories that they have told. */
  #draw(initialMembers: readonly InitialMember[]): Configuration {
    const details = initialMembers.map(({ id, address }) => {
      const directoryId = this.#neighbours.heard.get(id)?.directoryId ?? this.#core.rights.directoryId;
      return { id, address, directoryId, joins: false, replaces: NO_NODE };
    });
    const ids = initialMembers.map(({ id }) => id);
    return configurationOf(ids, details, newClusterId(this.#parts.random));
  }

  #findContradiction(): Contradiction | null {
    const unknown = this.#unknownPeers.ids;
    if (unknown.length > 0) return { kind: 'unknownPeers', ids: unknown };
    if (this.#core.rights.lifecycle !== 'uninitialized' || this.#initialMembers === null) return null;
    const own = this.#known();
    for (const [peer, { lifecycle, nodes }] of this.#neighbours.heard) {
      if (lifecycle !== 'uninitialized' || isSame(nodes, own)) continue;
      return nodes.length === 0 ? { kind: 'joiner', peer } : { kind: 'otherNodes', peer, theirs: [...nodes], own };
    }
    return null;
  }

  /** The contradiction to show to an operator: none once there is a leader. */
  get contradiction(): Contradiction | null {
    return this.#isInCluster() || this.#core.leader !== NO_NODE ? null : this.#findContradiction();
  }

  /** Null if this node is not uninitialized. */
  get waitsFor(): Waiting | null {
    const { id: self, rights } = this.#core;
    if (rights.lifecycle !== 'uninitialized') return null;
    if (this.#initialMembers === null) return { kind: 'toBeAdded' };
    const missing = this.#initialMembers
      .map(({ id }) => id)
      .filter((id) => id !== self && !this.#neighbours.links.has(id));
    if (missing.length > 0) return { kind: 'links', missing };
    const members = [...this.#neighbours.heard]
      .filter(([, { lifecycle }]) => lifecycle !== 'uninitialized')
      .map(([id]) => id);
    return members.length > 0 ? { kind: 'leader', members } : { kind: 'others' };
  }

  #isInCluster(): boolean {
    return this.#core.rights.lifecycle === 'normal' && !this.#peers.isLost;
  }
}

function isSame(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}
