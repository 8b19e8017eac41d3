import { describe, expect, it } from 'vitest';
import { type Campaign, findLastElection } from '../../../src/page/model/election.ts';
import { electionPhases } from '../../../src/page/model/election-phases.ts';
import type { NodeSample } from '../../../src/server/feed/types.ts';
import { Cluster, ELECTION_MS } from '../../replica/cluster.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { failover, splitVote, tracedElection } from '../elections.ts';
import { viewWith } from '../views.ts';

type TracesByNode = ReadonlyMap<number, NonNullable<NodeSample['electionSteps']>[number]>;

/** Of what these nodes tell. */
function electionFromTraces(...elections: readonly TracesByNode[]) {
  const nodes = [1, 2, 3].map((id) => {
    const electionSteps = elections.flatMap((traces) => traces.get(id) ?? []);
    return { sample: sampleWith({ electionSteps }) };
  });
  const election = findLastElection(viewWith({}, nodes));
  if (election === null) throw new Error('no election is seen');
  return { election, parts: electionPhases(election) };
}

const expectCausalOrder = ({ preVotes, voteRequests }: Campaign) => {
  for (const { sentMs, arrivedMs, respondedMs, responseMs } of [...preVotes, ...voteRequests]) {
    const times = [sentMs, arrivedMs, respondedMs, responseMs ?? respondedMs];
    expect(times).toEqual(times.toSorted((a, b) => a - b));
  }
};

describe('the election after a leader has died', () => {
  it('puts the clocks right by the messages, so that none arrives before it was sent', () => {
    const { election } = electionFromTraces(failover(5_000));
    expect(election).toMatchObject({ atMs: 5_000, leader: 2, term: 15, otherCampaigns: [], omittedCampaigns: 0 });
    expectCausalOrder(election.winner);
    const [vote] = election.winner.voteRequests;
    expect(vote).toMatchObject({ node: 3, isGranted: true, sentMs: 13.71, responseMs: 16.02 });
    // As long on the way there as back.
    expect((vote?.arrivedMs ?? 0) - 13.71).toBeCloseTo(16.02 - (vote?.respondedMs ?? 0));
    expect((vote?.respondedMs ?? 0) - (vote?.arrivedMs ?? 0)).toBeCloseTo(15.43 - 13.49);
    expect(election.causes.map(({ node, leader }) => [node, leader])).toEqual([
      [2, 1],
      [3, 1],
    ]);
  });

  it('is told in parts that follow each other', () => {
    const { election, parts } = electionFromTraces(failover(0));
    expect(parts.map(({ name }) => name)).toEqual(['Wait', 'Question', 'Votes', 'First entry']);
    expect(parts.map(({ fromMs }) => fromMs)).toEqual([0, ...parts.slice(0, -1).map(({ toMs }) => toMs)]);
    expect(parts.at(-1)?.toMs).toBe(election.committedMs);
    const [wait, question, votes, entry] = parts.map(({ text }) => text);
    expect(wait).toMatch(/^The links of nodes 2 and 3 to the leader, node 1, broke\./);
    expect(question).toMatch(/^Node 2 asked who would vote for it\. Node 3 would\./);
    expect(votes).toMatch(/^Node 2 opened term 15 .* Node 3 gave it a vote\. .* 2 of 3 votes: node 2 leads\.$/);
    expect(entry).toContain('on the disks of nodes 2 and 3, and so committed');
  });

  it('is known from the winner alone', () => {
    const [winner] = [...failover(0)].filter(([id]) => id === 2);
    const { election, parts } = electionFromTraces(new Map(winner === undefined ? [] : [winner]));
    expectCausalOrder(election.winner);
    expect(election.winner.voteRequests.map(({ node }) => node)).toEqual([3]);
    expect(parts).toHaveLength(4);
  });
});

it('the newest election of which the winner still tells is shown, and none if there is no such', () => {
  expect(electionFromTraces(failover(0), splitVote(9_000)).election.term).toBe(16);
  const withoutWinner: TracesByNode = new Map([...splitVote(9_000)].filter(([id]) => id !== 3));
  expect(electionFromTraces(failover(0), withoutWinner).election.term).toBe(15);
  expect(findLastElection(viewWith({}, [{ sample: sampleWith() }, { sample: null }]))).toBeNull();
});

