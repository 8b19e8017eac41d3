import type { ClusterView, NodeView } from '../../server/feed/types.ts';
import { leaderOf } from './history.ts';
import { countText, nodesText } from './text.ts';

/** The state of the cluster in two sentences: who leads, and what the cluster can bear. */
export interface Headline {
  readonly title: string;
  readonly detail: string;
  /** `strained`: it serves, with less to spare than it should have. `down`: it serves nothing. */
  readonly tone: 'well' | 'strained' | 'down';
}

export function headlineOf(view: ClusterView): Headline {
  const own = view.nodes.find(({ id }) => id === view.seenBy);
  if (own?.sample === null || view.voters.length === 0) {
    const detail = 'It has just started, and shows the cluster as soon as it belongs to it.';
    return { title: `Node ${view.seenBy} is starting.`, detail, tone: 'strained' };
  }
  const serving = view.voters.filter((id) => isServing(findNode(view, id)));
  // Who gets a vote, maybe again, is missing until then.
  const all = new Set([...view.voters, ...(view.joining ?? [])]).size;
  const leader = leaderOf(view);
  if (leader === null) return leaderlessHeadline(view);
  const failuresTolerated = serving.length - majorityOf(view);
  return {
    title: `Node ${leader.id} leads.`,
    detail: describeFaultTolerance(serving.length, all, failuresTolerated),
    tone: serving.length === all ? 'well' : 'strained',
  };
}

const findNode = ({ nodes }: ClusterView, id: number): NodeView | undefined => nodes.find((node) => node.id === id);

const isServing = (node: NodeView | undefined): boolean => node?.reachable === true && node.sample?.ready === true;

const majorityOf = ({ voters }: ClusterView): number => Math.floor(voters.length / 2) + 1;

function leaderlessHeadline(view: ClusterView): Headline {
  const majority = majorityOf(view);
  const title = 'There is no leader.';
  const unreachable = view.voters.filter((id) => !findNode(view, id)?.reachable);
  const wiped = view.voters.filter((id) => !unreachable.includes(id) && hasLostData(findNode(view, id)));
  if (view.voters.length - unreachable.length - wiped.length >= majority) {
    return { title, detail: 'The nodes elect one now. Requests wait until they have.', tone: 'down' };
  }
  const reasons = [
    ...(unreachable.length === 0 ? [] : [`${nodesText(unreachable)} cannot be reached`]),
    ...(wiped.length === 0 ? [] : [`${nodesText(wiped)} lost ${wiped.length === 1 ? 'its' : 'their'} data`]),
  ];
  const remedy = unreachable.length === 0 ? '' : ` Start what is down${wiped.length === 0 ? ': no data is lost' : ''}.`;
  const election = `An election takes ${majority} of ${view.voters.length} nodes`;
  return { title, detail: `${election}, and ${reasons.join(', and ')}.${remedy}`, tone: 'down' };
}

const hasLostData = (node: NodeView | undefined): boolean =>
  node?.sample?.role === 'uninitialized' || node?.sample?.role === 'recovering';

function describeFaultTolerance(serving: number, all: number, failuresTolerated: number): string {
  if (all === 1) return 'It is the only node, so its data is on one disk.';
  const who = serving === all ? `All ${countText(all)} nodes serve.` : `${serving} of ${all} nodes serve.`;
  if (failuresTolerated <= 0) return `${who} The cluster goes on, but not if another one fails.`;
  return `${who} The cluster goes on if any ${failuresTolerated === 1 ? 'one of them fails' : `${failuresTolerated} of them fail`}.`;
}
