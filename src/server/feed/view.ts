import { hostAndPort } from '../../base/addresses.ts';
import { describeNotAdded, distinctCauses } from '../../base/cause.ts';
import { findMemberDetail, members } from '../../raft/state/configuration.ts';
import type { Configuration, NodeAddress, NodeId } from '../../raft/state/types.ts';
import { describePendingMemberChange } from '../../replica/health/health.ts';
import { isRefusedAsForeign, isRefusedAsUnknown } from '../../transport/connection-problems.ts';
import type { ConnectionProblem } from '../../transport/types.ts';
import {
  CONNECTING_SECONDS_MAX,
  describeNodeInView,
  lacksData,
  type Membership,
  membershipInView,
  type NodeDescription,
} from './phase.ts';
import {
  type CheckedNode,
  type ForeignNode,
  findHealthProblems,
  type HealthReport,
  problemOf,
  warningsOf,
  withForeignNodes,
} from './problems.ts';
import type { ClusterView, NodeSample, NodeView } from './types.ts';
import { describeUpgrade } from './upgrade.ts';

/** Combines the samples from all nodes into a `ClusterView`, including the cluster's health problems. */

/** A connected node that has not responded for this long has missed two sample requests and counts as unreachable. */
const UNREACHABLE_AFTER_MS = 1500;

/** Everything the watched node knows, from which a view is built. */
export interface ViewInputs {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly atMs: number;
  /** This node's own sample; null while it is recovering its log. */
  readonly own: NodeSample | null;
  /** Why this node is not ready; empty if it is ready. */
  readonly readiness: Pick<HealthReport, 'reason' | 'reasonCode'>;
  /** The cluster membership as known to this node; null while it is recovering its log. */
  readonly configuration: Configuration | null;
  /** The nodes listed in the configuration file. */
  readonly listedNodes: readonly ListedNode[];
  /** Whether the given node has been a voter at any time since this node started. */
  readonly hadVote: (id: NodeId) => boolean;
  readonly peerOf: (id: NodeId) => PeerState;
}

export type ListedNode = NodeAddress & { readonly id: NodeId };

export interface PeerState extends ConnectionProblem {
  readonly isLinked: boolean;
  readonly silentMs: number;
  readonly sample: NodeSample | null;
  /** For how long this node has known the peer as a member; infinite if it is not one. */
  readonly memberMs: number;
}

/** Returns the ids of all members and of the nodes in the configuration file, in ascending order. */
export function listNodeIds({ nodeId, configuration, listedNodes }: Pick<ViewInputs, NodeListFields>): NodeId[] {
  const memberIds = configuration === null ? [] : members(configuration);
  const ids = new Set([nodeId, ...memberIds, ...listedNodes.map(({ id }) => id)]);
  return [...ids].sort((a, b) => a - b);
}

type NodeListFields = 'nodeId' | 'configuration' | 'listedNodes';

type DescribedNode = NodeView & NodeDescription & { readonly membership: Membership };

