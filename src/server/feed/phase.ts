import type { CauseCode } from '../../base/cause.ts';
import type { ReplicaStatus } from '../../replica/replica.ts';
import type { ClusterView, NodeSample, NodeView } from './types.ts';

/**
 * Describes the phase of a node's life for `raftkv status`, the live page and `raftkv top`. A node's own report is not
 * enough: a new node and one that lost its disk both report `recovering`, and both advise `member add` until they have
 * received the entry that added them. The phase therefore combines that report with the cluster's membership.
 */

/** `outside` is a node that was not added yet, or was removed. `unknown` means that the observer cannot tell. */
export type Membership = 'voter' | 'learner' | 'outside' | 'unknown';

type Phase = 'starting' | 'outside' | 'joining' | 'learning' | 'voting' | 'repairing' | 'down' | 'pending' | 'unknown';
type Role = NodeSample['role'];

export interface NodeDescription {
  readonly phase: Phase;
  /** What the node is called in a table. */
  readonly label: string;
}

interface Observation {
  readonly membership: Membership;
  readonly isReachable: boolean;
  /** Null until the node has read its log. */
  readonly role: Role | null;
  readonly reasonCode: string | undefined;
  readonly followsLeader: boolean;
}

export function describeNode(observation: Observation): NodeDescription {
  const { membership, isReachable, role, reasonCode, followsLeader } = observation;
  if (membership === 'outside') return { phase: 'outside', label: 'not a member' };
  if (!isReachable && membership === 'unknown') return { phase: 'unknown', label: 'not connected' };
  if (!isReachable) return { phase: 'down', label: 'unreachable' };
  if (role === null || reasonCode === 'awaitingMembers') return { phase: 'starting', label: 'starting' };
  // A leader demotes a voter without data at once, so the report of one that follows it predates a promotion.
  const isPromoted = role === 'recovering' && followsLeader;
  if (role === 'learner' || isPromoted || (membership === 'learner' && lacksData(role)))
    return { phase: 'learning', label: 'learner' };
  if (role === 'uninitialized') return { phase: 'joining', label: 'waiting to join' };
  if (role === 'recovering') return { phase: 'repairing', label: 'recovering' };
  return { phase: 'voting', label: role === 'preCandidate' ? 'pre-candidate' : role };
}

export function describeNodeInView(node: NodeView, view: ViewOfMembers): NodeDescription {
  const membership = membershipInView(node.id, view);
  if (node.pending && membership !== 'outside') return { phase: 'pending', label: 'not known yet' };
  const { role = null, reasonCode, leader } = node.sample ?? {};
  // Without the members, a node that was just added looks like one that lost its disk.
  const mayBeNew = membership === 'unknown' && role === 'recovering' && reasonCode !== 'quorumLost';
  return describeNode({
    membership,
    followsLeader: Boolean(leader),
    isReachable: node.reachable,
    role: mayBeNew ? 'uninitialized' : role,
    reasonCode,
  });
}

/** The causes with which a node reports that it is not a member, or that its peers refuse it as such. */
export const NO_MEMBERSHIP_CODES: readonly CauseCode[] = ['notAdded', 'unknownToPeers'];

export const hasCode = (codes: readonly CauseCode[], code: string | undefined): boolean =>
  codes.some((each) => each === code);

/** Whether a node is new or has lost its data, so that it may not know the current members. */
export const lacksData = (role: Role | undefined): boolean => role === 'uninitialized' || role === 'recovering';

export function reportedRoleOf({ role, nodeId, lifecycle, learners }: ReplicaStatus): Role {
  if (lifecycle !== 'normal') return lifecycle;
  return learners.includes(nodeId) ? 'learner' : role;
}

export function membershipIn(id: number, { voters, learners }: Pick<ClusterView, 'voters' | 'learners'>): Membership {
  if (voters.length === 0) return 'unknown';
  if (voters.includes(id)) return 'voter';
  return learners.includes(id) ? 'learner' : 'outside';
}

type ViewOfMembers = Pick<ClusterView, 'seenBy' | 'voters' | 'learners' | 'joining' | 'nodes'>;

export function membershipInView(id: number, view: ViewOfMembers): Membership {
  const { seenBy, nodes } = view;
  const own = nodes.find((node) => node.id === seenBy)?.sample ?? null;
  // Under a leader, a node without data is a learner, also while it is saving its promotion.
  if (id === seenBy && own?.leader && lacksData(own.role)) return 'learner';
  // While a voter is being demoted, it is listed only as joining.
  const members = { voters: view.voters, learners: [...view.learners, ...view.joining] };
  const known = membershipIn(id, members);
  const isMember = known === 'voter' || known === 'learner';
  // Members list only each other as peers, so they know of a new node before it has received its own addition.
  const isListed = (nodeId: number) =>
    nodes.some(
      (peer) => peer.id !== nodeId && peer.reachable && peer.sample !== null && listsAsMember(peer.sample, nodeId),
    );
  const ownMembership = membershipIn(seenBy, members);
  if (ownMembership === 'voter' || ownMembership === 'learner') {
    if (isMember) return id !== seenBy && isConnecting(own) ? 'unknown' : known;
    return lacksData(own?.role) && isListed(id) ? 'learner' : 'outside';
  }
  const node = nodes.find((each) => each.id === id);
  if (isListed(seenBy)) {
    // A voter that has lost its data is demoted as soon as there is a leader.
    const hasLeader = nodes.some(({ reachable, sample }) => reachable && sample?.leader);
    if (id === seenBy) return hasLeader ? 'learner' : 'voter';
    // This node may not have connected to all members yet.
    if (isMember || isListed(id)) return isMember && node?.reachable ? known : 'unknown';
    // A member lists all the others, so only that member itself can be missing from the lists.
    if (!node?.sample || !listsAsMember(node.sample, seenBy)) return 'outside';
  }
  // The members do not connect to a node that is not one of them, so it knows nothing of their state.
  if (id === seenBy && ownMembership === 'outside') return 'outside';
  const sample = node?.reachable ? node.sample : null;
  if (sample?.leader && lacksData(sample.role)) return 'learner';
  return hasCode(NO_MEMBERSHIP_CODES, sample?.reasonCode) ? 'outside' : 'unknown';
}

function listsAsMember({ role, peersConnected, peersMissing = [] }: NodeSample, id: number): boolean {
  return !lacksData(role) && (peersConnected.includes(id) || peersMissing.some((peer) => peer.id === id));
}

/** How long a node may take after its start or its addition to connect to its peers and find the leader. */
export const CONNECTING_SECONDS_MAX = 5;

/** Whether a node has only just started, so that a missing connection says nothing about the peer. */
export function isConnecting(sample: NodeSample | null): boolean {
  return sample === null || (sample.leader === null && !sample.ready && hasNeverHadLeader(sample));
}

const hasNeverHadLeader = ({ elections, uptimeSeconds }: NodeSample): boolean =>
  elections.length === 0 && uptimeSeconds < CONNECTING_SECONDS_MAX;
