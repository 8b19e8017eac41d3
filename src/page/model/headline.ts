import { countText, nodesText } from '../../base/format.ts';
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
  const own = view.nodes.find(({ id }) => id === view.seenBy);
  if (own?.sample === null || view.voters.length === 0) {
    const detail = 'The cluster will appear here once the node has joined it.';
    return { title: `Node ${view.seenBy} is starting.`, detail, tone: 'degraded' };
  }
  const serving = view.voters.filter((id) => isServing(findNode(view, id)));
  // A node that is catching up to become a voter counts toward the total, but not yet as serving.
  const all = new Set([...view.voters, ...view.joining]).size;
  const leader = findLeader(view);
  if (leader === null) return leaderlessHeadline(view);
  const failuresTolerated = serving.length - quorumSizeOf(view);
  const title = `Node ${leader.id} is the leader.`;
  const detail = describeFaultTolerance(serving.length, all, failuresTolerated);
  const rejections = describeRejections(view);
  if (rejections !== '') return { title: rejections, detail: `${title} ${detail}`, tone: 'down' };
  return { title, detail, tone: serving.length === all ? 'healthy' : 'degraded' };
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

function leaderlessHeadline(view: ClusterView): Headline {
  const majority = quorumSizeOf(view);
  const title = 'There is no leader.';
  const unreachable = view.voters.filter((id) => !findNode(view, id)?.reachable);
  const wiped = view.voters.filter((id) => !unreachable.includes(id) && hasLostData(findNode(view, id)));
  if (view.voters.length - unreachable.length - wiped.length >= majority) {
    return { title, detail: 'An election is in progress. Requests are waiting for a new leader.', tone: 'down' };
  }
  const reasons = [
    ...(unreachable.length === 0 ? [] : [`${nodesText(unreachable)} cannot be reached`]),
    ...(wiped.length === 0 ? [] : [`${nodesText(wiped)} lost ${wiped.length === 1 ? 'its' : 'their'} data`]),
  ];
  const remedy =
    unreachable.length === 0
      ? ''
      : ` Start the nodes that are down${wiped.length === 0 ? '; nothing is lost if their disks are intact' : ''}.`;
  const election = `An election needs ${majority} of ${view.voters.length} nodes`;
  return { title, detail: `${election}, but ${reasons.join(', and ')}.${remedy}`, tone: 'down' };
}

const hasLostData = (node: NodeView | undefined): boolean =>
  node?.sample?.role === 'uninitialized' || node?.sample?.role === 'recovering';

function describeFaultTolerance(serving: number, all: number, failuresTolerated: number): string {
  if (all === 1) return 'It is the only node, so its data is on one disk.';
  const who = serving === all ? `All ${countText(all)} nodes are serving.` : `${serving} of ${all} nodes are serving.`;
  if (failuresTolerated <= 0) return `${who} The cluster is available, but cannot tolerate another failure.`;
  return `${who} The cluster can tolerate ${failuresTolerated === 1 ? '1 failure' : `${failuresTolerated} failures`}.`;
}