export function buildClusterView(inputs: ViewInputs): ClusterView {
  const { cluster, nodeId, atMs, own, configuration } = inputs;
  const { voters = [], learners = [], votersOutgoing = [], removed = [] } = configuration ?? {};
  const nodes = listNodeIds(inputs).map((id) => buildNodeView(id, inputs));
  const joining = joiningNodeIds(configuration);
  const view = { seenBy: nodeId, voters, learners, joining, nodes };
  const described = nodes.map((node) => ({
    ...node,
    ...describeNodeInView(node, view),
    membership: membershipInView(node.id, view),
  }));
  const inside = described.filter(({ phase }) => phase !== 'outside' && phase !== 'unknown');
  const healing = findHealingNodes(inside, inputs);
  const leaving = [...votersOutgoing, ...removed];
  const waiting = described.filter(({ id, phase }) => phase === 'outside' && !leaving.includes(id));
  const isOutside = described.some(({ id, phase }) => id === nodeId && phase === 'outside');
  // A node that is leaving, or is still replaying earlier membership changes, cannot tell who is waiting.
  const canAdvise = ({ id }: NodeView) => (lacksData(own?.role) ? id === nodeId : !isOutside);
  const samples = nodes.flatMap(({ reachable, sample }) => (reachable && sample ? [sample] : []));
  const isLeaderless = samples.some(({ role }) => !lacksData(role)) && samples.every(({ leader }) => leader === null);
  const checked = described.filter((node) => (inside.includes(node) ? !node.pending : isMissedPeer(node, inputs)));
  const foreign = findForeignNodes(checked, inputs);
  const reported = findHealthProblems(
    checked
      .filter((node) => !foreign.some(({ id }) => id === node.id))
      .map((node) => toCheckedNode(node, healing.includes(node.id), inputs)),
    {
      hasLeader: samples.some(({ leader }) => leader !== null),
      seenBy: nodeId,
      commitIndex: Math.max(0, ...samples.map(({ commitIndex }) => commitIndex)),
      storeUsageRatio: own === null ? 0 : own.storeBytes / own.storeBytesMax,
      nowMs: atMs,
    },
  );
  const problems = withForeignNodes(reported, foreign, own?.leader ?? 0);
  const warnings = distinctCauses([
    ...inside.flatMap(({ sample }) => (sample === null ? [] : warningsOf(sample))),
    ...waiting
      .filter(canAdvise)
      .map(({ id }) => problemOf('notAdded', describeNotAdded(`node ${id}`, id, !isLeaderless))),
  ]);
  return {
    cluster,
    clusterId: configuration?.clusterId ?? '',
    atMs,
    seenBy: nodeId,
    voters,
    learners,
    joining,
    leader: own?.leader ?? null,
    term: own?.term ?? 0,
    memberChange: configuration === null || isOutside ? '' : describeMemberChange(configuration, healing, foreign),
    upgrade: describeUpgrade(
      nodes.flatMap(({ id, reachable, sample }) => (reachable && sample ? [{ id, ...sample }] : [])),
    ),
    healthProblems: problems.map(({ text }) => text),
    healthProblemCodes: problems.map(({ code }) => code),
    warnings: warnings.map(({ text }) => text),
    warningCodes: warnings.map(({ code }) => code),
    nodes,
  };
}

/** Both sides refuse each other alike. Only a leader shows that this node is not the one with the wrong data. */
function findForeignNodes(nodes: readonly NodeView[], { own, peerOf }: ViewInputs): ForeignNode[] {
  if (!own?.leader) return [];
  return nodes
    .filter(({ id, reachable }) => !reachable && isRefusedAsForeign(peerOf(id)))
    .map(({ id }) => ({ id, refusal: peerOf(id).problem }));
}

function toCheckedNode(node: DescribedNode, isHealing: boolean, inputs: ViewInputs): CheckedNode {
  const { id, membership, phase, reachable, sample } = node;
  const { nodeId, own, readiness, peerOf } = inputs;
  // The membership change already explains why a healing node or a new learner is not ready.
  const isExplained = isHealing || (phase === 'learning' && lacksData(sample?.role) && Boolean(own?.leader));
  if (id === nodeId) return { id, membership, isExplained, report: { ...sample, ...readiness }, failure: '' };
  return { id, membership, isExplained, report: reachable ? sample : null, failure: peerOf(id).problem };
}

/** Whether a node without data is waiting for this peer, and cannot connect for a reason other than its membership. */
function isMissedPeer({ id, phase }: DescribedNode, { own, peerOf }: ViewInputs): boolean {
  if (phase !== 'unknown' || !lacksData(own?.role) || own?.leader) return false;
  const peer = peerOf(id);
  return peer.problem !== '' && !isRefusedAsUnknown(peer);
}

/**
 * Returns the nodes that are catching up to become voters. A replacement for another node is excluded, because it does
 * not add a voter.
 */
