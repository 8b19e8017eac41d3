import { hostAndPort } from '../../base/addresses.ts';
import { findMemberDetail, members } from '../../raft/state/configuration.ts';
import type { Configuration, NodeAddress, NodeId } from '../../raft/state/types.ts';
import { describePendingMemberChange } from '../../replica/health/health.ts';
import {
  adviseAdding,
  describeNodeInView,
  explainNotReady,
  isRefusedAsUnknown,
  lacksData,
  type Membership,
  membershipInView,
  type NodeDescription,
  omitAdviceToAdd,
} from './phase.ts';
import { findMissingConnections, findNodeProblems, findStoreProblems } from './problems.ts';
import type { ClusterView, NodeSample, NodeView } from './types.ts';
import { describeUpgrade } from './upgrade.ts';

/** Combines the samples from all nodes into a `ClusterView`, including the cluster's health problems. */

/** A connected node that has not responded for this long has missed two sample requests and counts as unreachable. */
const UNREACHABLE_AFTER_MS = 1500;

/**
 * A node reconnects to its peers when it joins a cluster. A wiped node that is disconnected for less than this still
 * counts as healing.
 */
const RECONNECT_GRACE_MS = 1000;

/** Everything the watched node knows, from which a view is built. */
export interface ViewInputs {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly atMs: number;
  /** This node's own sample; null while it is recovering its log. */
  readonly own: NodeSample | null;
  /** Why this node is not ready; empty if it is ready. */
  readonly ownReason: string;
  /** The cluster membership as known to this node; null while it is recovering its log. */
  readonly configuration: Configuration | null;
  /** The nodes listed in the configuration file. */
  readonly listedNodes: readonly ListedNode[];
  /** Whether the given node has been a voter at any time since this node started. */
  readonly hadVote: (id: NodeId) => boolean;
  readonly peerOf: (id: NodeId) => PeerState;
}

export type ListedNode = NodeAddress & { readonly id: NodeId };

export interface PeerState {
  readonly isLinked: boolean;
  readonly silentMs: number;
  readonly sample: NodeSample | null;
  /** Why the last attempt to connect to the peer failed; may be empty. */
  readonly problem: string;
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
  // The membership change already explains why a healing node or a new learner is not ready.
  const isExplained = ({ id, phase, sample }: DescribedNode) =>
    healing.includes(id) || (phase === 'learning' && lacksData(sample?.role) && Boolean(own?.leader));
  const healthChecked = described.filter((node) =>
    inside.includes(node) ? !isExplained(node) : isMissedPeer(node, inputs),
  );
  const problems = [
    ...collectHealthProblems(healthChecked, inputs),
    ...inside.filter(isExplained).flatMap((node) => collectProblemsWhileCatchingUp(node, atMs)),
  ];
  const leaving = [...votersOutgoing, ...removed];
  const waiting = described.filter(({ id, phase }) => phase === 'outside' && !leaving.includes(id));
  const isOutside = described.some(({ id, phase }) => id === nodeId && phase === 'outside');
  // A node that is leaving, or is still replaying earlier membership changes, cannot tell who is waiting.
  const canAdvise = ({ id }: NodeView) => (lacksData(own?.role) ? id === nodeId : !isOutside);
  const samples = nodes.flatMap(({ reachable, sample }) => (reachable && sample ? [sample] : []));
  const isLeaderless = samples.some(({ role }) => !lacksData(role)) && samples.every(({ leader }) => leader === null);
  const describeWaiting = ({ id }: NodeView) =>
    `node ${id} is not a member of the cluster${isLeaderless ? '' : `; ${adviseAdding(id)}`}`;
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
    memberChange: configuration === null || isOutside ? '' : describeMemberChange(configuration, healing),
    upgrade: describeUpgrade(
      nodes.flatMap(({ id, reachable, sample }) => (reachable && sample ? [{ id, ...sample }] : [])),
    ),
    healthProblems: distinctNonEmpty(problems.map(omitAdviceToAdd)),
    warnings: distinctNonEmpty([
      ...inside.flatMap(({ sample }) => sample?.warnings ?? []),
      ...waiting.filter(canAdvise).map(describeWaiting),
    ]),
    nodes,
  };
}

/** Whether a node without data is waiting for this peer, and cannot connect for a reason other than its membership. */
function isMissedPeer({ id, phase }: DescribedNode, { own, peerOf }: ViewInputs): boolean {
  if (phase !== 'unknown' || !lacksData(own?.role) || own?.leader) return false;
  const { problem } = peerOf(id);
  return problem !== '' && !isRefusedAsUnknown(problem);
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
  return nodes
    .filter((node) => node.reachable || node.silentMs < RECONNECT_GRACE_MS)
    .filter((node) => hadVote(node.id) && (hasNoData(node) || inTransition.includes(node.id)))
    .map(({ id }) => id);
}

