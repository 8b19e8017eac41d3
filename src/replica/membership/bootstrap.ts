import { listed } from '../../base/node-names.ts';
import { configurationOf, detailOf } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type Configuration, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { notConnected } from '../../transport/link-problems.ts';
import type { InitialMember, Parts } from '../parts.ts';
import { newClusterId } from './new-ids.ts';
import type { ConnectedPeers, PeerSelection } from './peer-selection.ts';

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
 * And initial members tell each other which nodes they know. While a node of this cluster's name that is on no list
 * asks for links, or the lists differ, no node bootstraps.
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
const SINGLE_NODE_LISTEN_ELECTION_TIMEOUTS = 3;

/** Only decides. `Membership` tells the others, and makes the decision durable. */
export class Bootstrap {
  /** At first a node only listens. Otherwise another could bootstrap before this one has heard of all members. */
  isListening = true;
  readonly #parts: Parts;
  readonly #core: CoreView;
  readonly #peers: Pick<PeerSelection, 'isIsolated'>;
  /** The nodes with which a new cluster begins. Null for a node that waits to be added to one. */
  readonly #initialMembers: readonly InitialMember[] | null;
  readonly #listenMs: number;
  #listensUntilMs = Number.POSITIVE_INFINITY;
  readonly #connectedPeers: ConnectedPeers;
  readonly #unknownPeers: UnknownPeers;

  constructor(parts: Parts, core: CoreView, peers: Pick<PeerSelection, 'isIsolated'>, connectedPeers: ConnectedPeers) {
    const { initial, timing } = parts;
    this.#unknownPeers = new UnknownPeers(timing.electionTimeoutMs);
    this.#parts = parts;
    this.#core = core;
    this.#peers = peers;
    this.#connectedPeers = connectedPeers;
    this.#initialMembers = initial.kind === 'join' ? null : initial.nodes;
    const isAlone = this.#initialMembers?.length === 1;
    const electionTimeouts = isAlone ? SINGLE_NODE_LISTEN_ELECTION_TIMEOUTS : LISTEN_ELECTION_TIMEOUTS;
    // If its addresses were never used, no member of an older cluster can dial it, so there is nothing to listen for.
    this.#listenMs = initial.isUnknown === true ? 0 : timing.electionTimeoutMs * electionTimeouts;
  }

  /** From now on, other nodes can link with this one. */
  listen(): void {
    this.#listensUntilMs = this.#parts.clock.monotonicMs() + this.#listenMs;
  }

