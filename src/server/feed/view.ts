import { hostAndPort } from '../../base/addresses.ts';
import { detailOf, members } from '../../raft/state/configuration.ts';
import type { Configuration, NodeAddress, NodeId } from '../../raft/state/types.ts';
import { memberChangeOf } from '../../replica/health/health.ts';
import { missingLinks, problemsOfNode, problemsOfStore } from './problems.ts';
import type { ClusterView, NodeSample, NodeView } from './types.ts';
import { upgradeOf } from './upgrade.ts';

/** Puts together what the nodes of a cluster say of themselves. */

/** A node that is linked and has not answered for this long counts as unreachable: it has missed two requests. */
const SILENT_MS_MAX = 2500;

/** A node that joins a cluster makes its links again. It is not away while it does. */
const RECONNECT_GRACE_MS = 1000;

/** All that the watched node knows. */
export interface Knowledge {
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly atMs: number;
  /** Null while this node recovers its log. */
  readonly own: NodeSample | null;
  /** Why this node is not ready; empty if it is. */
  readonly ownReason: string;
  /** As this node knows the members; null while it recovers its log. */
  readonly configuration: Configuration | null;
  /** The nodes of the configuration file. */
  readonly listedNodes: readonly ListedNode[];
  /** Whether the node has had a vote since this one started. */
  readonly hadVote: (id: NodeId) => boolean;
  readonly peerOf: (id: NodeId) => PeerState;
}

export type ListedNode = NodeAddress & { readonly id: NodeId };

export interface PeerState {
  readonly isLinked: boolean;
  readonly silentMs: number;
  readonly sample: NodeSample | null;
  /** Why the last attempt to reach it failed; may be empty. */
  readonly problem: string;
}

/** All members and the nodes of the configuration file, ascending. */
export function listNodeIds({ nodeId, configuration, listedNodes }: Pick<Knowledge, NodeListFields>): NodeId[] {
  const memberIds = configuration === null ? [] : members(configuration);
  const ids = new Set([nodeId, ...memberIds, ...listedNodes.map(({ id }) => id)]);
  return [...ids].sort((a, b) => a - b);
}

type NodeListFields = 'nodeId' | 'configuration' | 'listedNodes';

export function viewOf(inputs: Knowledge): ClusterView {
  const { cluster, nodeId, atMs, own, configuration } = inputs;
  const memberIds = configuration === null ? [] : members(configuration);
  const nodes = listNodeIds(inputs).map((id) => describeNode(id, inputs));
  const healing = findHealingNodes(nodes, inputs);
  // Before it has read its log, this node has no links, so it knows nothing of the others.
  const isHealthChecked = ({ id }: NodeView) => (own === null ? id === nodeId : !healing.includes(id));
  const isMember = ({ id }: NodeView) => memberIds.length === 0 || memberIds.includes(id);
  const healthChecked = nodes.filter((node) => isMember(node) && isHealthChecked(node));
  return {
    cluster,
    clusterId: configuration?.clusterId ?? '',
    atMs,
    seenBy: nodeId,
    voters: configuration?.voters ?? [],
    learners: configuration?.learners ?? [],
    joining: joiningNodeIds(configuration),
    leader: own?.leader ?? null,
    term: own?.term ?? 0,
    memberChange: configuration === null ? '' : describeMemberChange(configuration, healing),
    upgrade: upgradeOf(nodes.flatMap(({ id, reachable, sample }) => (reachable && sample ? [{ id, ...sample }] : []))),
    healthProblems: distinct(collectHealthProblems(healthChecked, inputs)),
    warnings: distinct(nodes.flatMap(({ sample }) => sample?.warnings ?? [])),
    nodes,
  };
}

/** A node that takes the place of another is no further one. */
function joiningNodeIds(configuration: Configuration | null): NodeId[] {
  const { voters = [], details = [] } = configuration ?? {};
  return details
    .filter(({ id, joins, replaces }) => joins && replaces === 0 && !voters.includes(id))
    .map(({ id }) => id);
}

/**
 * Nodes that have lost their data and get it back, with their vote, from the others. None of what they say of
 * themselves meanwhile asks for anything. Without a majority that has its data, nobody can give it to them.
 */