/** Returns the nodes that are being added or removed as voters in a joint configuration. */
function changingVoters({ voters, votersOutgoing }: Configuration): NodeId[] {
  if (votersOutgoing.length === 0) return [];
  return [...voters, ...votersOutgoing].filter((id) => !voters.includes(id) || !votersOutgoing.includes(id));
}

function describeMemberChange(configuration: Configuration, healing: readonly NodeId[]): string {
  const joining = configuration.details.filter(({ joins }) => joins).map(({ id }) => id);
  const isOnlyHealing = [...joining, ...changingVoters(configuration)].every((id) => healing.includes(id));
  const texts = healing.map((id) => `node ${id} lost its data and is restoring it from its peers; no action is needed`);
  return [...texts, ...(isOnlyHealing ? [] : [describePendingMemberChange(configuration)])].join('; ');
}

function buildNodeView(id: NodeId, { nodeId, own, configuration, listedNodes, peerOf }: ViewInputs): NodeView {
  const logged = configuration === null ? null : findMemberDetail(configuration, id)?.address;
  const addresses = addressesOf(listedNodes.find((node) => node.id === id) ?? logged ?? null);
  if (id === nodeId) return { id, addresses, reachable: true, silentMs: 0, sample: own };
  const { isLinked, silentMs, sample } = peerOf(id);
  return { id, addresses, reachable: isLinked && silentMs <= UNREACHABLE_AFTER_MS, silentMs, sample };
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

function collectHealthProblems(nodes: readonly DescribedNode[], inputs: ViewInputs): string[] {
  const responding = nodes.flatMap((node) => {
    const { id, reachable, sample } = node;
    if (!reachable || sample === null) return [];
    return [{ id, ...sample, healthProblem: explainNotReady(id, node.membership, sample.healthProblem) }];
  });
  const commitIndex = Math.max(0, ...responding.map((sample) => sample.commitIndex));
  // Uninitialized and recovering nodes do not know the members yet, so they do not report their peer connections.
  const settled = responding.filter(({ role }) => !lacksData(role));
  const { own } = inputs;
  const isStoreFull = responding.some(({ full }) => full?.includes('store'));
  return [
    ...responding.map(({ id, healthProblem }) => attribute(healthProblem, id, inputs.nodeId)),
    ...nodes.flatMap((node) => collectNodeProblems(node, commitIndex, inputs)),
    ...(own === null || isStoreFull ? [] : findStoreProblems(own.storeBytes, own.storeBytesMax)),
    ...findMissingConnections(settled),
  ];
}

/** Names the source of a peer's text about "this node", which would otherwise be read as the watched node. */
function attribute(text: string, id: NodeId, watchedId: NodeId): string {
  return id !== watchedId && /this node/i.test(text) ? `node ${id} reports: ${text}` : text;
}

/** Returns the problems of a node that is receiving the data, except those that end when it has caught up. */
function collectProblemsWhileCatchingUp({ id, reachable, sample }: NodeView, atMs: number): string[] {
  if (!reachable || sample === null) return [];
  const { role, leader, healthProblem, certificateExpiryMs } = sample;
  // Until a node has heard from the leader, its health problem only says what it is waiting for.
  const reported = role === 'uninitialized' || leader === null ? [] : [healthProblem];
  const report = { id, reason: '', reported, isRecovering: false, appliedIndex: null, certificateExpiryMs };
  return [...reported, ...findNodeProblems(report, 0, atMs)];
}

function collectNodeProblems(node: DescribedNode, commitIndex: number, inputs: ViewInputs): string[] {
  const { id, reachable, sample } = node;
  const { nodeId, atMs, ownReason, peerOf } = inputs;
  if (!reachable) {
    const { problem } = peerOf(id);
    return [`node ${id} is unreachable${problem === '' ? '' : `: ${problem}`}`];
  }
  const report = {
    id,
    reason: explainNotReady(id, node.membership, id === nodeId ? ownReason : (sample?.reason ?? '')),
    reported: sample === null ? [] : [explainNotReady(id, node.membership, sample.healthProblem), ...sample.warnings],
    isRecovering: sample?.role === 'recovering',
    appliedIndex: sample?.appliedIndex ?? null,
    certificateExpiryMs: sample?.certificateExpiryMs ?? null,
  };
  return findNodeProblems(report, commitIndex, atMs);
}

function distinctNonEmpty(texts: readonly string[]): string[] {
  return [...new Set(texts)].filter((text) => text !== '');
}
