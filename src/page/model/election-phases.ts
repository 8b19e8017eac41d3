import type { Campaign, Cause, Election } from './election.ts';
import { capitalized, countText, nodesText } from './text.ts';

/**
 * The parts of an election, in the order of time. The picture numbers them, and the text tells what happened in each.
 */
export interface ElectionPhase {
  /** One or two words. */
  readonly name: string;
  readonly fromMs: number;
  readonly toMs: number;
  readonly text: string;
}

export function electionPhases(election: Election): ElectionPhase[] {
  const { winner, causes, otherCampaigns, omittedCampaigns, electedMs, committedMs } = election;
  const rivals = otherCampaigns.filter(({ endedMs }) => endedMs >= winner.startMs);
  const failed = otherCampaigns.filter((campaign) => !rivals.includes(campaign));
  const preVoteStartMs = Math.min(winner.startMs, ...rivals.map(({ startMs }) => startMs));
  const firstAttemptMs = Math.min(preVoteStartMs, ...failed.map(({ startMs }) => startMs));
  const candidateMs = winner.candidateMs ?? preVoteStartMs;
  const leaderLosses = causes.filter(({ what }) => what !== 'invited');
  const hadPreVote = winner.preVotes.length > 0;
  return [
    ...(leaderLosses.length === 0
      ? []
      : [{ name: 'Wait', fromMs: 0, toMs: firstAttemptMs, text: describeLeaderLoss(leaderLosses) }]),
    ...(failed.length === 0
      ? []
      : [
          {
            name: isSplitVote(failed) ? 'Split vote' : 'In vain',
            fromMs: firstAttemptMs,
            toMs: preVoteStartMs,
            text: describeFailedCampaigns(failed, omittedCampaigns, winner.node),
          },
        ]),
    ...(hadPreVote
      ? [{ name: 'Question', fromMs: preVoteStartMs, toMs: candidateMs, text: describePreVote(winner, rivals) }]
      : []),
    { name: 'Votes', fromMs: candidateMs, toMs: electedMs, text: describeVote(election, rivals) },
    { name: 'First entry', fromMs: electedMs, toMs: committedMs, text: describeFirstEntry(election) },
  ];
}

function describeLeaderLoss(causes: readonly Cause[]): string {
  const causesOfKind = (what: Cause['what']) => causes.filter((cause) => cause.what === what);
  const lost = causesOfKind('linkLost');
  const leader = causes[0]?.leader;
  const links = lost.length === 1 ? 'The link' : 'The links';
  return paragraph(
    ...causesOfKind('resigned').map(
      ({ node }) => `Node ${node} led, but no majority answered it any more, so it stepped down.`,
    ),
    lost.length === 0 ? '' : `${links} of ${nodesText(distinctNodeIds(lost))} to the leader, node ${leader}, broke.`,
    sentenceAbout(distinctNodeIds(causesOfKind('lastHeard')), `heard nothing more from the leader, node ${leader}.`),
    'How long a node waits is drawn by lot, so that they seldom ask at once.',
  );
}

function describeFailedCampaigns(failed: readonly Campaign[], omittedCampaigns: number, next: number): string {
  const terms = [...new Set(failed.map(({ term }) => term))];
  const attempts = terms.map((term) => {
    const all = failed.filter((campaign) => campaign.term === term);
    const candidates = distinctNodeIds(all.filter(({ candidateMs }) => candidateMs !== null));
    if (candidates.length === 0)
      return sentenceAbout(distinctNodeIds(all), 'asked, and too few would have voted for it.');
    if (candidates.length === 1) return sentenceAbout(candidates, `stood for term ${term}, and had no majority.`);
    const split = 'Each voted for itself, and none had a majority.';
    return sentenceAbout(candidates, `stood for term ${term} at the same time. ${split}`);
  });
  const more = omittedCampaigns === 0 ? '' : `${countText(omittedCampaigns)} earlier attempts found no majority.`;
  return paragraph(more, ...attempts, `After another wait, node ${next} tried.`);
}

function describePreVote({ node, preVotes }: Campaign, rivals: readonly Campaign[]): string {
  const yes = preVotes.filter(({ isGranted }) => isGranted).map((roundTrip) => roundTrip.node);
  const no = preVotes.filter(({ isGranted }) => !isGranted).map((roundTrip) => roundTrip.node);
  const yielded = distinctNodeIds(rivals.filter(({ candidateMs }) => candidateMs === null));
  return paragraph(
    `Node ${node} asked who would vote for it.`,
    sentenceAbout(yes, 'would.'),
    sentenceAbout(no, 'would not.'),
    sentenceAbout(yielded, 'asked at the same time, and gave way.'),
    'Only a question: so a node that is merely cut off cannot disturb a leader that works.',
  );
}

function describeVote({ winner, term, causes, voters }: Election, rivals: readonly Campaign[]): string {
  const { node, voteRequests } = winner;
  const invited = causes.find(({ what }) => what === 'invited');
  const votes = voteRequests
    .filter(({ isGranted, responseMs }) => isGranted && responseMs !== null)
    .map((roundTrip) => roundTrip.node);
  const candidates = distinctNodeIds(rivals.filter(({ candidateMs }) => candidateMs !== null));
  return paragraph(
    invited === undefined ? '' : `The leader, node ${invited.leader}, asked node ${node} to take over.`,
    `Node ${node} opened term ${term} and voted for itself.`,
    sentenceAbout(candidates, 'stood, too.'),
    sentenceAbout(votes, `gave it ${votes.length === 1 ? 'a vote' : 'their votes'}.`),
    'A vote is on disk before it counts, so no node votes twice in a term.',
    `${votes.length + 1} of ${voters} votes: node ${node} leads.`,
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
  return `The new leader wrote its first entry. It was on ${where}, and so committed${causes.length === 0 ? '' : ', with all that earlier leaders left behind'}.`;
}

/** What these nodes did; empty if there are none. */
const sentenceAbout = (nodes: readonly number[], what: string): string =>
  nodes.length === 0 ? '' : `${capitalized(nodesText(nodes))} ${what}`;

const paragraph = (...sentences: readonly string[]): string => sentences.filter((text) => text !== '').join(' ');

/** Several stood for the same term. */
const isSplitVote = (failed: readonly Campaign[]): boolean =>
  failed.some((one) =>
    failed.some(
      (two) => one.node !== two.node && one.term === two.term && one.candidateMs !== null && two.candidateMs !== null,
    ),
  );

const distinctNodeIds = (all: readonly (Campaign | Cause)[]): number[] =>
  [...new Set(all.map(({ node }) => node))].sort((a, b) => a - b);
