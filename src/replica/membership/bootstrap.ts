import { isDeepStrictEqual } from 'node:util';
import { type Cause, causeOf, NO_CAUSE } from '../../base/cause.ts';
import { nodesText } from '../../base/format.ts';
import { highestLevelForProtocol, supportedVersions } from '../../base/versions.ts';
import { createVoterConfiguration, findMemberDetail } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type ClusterId, type Configuration, NO_CLUSTER, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { describeMissingPeers, isRefusedAsUnknown } from '../../transport/connection-problems.ts';
import type { InitialMember, ReplicaContext } from '../context.ts';
import { newClusterId } from './new-ids.ts';
import type { ConnectedPeers, PeerSelection } from './peer-selection.ts';

/**
 * Decides whether a node with an empty data directory should bootstrap a new cluster
 * (docs/internals/design/membership.md, "One node bootstraps the cluster"). Connected nodes exchange their lifecycle
 * status, directory id and list of known nodes. Then:
 *
 * - The node with the lowest id creates the first configuration once all nodes on its list are connected, uninitialized
 *   and report the same list.
 * - A node that receives a first configuration containing its own directory id adopts that configuration.
 * - Any other node waits for a leader (see `Membership`).
 *
 * The first configuration contains directory ids as well as node ids. This keeps a node that has since been wiped from
 * rejoining through it as a voter that has forgotten its votes and acknowledgments.
 *
 * A wiped node's configuration file may be outdated and list too few nodes. Two safeguards keep such a node from
 * bootstrapping a second cluster. First, it listens for a while, because members it does not know about keep dialing
 * it. Second, initial members exchange their node lists. No node bootstraps while the lists differ or an unlisted node
 * with the same cluster name is trying to connect.
 *
 * Raft requires initial voters that have identical state and have promised nothing. Only members in term 0 with an
 * empty log pass the first configuration on, so an old copy of an empty directory cannot use it to rejoin later.
 *
 * If member lists are edited between starts, two first configurations can list one directory. It accepts the first to
 * arrive. The two clusters have different ids, so each write belongs to exactly one.
 */

/**
 * How long an uninitialized node only listens before announcing itself, in election timeouts. Existing members dial a
 * node that is down at least every 250 ms. Members that normally wait to be dialed, or that were refused, try within
 * 800 ms.
 */
const ANNOUNCE_DELAY_ELECTION_TIMEOUTS = 1;
/**
 * The longer listening period for a node whose configuration file lists only itself, since no other initial member can
 * tell it about missing nodes.
 */
const SINGLE_NODE_ANNOUNCE_DELAY_ELECTION_TIMEOUTS = 3;

/**
 * Makes the bootstrap decision without performing I/O. `Membership` persists the decision and announces it to peers.
 */
export class Bootstrap {
  /**
   * True during the initial listening period. Announcing earlier could let another node bootstrap before this node has
   * heard from all existing members.
   */
  isDelayingAnnouncement = true;
  readonly #context: ReplicaContext;
  readonly #core: CoreView;
  readonly #peers: Pick<PeerSelection, 'isIsolated'>;
  /** The founding members of a new cluster, or null if this node is waiting to join an existing cluster. */
  readonly #initialMembers: readonly InitialMember[] | null;
  readonly #announceDelayMs: number;
  #announceAtMs = Number.POSITIVE_INFINITY;
  readonly #connectedPeers: ConnectedPeers;
  readonly #unknownPeers: UnknownPeers;