function joiningNodeIds(configuration: Configuration | null): NodeId[] {
  const { voters = [], details = [] } = configuration ?? {};
  return details
    .filter(({ id, joins, replaces }) => joins && replaces === 0 && !voters.includes(id))
    .map(({ id }) => id);
}

/**
 * Returns the nodes that lost their data and are automatically restoring it, and their voting eligibility, from their
 * peers. The problems they report in the meantime need no operator action. Healing requires a leader and a majority
 * with intact data.
 */
function findHealingNodes(nodes: readonly NodeView[], { own, configuration, hadVote }: ViewInputs): NodeId[] {
  if (configuration === null || !own?.leader) return [];
  const hasNoData = ({ sample }: NodeView) => lacksData(sample?.role);
  const { voters } = configuration;
  const intactVoters = nodes.filter((node) => voters.includes(node.id) && node.reachable && !hasNoData(node));
  if (intactVoters.length * 2 <= voters.length) return [];
  const isStaying = (id: NodeId) => voters.includes(id) || configuration.learnersNext.includes(id);
  const inTransition = [...joiningNodeIds(configuration), ...changingVoters(configuration).filter(isStaying)];
  // The last sample of a new voter can be older than its promotion.
  const isPromoted = ({ id, sample }: NodeView) =>
    voters.includes(id) && sample?.role === 'recovering' && sample.leader;
  return nodes
    .filter((node) => node.reachable || node.pending)
    .filter((node) => hadVote(node.id) && ((hasNoData(node) && !isPromoted(node)) || inTransition.includes(node.id)))
    .map(({ id }) => id);
}

/** Returns the nodes that are being added or removed as voters in a joint configuration. */
function changingVoters({ voters, votersOutgoing }: Configuration): NodeId[] {
  if (votersOutgoing.length === 0) return [];
  return [...voters, ...votersOutgoing].filter((id) => !voters.includes(id) || !votersOutgoing.includes(id));
}

function describeMemberChange(
  configuration: Configuration,
  healing: readonly NodeId[],
  foreign: readonly ForeignNode[],
): string {
  // A node of another cluster receives no data, although the leader lists it as joining.
  const details = configuration.details.filter(({ id }) => !foreign.some((node) => node.id === id));
  const joining = details.filter(({ joins }) => joins).map(({ id }) => id);
  const isOnlyHealing = [...joining, ...changingVoters(configuration)].every((id) => healing.includes(id));
  const texts = healing.map((id) => `node ${id} lost its data and is restoring it from its peers; no action is needed`);
  return [...texts, ...(isOnlyHealing ? [] : [describePendingMemberChange({ ...configuration, details })])].join('; ');
}

function buildNodeView(id: NodeId, { nodeId, own, configuration, listedNodes, peerOf }: ViewInputs): NodeView {
  const logged = configuration === null ? null : findMemberDetail(configuration, id)?.address;
  const addresses = addressesOf(listedNodes.find((node) => node.id === id) ?? logged ?? null);
  if (id === nodeId) return { id, addresses, reachable: true, silentMs: 0, sample: own };
  const { isLinked, silentMs, sample, problem, memberMs } = peerOf(id);
  const isRecent = silentMs <= UNREACHABLE_AFTER_MS;
  const reachable = isLinked && isRecent;
  // A node without data reconnects to its peers when it joins their cluster.
  const isAwaited = sample === null || (!reachable && lacksData(sample.role));
  const pending = isAwaited && problem === '' && (isRecent || memberMs < CONNECTING_SECONDS_MAX * 1000);
  return { id, addresses, reachable, pending, silentMs, sample };
}

function addressesOf(address: NodeAddress | null): NodeView['addresses'] {
  if (address === null) return { client: '', peer: '', admin: '' };
  const { host, clientPort, peerPort, adminPort } = address;
  return {
    client: hostAndPort(host, clientPort),
    peer: hostAndPort(host, peerPort),
    admin: hostAndPort(host, adminPort),
  };
}
