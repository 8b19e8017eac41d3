import { type Core, isQuorum } from '../../raft/state/core.ts';
import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import type { CoreCluster } from '../../scenario/core-cluster.ts';
import { listIds } from './events.ts';

/** Sums up the leadership of a cluster in a sentence or two. */
export function describeLeadership(cluster: CoreCluster): string {
  const cores = [...cluster.nodes.values()].flatMap(({ core }) => (core === null ? [] : [core]));
  const [newest] = cores.toSorted((a, b) => b.term - a.term);
  if (newest === undefined) return 'Every node is down.';
  if (isVoteSplit(cluster, newest)) return `Split vote: no one can win term ${newest.term}. The next timeout decides.`;
  const leader = cluster.leader();
  if (leader !== undefined) {
    const others = cores.filter((core) => core.role === 'leader' && core !== leader);
    const rivals = others.map(({ id, term }) =>
      term === leader.term
        ? ` Node ${id} leads term ${term} too.`
        : ` Node ${id} still thinks that it leads term ${term}.`,
    );
    const warning = reachesMajority(cluster, leader) ? '' : ' It cannot reach a majority, so nothing new commits.';
    return `Node ${leader.id} leads term ${leader.term}.${warning}${rivals.join('')}`;
  }
  if (!isQuorum(newest, (id) => cores.some((core) => core.id === id))) return 'No leader: a majority is down.';
  const ids = cores.filter(({ role }) => role !== 'follower').map(({ id }) => id);
  if (ids.length === 0) return 'No leader. The election timers are running.';
  return `No leader. ${ids.length > 1 ? `Nodes ${listIds(ids)} are` : `Node ${listIds(ids)} is`} campaigning.`;
}

/** Whether a majority is running, and can both receive the leader's messages and respond to them. */
function reachesMajority(cluster: CoreCluster, leader: Core): boolean {
  const isConnected = (id: NodeId): boolean =>
    !cluster.isMessageDropped(leader.id, id) && !cluster.isMessageDropped(id, leader.id);
  return isQuorum(leader, (id) => id === leader.id || (isConnected(id) && cluster.node(id).core !== null));
}

/** Whether the newest term has several candidates, and too few running nodes left with a vote to elect any of them. */
function isVoteSplit(cluster: CoreCluster, newest: Core): boolean {
  const voteOf = (id: NodeId): NodeId => {
    const { core, disk } = cluster.node(id);
    const { term, vote } = core ?? disk.hardState;
    return term === newest.term ? vote : NO_NODE;
  };
  const canStillVote = (id: NodeId): boolean => voteOf(id) === NO_NODE && cluster.node(id).core !== null;
  const canWin = (candidate: NodeId): boolean =>
    isQuorum(newest, (id) => cluster.nodes.has(id) && (voteOf(id) === candidate || canStillVote(id)));
  const candidates = [...cluster.nodes.keys()].filter((id) => voteOf(id) === id);
  return candidates.length > 1 && !candidates.some(canWin);
}
