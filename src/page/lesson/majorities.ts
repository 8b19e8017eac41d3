import { isJoint, NO_DIRECTORY } from '../../raft/state/configuration.ts';
import { type Core, hardStateIsPending, isQuorum, isQuorumOf } from '../../raft/state/core.ts';
import type { Progress } from '../../raft/state/progress.ts';
import type { NodeId } from '../../raft/state/types.ts';
import type { CoreCluster } from '../../scenario/core-cluster.ts';

/** What each leader and candidate is counting toward a majority, as far as it knows. */

export interface Tally {
  readonly title: string;
  readonly term: number;
  /** Two in a joint configuration, otherwise one. */
  readonly groups: readonly VoterGroup[];
  /** Whether a majority is not enough, because the entry is from before the leader's term (section 5.4.2). */
  readonly isFromOldTerm: boolean;
  /** Whether a candidate has voted for itself, but cannot count that vote until it is on disk. */
  readonly isOwnVotePending: boolean;
}

interface VoterGroup {
  readonly name: string;
  readonly voters: readonly { readonly id: NodeId; readonly counts: boolean }[];
  readonly isMajority: boolean;
}

/** What a node is waiting for, and whether a voter has contributed to it. */
interface Goal {
  readonly what: string;
  readonly counts: (voter: NodeId) => boolean;
  readonly isFromOldTerm?: boolean;
}

export function buildTallies(cluster: CoreCluster): Tally[] {
  return [...cluster.nodes.values()].flatMap(({ core }) =>
    core === null || core.role === 'follower' ? [] : goalsOf(core).map((goal) => tallyOf(core, goal)),
  );
}

function goalsOf(core: Core): Goal[] {
  const { id, term, role, log, leading, votes } = core;
  if (leading === null) {
    const what = role === 'candidate' ? `votes in term ${term}` : 'pre-votes';
    return [{ what, counts: (voter) => (votes.get(voter) ?? NO_DIRECTORY) !== NO_DIRECTORY }];
  }
  const progressOf = (voter: NodeId): Progress | undefined => {
    const progress = leading.progress.get(voter);
    return progress?.canVote === true ? progress : undefined;
  };
  const read = leading.reads.find(({ round }) => round > 0);
  if (read !== undefined) {
    const counts = (voter: NodeId): boolean =>
      voter === id || voter === read.from || (progressOf(voter)?.ackedRound ?? 0) >= read.round;
    return [{ what: `confirmations of read #${read.id}`, counts }];
  }
  const copiesOf = (index: number): Goal => ({
    what: `copies of entry ${index} on disk`,
    counts: (voter) => (voter === id ? log.persistedIndex : (progressOf(voter)?.matchIndex ?? -1)) >= index,
    isFromOldTerm: index > log.commitIndex && log.termAt(index) < term,
  });
  let heldIndex = log.lastIndex;
  while (heldIndex > 0 && !isQuorum(core, copiesOf(heldIndex).counts)) heldIndex--;
  // The case of Figure 8: the last entry that a majority has is from an old term.
  const showsHeld = heldIndex > log.snapshotIndex && heldIndex < log.lastIndex && log.termAt(heldIndex) < term;
  return [...(showsHeld ? [copiesOf(heldIndex)] : []), copiesOf(log.lastIndex)];
}

function tallyOf(core: Core, { what, counts, isFromOldTerm = false }: Goal): Tally {
  const { current } = core.configurations;
  const groupOf = (name: string, voters: readonly NodeId[]): VoterGroup => ({
    name,
    voters: voters.map((voter) => ({ id: voter, counts: counts(voter) })),
    isMajority: isQuorumOf({ ...current, voters, votersOutgoing: [] }, counts),
  });
  const groups = isJoint(current)
    ? [groupOf('old voters', current.votersOutgoing), groupOf('new voters', current.voters)]
    : [groupOf('voters', current.voters)];
  const title = `${core.role === 'leader' ? 'Leader' : 'Node'} ${core.id} counts these ${what}`;
  const isOwnVotePending = core.role === 'candidate' && hardStateIsPending(core) && !counts(core.id);
  return { title, term: core.term, groups, isFromOldTerm, isOwnVotePending };
}
