import type { NodeId } from './types.ts';

/**
 * Majority calculations for the commit index and for elections. The joint variants require a majority of each of two
 * voter sets (joint consensus, §4.3). Ids within a set must be unique.
 *
 * An empty set agrees with everything, so a joint quorum with one empty half behaves like the other half alone.
 */

export type VoteResult = 'won' | 'lost' | 'pending';

/** A scratch array of match indexes in descending order, reused to avoid allocating on every acknowledgment. */
const sortedMatchIndexes: number[] = [];

/**
 * The highest index that a majority of `voters` has; `Infinity` if there are no voters. `matchIndexOf` returns 0 for a
 * voter whose log is unknown. For match indexes 9, 7, 7, 4 and 0, the result is 7.
 */
export function committedIndex(voters: readonly NodeId[], matchIndexOf: (id: NodeId) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  let count = 0;
  for (const id of voters) {
    const matchIndex = matchIndexOf(id);
    let position = count++;
    for (; position > 0; position--) {
      const before = sortedMatchIndexes[position - 1] ?? 0;
      if (before >= matchIndex) break;
      sortedMatchIndexes[position] = before;
    }
    sortedMatchIndexes[position] = matchIndex;
  }
  return sortedMatchIndexes[majorityOf(count) - 1] ?? 0;
}

/**
 * The highest index that a majority of both voter sets has. If most new voters have entry 9 but most old voters stop at
 * 5, only 5 is committed, because a leader elected by the old voters may lack 6 to 9.
 */
export function jointCommittedIndex(
  voters: readonly NodeId[],
  votersOutgoing: readonly NodeId[],
  matchIndexOf: (id: NodeId) => number,
): number {
  return Math.min(committedIndex(voters, matchIndexOf), committedIndex(votersOutgoing, matchIndexOf));
}

/** The state of an election, given the responses so far (true means granted). Responses from non-voters are ignored. */
export function voteResult(voters: readonly NodeId[], votes: ReadonlyMap<NodeId, boolean>): VoteResult {
  if (voters.length === 0) return 'won';
  let granted = 0;
  let missing = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) missing++;
    else if (vote) granted++;
  }
  const needed = majorityOf(voters.length);
  if (granted >= needed) return 'won';
  return granted + missing >= needed ? 'pending' : 'lost';
}

/**
 * A joint election is won when both voter sets are won, and lost when either is lost. Otherwise the old and the new
 * voters could each elect a leader in the same term.
 */
export function jointVoteResult(
  voters: readonly NodeId[],
  votersOutgoing: readonly NodeId[],
  votes: ReadonlyMap<NodeId, boolean>,
): VoteResult {
  const result = voteResult(voters, votes);
  const outgoing = voteResult(votersOutgoing, votes);
  if (result === 'lost' || outgoing === 'lost') return 'lost';
  return result === 'won' && outgoing === 'won' ? 'won' : 'pending';
}

/** More than half. Any two majorities of the same set overlap, which is the basis of Raft's safety. */
function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1;
}