function findHealingNodes(nodes: readonly NodeView[], { own, configuration, hadVote }: Knowledge): NodeId[] {
  if (configuration === null || !own?.leader) return [];
  const hasNoData = ({ sample }: NodeView) => sample?.role === 'uninitialized' || sample?.role === 'recovering';
  const { voters } = configuration;
  const intactVoters = nodes.filter((node) => voters.includes(node.id) && node.reachable && !hasNoData(node));
  if (intactVoters.length * 2 <= voters.length) return [];
  const inTransition = [...joiningNodeIds(configuration), ...changingVoters(configuration)];
  return nodes
    .filter((node) => node.reachable || node.silentMs < RECONNECT_GRACE_MS)
    .filter((node) => hadVote(node.id) && (hasNoData(node) || inTransition.includes(node.id)))
    .map(({ id }) => id);
}

/** Those that gain or lose their vote. */
function changingVoters({ voters, votersOutgoing }: Configuration): NodeId[] {
  if (votersOutgoing.length === 0) return [];
  return [...voters, ...votersOutgoing].filter((id) => !voters.includes(id) || !votersOutgoing.includes(id));
}

function describeMemberChange(configuration: Configuration, healing: readonly NodeId[]): string {
  const joining = configuration.details.filter(({ joins }) => joins).map(({ id }) => id);
  const isOnlyHealing = [...joining, ...changingVoters(configuration)].every((id) => healing.includes(id));
  const texts = healing.map((id) => `node ${id} has lost its data and receives it again; no action is needed`);
  return [...texts, ...(isOnlyHealing ? [] : [memberChangeOf(configuration)])].join('; ');
}

function describeNode(id: NodeId, { nodeId, own, configuration, listedNodes, peerOf }: Knowledge): NodeView {
  const logged = configuration === null ? null : detailOf(configuration, id)?.address;
  const addresses = addressesOf(listedNodes.find((node) => node.id === id) ?? logged ?? null);
  if (id === nodeId) return { id, addresses, reachable: true, silentMs: 0, sample: own };
  const { isLinked, silentMs, sample } = peerOf(id);
  return { id, addresses, reachable: isLinked && silentMs <= SILENT_MS_MAX, silentMs, sample };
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

/** `nodes` are the members, or all nodes if the members are not known. */
function collectHealthProblems(nodes: readonly NodeView[], inputs: Knowledge): string[] {
  const responding = nodes.flatMap(({ id, reachable, sample }) =>
    reachable && sample !== null ? [{ id, ...sample }] : [],
  );
  const commitIndex = Math.max(0, ...responding.map((sample) => sample.commitIndex));
  // The others do not know the members yet, so they do not say to which they have links.
  const settled = responding.filter(({ role }) => role !== 'uninitialized' && role !== 'recovering');
  const { own } = inputs;
  return [
    ...responding.map(({ healthProblem }) => healthProblem),
    ...nodes.flatMap((node) => collectNodeProblems(node, commitIndex, inputs)),
    ...(own === null ? [] : problemsOfStore(own.storeBytes, own.storeBytesMax)),
    ...missingLinks(settled),
  ];
}

function collectNodeProblems({ id, reachable, sample }: NodeView, commitIndex: number, inputs: Knowledge): string[] {
  const { nodeId, atMs, ownReason, peerOf } = inputs;
  if (!reachable) {
    const { problem } = peerOf(id);
    return [`node ${id} is unreachable${problem === '' ? '' : `: ${problem}`}`];
  }
  const report = {
    id,
    reason: id === nodeId ? ownReason : (sample?.reason ?? ''),
    reported: sample === null ? [] : [sample.healthProblem, ...sample.warnings],
    isRecovering: sample?.role === 'recovering',
    appliedIndex: sample?.appliedIndex ?? null,
    certificateExpiryMs: sample?.certificateExpiryMs ?? null,
  };
  return problemsOfNode(report, commitIndex, atMs);
}

function distinct(texts: readonly string[]): string[] {
  return [...new Set(texts)].filter((text) => text !== '');
}
