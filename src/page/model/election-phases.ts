import { capitalize, formatCountWithNoun, nodesText } from '../../base/format.ts';
import type { Campaign, Election, LeaderLossCause } from './election.ts';

/** Splits an election into phases and writes the explanation that the live page shows for each. */

/**
 * One phase of an election. The diagram numbers the phases in chronological order, and `text` explains what happened.
 */
export interface ElectionPhase {
  /** A heading of one or two words. */
  readonly name: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly text: string;
}

export function electionPhases(election: Election): ElectionPhase[] {
  const { winner, causes, otherCampaigns, omittedCampaigns, firstCampaignMs, electedMs, committedMs } = election;
  const rivals = otherCampaigns.filter(({ endedMs }) => endedMs >= winner.startMs);
  const failed = otherCampaigns.filter((campaign) => !rivals.includes(campaign));
  const preVoteStartMs = Math.min(winner.startMs, ...rivals.map(({ startMs }) => startMs));
  const candidateMs = winner.candidateMs ?? preVoteStartMs;
  const leaderLosses = causes.filter(({ what }) => what !== 'invited');
  const hadPreVote = winner.preVotes.length > 0;
  return [
    ...(leaderLosses.length === 0
      ? []
      : [{ name: 'Wait', fromMs: 0, toMs: firstCampaignMs, text: describeLeaderLoss(leaderLosses) }]),
    ...(failed.length + omittedCampaigns === 0
      ? []
      : [
          {
            name: isSplitVote(failed) ? 'Split vote' : 'No majority',
            fromMs: firstCampaignMs,
            toMs: preVoteStartMs,
            text: describeFailedCampaigns(failed, omittedCampaigns, winner.node),
          },
        ]),
    ...(hadPreVote
      ? [{ name: 'Pre-vote', fromMs: preVoteStartMs, toMs: candidateMs, text: describePreVote(winner, rivals) }]
      : []),
    { name: 'Votes', fromMs: candidateMs, toMs: electedMs, text: describeVote(election, rivals) },
    { name: 'First entry', fromMs: electedMs, toMs: committedMs, text: describeFirstEntry(election) },
  ];
}

function describeLeaderLoss(causes: readonly LeaderLossCause[]): string {
  const causesOfKind = (what: LeaderLossCause['what']) => causes.filter((cause) => cause.what === what);
  const lost = causesOfKind('linkLost');
  const leader = causes[0]?.leader;
  const connections = lost.length === 1 ? 'its connection' : 'their connections';
  return joinSentences(
    ...causesOfKind('resigned').map(
      ({ node }) => `Node ${node} stepped down as leader because a majority stopped responding.`,
    ),
    sentenceAbout(distinctNodeIds(lost), `lost ${connections} to the leader, node ${leader}.`),
    sentenceAbout(distinctNodeIds(causesOfKind('lastHeard')), `stopped hearing from the leader, node ${leader}.`),
    'Election timeouts are randomized, so nodes rarely campaign at the same time.',
  );
}

function describeFailedCampaigns(failed: readonly Campaign[], omittedCampaigns: number, next: number): string {
  const terms = [...new Set(failed.map(({ term }) => term))];
  const attempts = terms.map((term) => {
    const all = failed.filter((campaign) => campaign.term === term);
    const candidates = distinctNodeIds(all.filter(({ candidateMs }) => candidateMs !== null));
    if (candidates.length === 0) return sentenceAbout(distinctNodeIds(all), 'did not get enough pre-votes.');
    if (candidates.length === 1)
      return sentenceAbout(candidates, `campaigned in term ${term} but did not get a majority.`);
    const split = 'Each voted for itself, and none got a majority.';
    return sentenceAbout(candidates, `campaigned in term ${term} at the same time. ${split}`);
  });
  const more =
    omittedCampaigns === 0
      ? ''
      : `At least ${formatCountWithNoun(omittedCampaigns, 'earlier attempt')} failed to get a majority.`;
  return joinSentences(more, ...attempts, `After another timeout, node ${next} campaigned.`);
}

function describePreVote({ node, preVotes }: Campaign, rivals: readonly Campaign[]): string {
  const yes = preVotes.filter(({ isGranted }) => isGranted).map((roundTrip) => roundTrip.node);
  const no = preVotes.filter(({ isGranted }) => !isGranted).map((roundTrip) => roundTrip.node);
  const yielded = distinctNodeIds(rivals.filter(({ candidateMs }) => candidateMs === null));
  return joinSentences(
    `Node ${node} requested pre-votes.`,
    sentenceAbout(yes, 'agreed.'),
    sentenceAbout(no, 'declined.'),
    sentenceAbout(yielded, 'also requested pre-votes, but yielded.'),
    'A pre-vote does not change the term, so a partitioned node cannot disrupt a healthy leader.',
  );
}

function describeVote({ winner, term, causes, voters }: Election, rivals: readonly Campaign[]): string {
  const { node, voteRequests } = winner;
  const invited = causes.find(({ what }) => what === 'invited');
  const votes = voteRequests
    .filter(({ isGranted, responseMs }) => isGranted && responseMs !== null)
    .map((roundTrip) => roundTrip.node);
  const candidates = distinctNodeIds(rivals.filter(({ candidateMs }) => candidateMs !== null));
  return joinSentences(
    invited === undefined ? '' : `The leader, node ${invited.leader}, transferred leadership to node ${node}.`,
    `Node ${node} started term ${term} and voted for itself.`,
    sentenceAbout(candidates, 'also campaigned.'),
    sentenceAbout(votes, `granted ${votes.length === 1 ? 'its vote' : 'their votes'}.`),
    'Votes are written to disk before they count, so no node can vote twice in a term.',
    `With ${votes.length + 1} of ${formatCountWithNoun(voters, 'vote')}, node ${node} became the leader.`,
  );
}

function describeFirstEntry({ leader, persistedMs, appends, committedMs, causes }: Election): string {
  const own = persistedMs !== null && persistedMs <= committedMs ? [leader] : [];
  const others = appends.filter(({ responseMs }) => (responseMs ?? committedMs) <= committedMs).map(({ node }) => node);
  const disks = [...own, ...others].sort((a, b) => a - b);
  const where =
    disks.length === 0
      ? 'a majority of the disks'
      : `the ${disks.length === 1 ? 'disk' : 'disks'} of ${nodesText(disks)}`;
  return `The new leader appended its first entry. The entry reached ${where} and was committed${causes.length === 0 ? '' : ', along with all earlier entries in its log'}.`;
}

/** Returns a sentence with the given nodes as its subject, or an empty string if there are no nodes. */
const sentenceAbout = (nodes: readonly number[], what: string): string =>
  nodes.length === 0 ? '' : `${capitalize(nodesText(nodes))} ${what}`;

const joinSentences = (...sentences: readonly string[]): string => sentences.filter((text) => text !== '').join(' ');

/** Whether several nodes were candidates in the same term. */
const isSplitVote = (failed: readonly Campaign[]): boolean =>
  failed.some((one) =>
    failed.some(
      (two) => one.node !== two.node && one.term === two.term && one.candidateMs !== null && two.candidateMs !== null,
    ),
  );

const distinctNodeIds = (all: readonly (Campaign | LeaderLossCause)[]): number[] =>
  [...new Set(all.map(({ node }) => node))].sort((a, b) => a - b);
