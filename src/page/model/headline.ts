import { countText, formatCountWithNoun, nodesText } from '../../base/format.ts';
import { describeNodeInView, isConnecting, lacksData, membershipIn } from '../../server/feed/phase.ts';
import type { ClusterView, NodeView } from '../../server/feed/types.ts';
import { findLeader } from './history.ts';

/** Summarizes the health of the cluster for the top of the live page and of `raftkv top`. */

/** A short summary of the cluster: which node is the leader, and how many failures the cluster can tolerate. */
export interface Headline {
  readonly title: string;
  readonly detail: string;
  /** `degraded`: a node is starting or not serving. `down`: there is no leader, or requests are being rejected. */
  readonly tone: 'healthy' | 'degraded' | 'down';
}

export function buildHeadline(view: ClusterView): Headline {
  const ownHeadline = describeWatchedNode(view);
  if (ownHeadline !== null) return ownHeadline;
  const serving = view.voters.filter((id) => isServing(findNode(view, id)));
  // A node that is catching up to become a voter counts toward the total, but not yet as serving.
  const all = new Set([...view.voters, ...view.joining]).size;
  const leader = findLeader(view);
  const lostMajority = describeLostMajority(view);
  if (leader === null || lostMajority !== '') {
    // A leader that has lost its majority takes a moment to notice.
    const title = leader === null ? 'There is no leader.' : `Node ${leader.id} has lost its majority.`;
    const detail = lostMajority || 'An election is in progress. Requests are waiting for a new leader.';
    return { title, detail, tone: 'down' };
  }
  const failuresTolerated = serving.length - quorumSizeOf(view);
  const title = `Node ${leader.id} is the leader.`;
  const detail = describeFaultTolerance(serving.length, all, failuresTolerated);
  const rejections = describeRejections(view);
  if (rejections !== '') return { title: rejections, detail: `${title} ${detail}`, tone: 'down' };
  return { title, detail, tone: serving.length === all ? 'healthy' : 'degraded' };
}

/** Whether the cluster has no leader, as opposed to the watched node being unable to tell. */
export const isLeaderless = (view: ClusterView): boolean =>
  findLeader(view) === null && describeWatchedNode(view) === null;

/** Returns a headline about what the watched node knows if it cannot yet speak for the cluster, and otherwise null. */
function describeWatchedNode(view: ClusterView): Headline | null {
  const own = findNode(view, view.seenBy);
  if (own === undefined) return null;
  const headline = (state: string, detail: string): Headline => ({
    title: `Node ${own.id} ${state}.`,
    detail,
    tone: 'degraded',
  });
  const { phase } = describeNodeInView(own, view);
  if (own.sample?.reasonCode === 'awaitingMembers')
    return headline('is waiting for members', 'A restored cluster serves once a majority of its members has joined.');
  if (own.sample?.reasonCode === 'overlookedData')
    return headline('is waiting beside old data', 'It starts no new cluster, which would overlook that data.');
  if (phase === 'outside') return headline('is not a member', 'To see the cluster, open this page on a member.');
  const membership = membershipIn(own.id, view);
  if (phase === 'learning' && membership !== 'learner')
    return headline('is a learner', 'The cluster will appear here once the node has received the data.');
  const knowsMembers = membership !== 'unknown' && (membership !== 'outside' || !lacksData(own.sample?.role));
  if (!knowsMembers || isConnecting(own.sample))
    return headline('is starting', 'The cluster will appear here once the node has joined it.');
  const pending = view.voters.filter((id) => findNode(view, id)?.pending);
  if (pending.length === 0) return null;
  return headline('is waiting for reports', `The state of ${nodesText(pending)} is not known yet.`);
}

function describeRejections({ nodes }: ClusterView): string {
  const full = nodes.flatMap(({ reachable, sample }) => (reachable ? (sample?.full ?? []) : []));
  if (full.includes('store')) return 'The store is full.';
  if (full.includes('connections')) return 'New clients are being rejected.';
  return full.includes('requestIds') ? 'New request IDs are being rejected.' : '';
}

const findNode = ({ nodes }: ClusterView, id: number): NodeView | undefined => nodes.find((node) => node.id === id);

const isServing = (node: NodeView | undefined): boolean => node?.reachable === true && node.sample?.ready === true;

const quorumSizeOf = ({ voters }: ClusterView): number => Math.floor(voters.length / 2) + 1;

/** Explains why no majority of the voters can take part, or returns an empty string if one can. */
function describeLostMajority(view: ClusterView): string {
  const majority = quorumSizeOf(view);
  const unreachable = view.voters.filter((id) => !findNode(view, id)?.reachable);
  const wiped = view.voters.filter((id) => !unreachable.includes(id) && lacksData(findNode(view, id)?.sample?.role));
  if (view.voters.length - unreachable.length - wiped.length >= majority) return '';
  const reasons = [
    ...(unreachable.length === 0 ? [] : [`${nodesText(unreachable)} cannot be reached`]),
    ...(wiped.length === 0 ? [] : [`${nodesText(wiped)} lost ${wiped.length === 1 ? 'its' : 'their'} data`]),
  ];
  // An unreachable node may be running, but paused or cut off.
  const [processes, disksAre] =
    unreachable.length === 1 ? ['its process', 'its disk is'] : ['their processes', 'their disks are'];
  const disks = wiped.length === 0 ? `; nothing is lost if ${disksAre} intact` : '';
  const remedy = unreachable.length === 0 ? '' : ` Check ${processes} and the network${disks}.`;
  return `A majority is ${majority} of ${formatCountWithNoun(view.voters.length, 'node')}, but ${reasons.join(', and ')}.${remedy}`;
}

function describeFaultTolerance(serving: number, all: number, failuresTolerated: number): string {
  if (all === 1) return 'It is the only node, so its data is on one disk.';
  const count = serving === all ? `All ${countText(all)}` : `${serving} of ${all}`;
  const who = `${count} nodes ${serving === 1 ? 'is' : 'are'} serving.`;
  if (failuresTolerated < 0) return `${who} ${all - serving === 1 ? 'The other is' : 'The others are'} not ready yet.`;
  if (failuresTolerated === 0) return `${who} The cluster is available, but cannot tolerate another failure.`;
  return `${who} The cluster can tolerate ${failuresTolerated === 1 ? '1 failure' : `${failuresTolerated} failures`}.`;
}