  /** The nodes that this one would begin a cluster with, or that have asked it for a link; ascending. */
  get knownNodes(): NodeId[] {
    const initial = this.#initialMembers?.map(({ id }) => id) ?? [];
    return [...new Set([...initial, ...this.#unknownPeers.ids])].sort((a, b) => a - b);
  }

  /** Returns whether this node has news for the others. */
  onTimer(nowMs: number): boolean {
    const hasExpired = this.#unknownPeers.expire(nowMs, this.#isInCluster());
    if (!this.isListening || nowMs < this.#listensUntilMs) return hasExpired;
    this.isListening = false;
    return true;
  }

  /**
   * A node of this cluster's name that is no peer asked for a link: a member that this node's file lacks, or a node
   * whose file lists this one, but not the other way round. Returns whether that is news.
   */
  recordUnknownPeer(id: NodeId): boolean {
    return !this.#isInCluster() && this.#unknownPeers.add(id, this.#parts.clock.monotonicMs());
  }

  /** The first configuration by which an uninitialized node is to begin a cluster, or to come in; null if none yet. */
  chooseFirstConfiguration(): Configuration | null {
    const initialMembers = this.#initialMembers;
    for (const { first } of this.#connectedPeers.lifecycles.values())
      if (first !== null && this.#isNamedBy(first)) return first;
    return initialMembers !== null && this.#mayBootstrap(initialMembers)
      ? this.#createFirstConfiguration(initialMembers)
      : null;
  }

  #isNamedBy(first: Configuration): boolean {
    const { id, rights } = this.#core;
    return detailOf(first, id)?.directoryId === rights.directoryId;
  }

  #mayBootstrap(initialMembers: readonly InitialMember[]): boolean {
    const core = this.#core;
    if (this.isListening || this.#findNodeListConflict() !== '') return false;
    return initialMembers.every(
      ({ id }) =>
        id === core.id || (id > core.id && this.#connectedPeers.lifecycles.get(id)?.lifecycle === 'uninitialized'),
    );
  }

  /** The first configuration: all initial members are voters, from the directories that they have told. */
  #createFirstConfiguration(initialMembers: readonly InitialMember[]): Configuration {
    const details = initialMembers.map(({ id, address }) => {
      const directoryId = this.#connectedPeers.lifecycles.get(id)?.directoryId ?? this.#core.rights.directoryId;
      return { id, address, directoryId, joins: false, replaces: NO_NODE };
    });
    const ids = initialMembers.map(({ id }) => id);
    return configurationOf(ids, details, newClusterId(this.#parts.random));
  }

  /** Why what this node's file lists can't be the whole cluster; empty if it can. No cluster begins then. */
  #findNodeListConflict(): string {
    const unknown = this.#unknownPeers.ids;
    if (unknown.length > 0)
      return `${listed(unknown)} of this cluster ${unknown.length > 1 ? 'are' : 'is'} not in the configuration file`;
    if (this.#core.rights.lifecycle !== 'uninitialized' || this.#initialMembers === null) return '';
    const own = this.knownNodes;
    for (const [peer, { lifecycle, nodes }] of this.#connectedPeers.lifecycles) {
      if (lifecycle !== 'uninitialized' || areSameNodes(nodes, own)) continue;
      if (nodes.length === 0) return `node ${peer} was started with --join: it waits for a cluster that exists`;
      return `the configuration files differ: node ${peer} knows of ${listed(nodes)}, this node of ${listed(own)}`;
    }
    return '';
  }

  /** The contradiction to show to an operator: none once there is a leader. */
  get nodeListConflict(): string {
    return this.#isInCluster() || this.#core.leader !== NO_NODE ? '' : this.#findNodeListConflict();
  }

  /** For what this node waits, in words; empty if it is not uninitialized. */
  get waitingFor(): string {
    const { id: self, rights } = this.#core;
    const { clusterIds, lifecycles } = this.#connectedPeers;
    if (rights.lifecycle !== 'uninitialized') return '';
    if (this.#initialMembers === null)
      return `this node is not a member of a cluster yet; to add it: raftkv member add ${self}`;
    const missing = this.#initialMembers
      .filter(({ id }) => id !== self && !clusterIds.has(id))
      .map(({ id }) => ({ id, ...this.#parts.transport.problemOf(id) }));
    if (missing.length > 0)
      return `a new cluster is bootstrapped once all its initial members are connected; ${notConnected(missing)}`;
    const members = [...lifecycles].filter(([, { lifecycle }]) => lifecycle !== 'uninitialized').map(([id]) => id);
    if (members.length === 0) return 'the initial members of this new cluster are about to bootstrap it';
    return `${listed(members)} ${members.length > 1 ? 'belong' : 'belongs'} to a cluster: this node waits for its leader`;
  }

  #isInCluster(): boolean {
    return this.#core.rights.lifecycle === 'normal' && !this.#peers.isIsolated;
  }
}

function areSameNodes(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}

/**
 * An unknown node that has asked for a link keeps a cluster from being bootstrapped until it has not asked for this
 * long. A refused member asks again within 800 ms, so a single hello of an unknown node costs a moment.
 */
const UNKNOWN_PEER_TTL_MS = 1_200;
/**
 * The same for a node that has asked several times, as a member does. Much longer than the network is usually cut,
 * because members that are only cut off would be forgotten.
 */
const PERSISTENT_PEER_TTL_ELECTION_TIMEOUTS = 100;
const PERSISTENT_PEER_ATTEMPTS_MIN = 3;
/** Bounds the memory. One unknown node blocks the bootstrap; the others are only named in the message. */
const UNKNOWN_PEERS_MAX = 16;

/** How often an unknown node asked for a link, and when last. */
interface ConnectionAttempts {
  readonly count: number;
  readonly lastMs: number;
}

/** The nodes of this cluster's name that this node does not know and that asked for a link lately. */
class UnknownPeers {
  readonly #persistentTtlMs: number;
  readonly #attempts = new Map<NodeId, ConnectionAttempts>();

  constructor(electionTimeoutMs: number) {
    this.#persistentTtlMs = PERSISTENT_PEER_TTL_ELECTION_TIMEOUTS * electionTimeoutMs;
  }

  /** Ascending. */
  get ids(): NodeId[] {
    return [...this.#attempts.keys()].sort((a, b) => a - b);
  }

  /** Returns whether that is news. */
  add(id: NodeId, nowMs: number): boolean {
    const known = this.#attempts.get(id);
    if (known === undefined && this.#attempts.size >= UNKNOWN_PEERS_MAX) return false;
    this.#attempts.set(id, { count: (known?.count ?? 0) + 1, lastMs: nowMs });
    return known === undefined;
  }

  /** Forgets those that have given up, or all. Returns whether there were any. */
  expire(nowMs: number, shouldExpireAll: boolean): boolean {
    const before = this.#attempts.size;
    for (const [id, { count, lastMs }] of this.#attempts) {
      const ttlMs = count < PERSISTENT_PEER_ATTEMPTS_MIN ? UNKNOWN_PEER_TTL_MS : this.#persistentTtlMs;
      if (shouldExpireAll || nowMs - lastMs > ttlMs) this.#attempts.delete(id);
    }
    return this.#attempts.size < before;
  }
}