it('two candidates that split the votes are shown with their attempts, and the term that nobody won', () => {
  const { election, parts } = electionFromTraces(splitVote(0));
  expect(election.otherCampaigns.map(({ node, term, candidateMs }) => [node, term, candidateMs !== null])).toEqual([
    [3, 15, true],
    [2, 15, true],
  ]);
  for (const { voteRequests } of election.otherCampaigns)
    expect(voteRequests.map(({ isGranted }) => isGranted)).toEqual([false]);
  expect(parts.map(({ name }) => name)).toEqual(['Wait', 'Split vote', 'Question', 'Votes', 'First entry']);
  expect(parts[1]?.text).toMatch(
    /^Nodes 2 and 3 stood for term 15 at the same time\. Each voted for itself, and none had a majority\./,
  );
});

it('a node that asks at the same time and gives way is named', () => {
  const rival = tracedElection(
    0,
    15,
    2,
    `0     linkLost  1 14
     11.60 asked     3 15
     11.63 wouldVote 2 15
     13.49 chosen    2 15
     15.43 voted     2 15`,
  );
  const { parts } = electionFromTraces(new Map([...failover(0), [3, rival]]));
  expect(parts.map(({ name }) => name)).toEqual(['Wait', 'Question', 'Votes', 'First entry']);
  expect(parts[1]?.text).toContain('Node 3 asked at the same time, and gave way.');
});

it('a leader that hands over asks another node to stand at once', () => {
  const winner = tracedElection(
    0,
    15,
    2,
    `0   invited      1 14
     0   stood        2 15
     1.5 requested    2 15
     3   granted      1 15
     3   led          2 15
     4   acknowledged 1 15
     4   committed    2 15
     5   persisted    2 15`,
  );
  const { parts } = electionFromTraces(new Map([[2, winner]]));
  expect(parts.map(({ name }) => name)).toEqual(['Votes', 'First entry']);
  expect(parts[0]?.text).toMatch(/^The leader, node 1, asked node 2 to take over\. Node 2 opened term 15/);
  expect(parts[1]?.text).toContain('on the disk of node 1, and so committed');
});

it('attempts without a majority are counted if they are many', () => {
  const failedAttempts = Array.from({ length: 9 }, (_, i) => `${300 * (i + 1)} asked 2 15`).join('\n');
  const end = '3000 asked 2 15\n3001 agreed 3 15\n3001 stood 2 15\n3002 requested 2 15\n3003 granted 3 15';
  const led = '3003 led 2 15\n3004 persisted 2 15\n3005 acknowledged 3 15\n3005 committed 2 15';
  const { election, parts } = electionFromTraces(
    new Map([[2, tracedElection(0, 15, 2, `0 linkLost 1 14\n${failedAttempts}\n${end}\n${led}`)]]),
  );
  expect([election.otherCampaigns.length, election.omittedCampaigns]).toEqual([4, 5]);
  expect(parts[1]).toMatchObject({ name: 'In vain', toMs: 3000 });
  expect(parts[1]?.text).toMatch(
    /^5 earlier attempts found no majority\. Node 2 asked, and too few would have voted for it\./,
  );
});

it('what real nodes tell becomes an election', async () => {
  const cluster = await Cluster.start({ nodes: 5 });
  cluster.kill(1);
  await cluster.run(ELECTION_MS);
  const nodes = cluster.ids.map((id) => ({
    sample: id === 1 ? null : sampleWith({ electionSteps: cluster.tracers(id).elections.elections }),
  }));
  const election = findLastElection(viewWith({}, nodes));
  expect(election).toMatchObject({ leader: cluster.leader(), term: 2 });
  expect(election?.causes.map(({ node, leader }) => `${node}: ${leader}`).sort()).toEqual([
    '2: 1',
    '3: 1',
    '4: 1',
    '5: 1',
  ]);
  expect(election?.winner.voteRequests.filter(({ isGranted }) => isGranted).length).toBeGreaterThanOrEqual(2);
});