  constructor(
    context: ReplicaContext,
    core: CoreView,
    peers: Pick<PeerSelection, 'isIsolated'>,
    connectedPeers: ConnectedPeers,
  ) {
    const { initial, timing } = context;
    this.#unknownPeers = new UnknownPeers(timing.electionTimeoutMs);
    this.#context = context;
    this.#core = core;
    this.#peers = peers;
    this.#connectedPeers = connectedPeers;
    this.#initialMembers = initial.kind === 'join' ? null : initial.nodes;
    const isAlone = this.#initialMembers?.length === 1;
    const electionTimeouts = isAlone ? SINGLE_NODE_ANNOUNCE_DELAY_ELECTION_TIMEOUTS : ANNOUNCE_DELAY_ELECTION_TIMEOUTS;
    // No member of an earlier cluster can dial addresses that have never been used, so listening is unnecessary.
    this.#announceDelayMs = initial.hasFreshAddresses === true ? 0 : timing.electionTimeoutMs * electionTimeouts;
  }

  /** Starts the listening period. Call once peers can connect to this node. */
  startAnnounceDelay(): void {
    this.#announceAtMs = this.#context.clock.monotonicMs() + this.#announceDelayMs;
  }

  /** The initial members plus any unknown nodes that have tried to connect, sorted by id. */
  get knownNodes(): NodeId[] {
    const initial = this.#initialMembers?.map(({ id }) => id) ?? [];
    return [...new Set([...initial, ...this.#unknownPeers.ids])].sort((a, b) => a - b);
  }

  /** Expires unknown peers and ends the listening period when due. Returns whether there is a change to announce. */
  onTimer(nowMs: number): boolean {
    const hasExpired = this.#unknownPeers.expire(nowMs, this.#isInCluster());
    if (!this.isDelayingAnnouncement || nowMs < this.#announceAtMs) return hasExpired;
    this.isDelayingAnnouncement = false;
    return true;
  }

  /**
   * Records a connection attempt by a node that has this cluster's name but is not a peer: either a member missing from
   * this node's configuration file, or a node whose own file lists this node. Returns whether the node is newly
   * recorded.
   */
  recordUnknownPeer(id: NodeId, clusterId: ClusterId): boolean {
    return !this.#isInCluster() && this.#unknownPeers.add(id, clusterId, this.#context.clock.monotonicMs());
  }

  /**
   * Returns the first configuration for this uninitialized node, whether created here or received from a peer, or null
   * if the node must keep waiting.
   */
  chooseFirstConfiguration(): Configuration | null {
    const initialMembers = this.#initialMembers;
    for (const { first } of this.#connectedPeers.lifecycles.values())
      if (first !== null && this.#isThisDirectoryListedIn(first)) return first;
    return initialMembers !== null && this.#mayBootstrap(initialMembers)
      ? this.#createFirstConfiguration(initialMembers)
      : null;
  }

  /** The node id is not enough: a wiped node would consider itself a member (dragonboat 256). */
  #isThisDirectoryListedIn(first: Configuration): boolean {
    const { id, eligibility } = this.#core;
    return findMemberDetail(first, id)?.directoryId === eligibility.directoryId;
  }

  #mayBootstrap(initialMembers: readonly InitialMember[]): boolean {
    const core = this.#core;
    if (this.isDelayingAnnouncement || this.#findNodeListConflict() !== '') return false;
    return initialMembers.every(
      ({ id }) =>
        id === core.id || (id > core.id && this.#connectedPeers.lifecycles.get(id)?.lifecycle === 'uninitialized'),
    );
  }

  /**
   * Creates the first configuration, in which every initial member is a voter with the directory id that it reported.
   * It records their common level, because the first leader may never be connected to all of them, as this node is now.
   */
  #createFirstConfiguration(initialMembers: readonly InitialMember[]): Configuration {
    const details = initialMembers.map(({ id, address }) => {
      const directoryId = this.#connectedPeers.lifecycles.get(id)?.directoryId ?? this.#core.eligibility.directoryId;
      return { id, address, directoryId, joins: false, replaces: NO_NODE };
    });
    const ids = initialMembers.map(({ id }) => id);
    const protocolMax = Math.min(supportedVersions.protocolMax, ...this.#connectedPeers.protocolMaxes.values());
    return {
      ...createVoterConfiguration(ids, details, newClusterId(this.#context.random)),
      foundingLevel: highestLevelForProtocol(protocolMax),
    };
  }

  /**
   * Describes evidence that the configuration file does not list the whole cluster, which blocks bootstrapping. Returns
   * an empty string if there is none.
   */
  #findNodeListConflict(): string {
    const unknown = this.#unknownPeers.ids;
    if (unknown.length > 0) return describeUnlisted(unknown);
    if (this.#core.eligibility.lifecycle !== 'uninitialized' || this.#initialMembers === null) return '';
    const own = this.knownNodes;
    for (const [peer, { lifecycle, nodes }] of this.#connectedPeers.lifecycles) {
      if (lifecycle !== 'uninitialized' || isDeepStrictEqual(nodes, own)) continue;
      if (nodes.length === 0)
        return `node ${peer} only joins an existing cluster: it was started with --join, or has found old data in its dataDir`;
      return `the configuration files differ: node ${peer} knows of ${nodesText(nodes)}, this node of ${nodesText(own)}`;
    }
    return '';
  }

  /** The node list conflict to show to an operator. Empty once this node is in a cluster or knows a leader. */
  get nodeListConflict(): string {
    if (this.#isInCluster() || this.#core.leader !== NO_NODE) return '';
    if (!this.#isClusterKnownToExist()) return this.#findNodeListConflict();
    // Nodes that are waiting to be added do not hold up an existing cluster, but members that this node missed may.
    const members = this.#unknownPeers.idsWithClusterId;
    return members.length > 0 ? describeUnlisted(members) : '';
  }

  #isClusterKnownToExist(): boolean {
    const nodes = [this.#core.eligibility, ...this.#connectedPeers.lifecycles.values()];
    return nodes.some(({ lifecycle }) => lifecycle !== 'uninitialized');
  }

  /** Describes what this uninitialized node is waiting for. Empty once the node is initialized. */
  get waitingCause(): Cause {
    const { id: self, eligibility } = this.#core;
    const { clusterIds, lifecycles } = this.#connectedPeers;
    if (eligibility.lifecycle !== 'uninitialized') return NO_CAUSE;
    if (this.#initialMembers === null) return this.#joiningCause;
    const missing = this.#initialMembers
      .filter(({ id }) => id !== self && !clusterIds.has(id))
      .map(({ id }) => ({ id, ...this.#context.transport.problemOf(id) }));
    const absent = missing.length === 0 ? '' : `; ${describeMissingPeers(missing)}`;
    const isRefused = missing.some(isRefusedAsUnknown);
    const members = [...clusterIds]
      .filter(
        ([id, cluster]) => cluster !== NO_CLUSTER || (lifecycles.get(id) ?? eligibility).lifecycle !== 'uninitialized',
      )
      .map(([id]) => id);
    if (members.length > 0) {
      const belong = `${nodesText(members)} ${members.length > 1 ? 'belong' : 'belongs'} to a cluster`;
      // A new node accepts every node in its file, so a connection to one says less than the refusal of a member.
      if (isRefused) return causeOf('unknownToPeers', `${belong}: node ${self} waits for its leader${absent}`);
      return causeOf('awaitingLeader', `${belong}: this node waits for its leader${absent}`);
    }
    if (missing.length === 0)
      return causeOf('bootstrapping', 'the initial members of this new cluster are about to bootstrap it');
    const code = isRefused ? 'unknownToPeers' : 'bootstrapping';
    return causeOf(code, `a new cluster is bootstrapped once all its initial members are connected${absent}`);
  }

  /** `member add` needs a running cluster. Beside old data, there may be none, unless a peer gives evidence of one. */
  get #joiningCause(): Cause {
    const { initial, transport } = this.#context;
    const self = this.#core.id;
    const { nodes, overlookedNodes = [] } = initial;
    const isRefused = () => nodes.some(({ id }) => id !== self && isRefusedAsUnknown(transport.problemOf(id)));
    if (overlookedNodes.length > 0 && !this.#isClusterKnownToExist() && !isRefused())
      return causeOf('overlookedData', describeOverlookedData(overlookedNodes));
    return causeOf('notAdded', `this node is not a member of a cluster yet; to add it: raftkv member add ${self}`);
  }

  #isInCluster(): boolean {
    return this.#core.eligibility.lifecycle === 'normal' && !this.#peers.isIsolated;
  }
}

/** Omits the path, because `/readyz` is open to everyone. */
function describeOverlookedData(ids: readonly NodeId[]): string {
  return (
    `a new cluster would overlook the data of ${nodesText(ids)} in dataDir. If that cluster runs on other ` +
    'machines, start or reconnect them. Otherwise, put the old ids back into the configuration, or move that data ' +
    'elsewhere to start empty, and restart the nodes. See docs/guides/troubleshooting.md, "Nodes wait beside old data"'
  );
}

function describeUnlisted(ids: readonly NodeId[]): string {
  return `${nodesText(ids)} of this cluster ${ids.length > 1 ? 'are' : 'is'} not in the configuration file`;
}

/**
 * How long a connection attempt by an unknown node blocks bootstrapping. A refused member retries within 800 ms and so
 * keeps blocking, while a single stray attempt causes only a short delay.
 */
const UNKNOWN_PEER_TTL_MS = 1_200;
/**
 * An unknown node that repeatedly tries to connect is probably a member of an existing cluster, so this node must not
 * bootstrap a new one. Bootstrapping stays blocked for this many election timeouts after the last attempt, which is
 * long enough to outlast a typical network partition.
 */
const PERSISTENT_PEER_TTL_ELECTION_TIMEOUTS = 100;
const PERSISTENT_PEER_ATTEMPTS_MIN = 3;
/**
 * Bounds memory use. One unknown node is enough to block bootstrapping; the others only appear in the error message.
 */
const UNKNOWN_PEERS_MAX = 16;

/** The number of connection attempts by an unknown node, and the time and cluster id of the latest. */
interface ConnectionAttempts {
  readonly count: number;
  readonly lastAttemptAtMs: number;
  readonly clusterId: ClusterId;
}

/** Tracks recent connection attempts by nodes that have this cluster's name but are not known peers. */
class UnknownPeers {
  readonly #persistentTtlMs: number;
  readonly #attempts = new Map<NodeId, ConnectionAttempts>();

  constructor(electionTimeoutMs: number) {
    this.#persistentTtlMs = PERSISTENT_PEER_TTL_ELECTION_TIMEOUTS * electionTimeoutMs;
  }

  /** The ids of the unknown nodes, in ascending order. */
  get ids(): NodeId[] {
    return [...this.#attempts.keys()].sort((a, b) => a - b);
  }

  /** The unknown nodes that have joined a cluster, in ascending order. */
  get idsWithClusterId(): NodeId[] {
    return this.ids.filter((id) => this.#attempts.get(id)?.clusterId !== NO_CLUSTER);
  }

  /** Records a connection attempt. Returns whether the node is newly recorded. */
  add(id: NodeId, clusterId: ClusterId, nowMs: number): boolean {
    const known = this.#attempts.get(id);
    if (known === undefined && this.#attempts.size >= UNKNOWN_PEERS_MAX) return false;
    this.#attempts.set(id, { count: (known?.count ?? 0) + 1, lastAttemptAtMs: nowMs, clusterId });
    return known === undefined;
  }

  /** Removes the nodes that have stopped trying to connect, or all nodes. Returns whether any were removed. */
  expire(nowMs: number, shouldExpireAll: boolean): boolean {
    const before = this.#attempts.size;
    for (const [id, { count, lastAttemptAtMs }] of this.#attempts) {
      const ttlMs = count < PERSISTENT_PEER_ATTEMPTS_MIN ? UNKNOWN_PEER_TTL_MS : this.#persistentTtlMs;
      if (shouldExpireAll || nowMs - lastAttemptAtMs > ttlMs) this.#attempts.delete(id);
    }
    return this.#attempts.size < before;
  }
}
