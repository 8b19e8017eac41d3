import { describe, expect, it } from 'vitest';
import { type Campaign, findLastElection } from '../../../src/page/model/election.ts';
import { electionPhases } from '../../../src/page/model/election-phases.ts';
import type { NodeSample } from '../../../src/server/feed/types.ts';
import { Cluster, ELECTION_MS } from '../../replica/cluster.ts';
import { sampleWith } from '../../server/feed/samples.ts';
import { seededRandom } from '../../support/random.ts';
import { failover, splitVote, tracedElection } from '../elections.ts';
import { viewWith } from '../views.ts';

type TracesByNode = ReadonlyMap<number, NonNullable<NodeSample['electionSteps']>[number]>;

/** Builds the election and its phases from the given traces. */
function electionFromTraces(...elections: readonly TracesByNode[]) {
  const nodes = [1, 2, 3].map((id) => {
    const electionSteps = elections.flatMap((traces) => traces.get(id) ?? []);
    return { sample: sampleWith({ electionSteps }) };
  });
  const election = findLastElection(viewWith({}, nodes));
  if (election === null) throw new Error('no election was found');
  return { election, parts: electionPhases(election) };
}

const expectCausalOrder = ({ preVotes, voteRequests }: Campaign) => {
  for (const { sentMs, arrivedMs, respondedMs, responseMs } of [...preVotes, ...voteRequests]) {
    const times = [sentMs, arrivedMs, respondedMs, responseMs ?? respondedMs];
    expect(times).toEqual(times.toSorted((a, b) => a - b));
  }
};

describe('the election after a leader fails', () => {
  it('aligns the clocks so that no message arrives before it was sent', () => {
    const { election } = electionFromTraces(failover(5_000));
    expect(election).toMatchObject({ atMs: 5_000, leader: 2, term: 15, otherCampaigns: [], omittedCampaigns: 0 });
    expectCausalOrder(election.winner);
    const [vote] = election.winner.voteRequests;
    expect(vote).toMatchObject({ node: 3, isGranted: true, sentMs: 13.71, responseMs: 16.02 });
    // The request and the response take equally long.
    expect((vote?.arrivedMs ?? 0) - 13.71).toBeCloseTo(16.02 - (vote?.respondedMs ?? 0));
    expect((vote?.respondedMs ?? 0) - (vote?.arrivedMs ?? 0)).toBeCloseTo(15.43 - 13.49);
    expect(election.causes.map(({ node, leader }) => [node, leader])).toEqual([
      [2, 1],
      [3, 1],
    ]);
  });

  it('is split into consecutive phases', () => {
    const { election, parts } = electionFromTraces(failover(0));
    expect(parts.map(({ name }) => name)).toEqual(['Wait', 'Pre-vote', 'Votes', 'First entry']);
    expect(parts.map(({ fromMs }) => fromMs)).toEqual([0, ...parts.slice(0, -1).map(({ toMs }) => toMs)]);
    expect(parts.at(-1)?.toMs).toBe(election.committedMs);
    const [wait, question, votes, entry] = parts.map(({ text }) => text);
    expect(wait).toMatch(/^Nodes 2 and 3 lost their connections to the leader, node 1\./);
    expect(question).toMatch(/^Node 2 requested pre-votes\. Node 3 agreed\./);
    expect(votes).toMatch(
      /^Node 2 started term 15 .* Node 3 granted its vote\. .* With 2 of 3 votes, node 2 became the leader\.$/,
    );
    expect(entry).toContain('reached the disks of nodes 2 and 3 and was committed');
  });

  it("can be built from the winner's trace alone", () => {
    const [winner] = [...failover(0)].filter(([id]) => id === 2);
    const { election, parts } = electionFromTraces(new Map(winner === undefined ? [] : [winner]));
    expectCausalOrder(election.winner);
    expect(election.winner.voteRequests.map(({ node }) => node)).toEqual([3]);
    expect(parts).toHaveLength(4);
  });
});

it('shows the latest election for which the winner has a trace, if any', () => {
  expect(electionFromTraces(failover(0), splitVote(9_000)).election.term).toBe(16);
  const withoutWinner: TracesByNode = new Map([...splitVote(9_000)].filter(([id]) => id !== 3));
  expect(electionFromTraces(failover(0), withoutWinner).election.term).toBe(15);
  expect(findLastElection(viewWith({}, [{ sample: sampleWith() }, { sample: null }]))).toBeNull();
});

it('shows both campaigns of a split vote, and the term that nobody won', () => {
  const { election, parts } = electionFromTraces(splitVote(0));
  expect(election.otherCampaigns.map(({ node, term, candidateMs }) => [node, term, candidateMs !== null])).toEqual([
    [3, 15, true],
    [2, 15, true],
  ]);
  for (const { voteRequests } of election.otherCampaigns)
    expect(voteRequests.map(({ isGranted }) => isGranted)).toEqual([false]);
  expect(parts.map(({ name }) => name)).toEqual(['Wait', 'Split vote', 'Pre-vote', 'Votes', 'First entry']);
  expect(parts[1]?.text).toMatch(
    /^Nodes 2 and 3 campaigned in term 15 at the same time\. Each voted for itself, and none got a majority\./,
  );
});

it('mentions a node that requested pre-votes at the same time and yielded', () => {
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
  expect(parts.map(({ name }) => name)).toEqual(['Wait', 'Pre-vote', 'Votes', 'First entry']);
  expect(parts[1]?.text).toContain('Node 3 also requested pre-votes, but yielded.');
});

it('shows a leadership transfer without a wait or a pre-vote', () => {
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
  expect(parts[0]?.text).toMatch(/^The leader, node 1, transferred leadership to node 2\. Node 2 started term 15/);
  expect(parts[1]?.text).toContain('reached the disk of node 1 and was committed');
});

it('summarizes a long series of failed campaigns as a count', () => {
  const failedAttempts = Array.from({ length: 9 }, (_, i) => `${300 * (i + 1)} asked 2 15`).join('\n');
  const end = '3000 asked 2 15\n3001 agreed 3 15\n3001 stood 2 15\n3002 requested 2 15\n3003 granted 3 15';
  const led = '3003 led 2 15\n3004 persisted 2 15\n3005 acknowledged 3 15\n3005 committed 2 15';
  const { election, parts } = electionFromTraces(
    new Map([[2, tracedElection(0, 15, 2, `0 linkLost 1 14\n${failedAttempts}\n${end}\n${led}`)]]),
  );
  expect([election.otherCampaigns.length, election.omittedCampaigns]).toEqual([4, 5]);
  expect(parts[0]).toMatchObject({ name: 'Wait', toMs: 300 });
  expect(parts[1]).toMatchObject({ name: 'No majority', fromMs: 300, toMs: 3000 });
  expect(parts[1]?.text).toMatch(
    /^At least 5 earlier attempts failed to get a majority\. Node 2 did not get enough pre-votes\./,
  );
});

it('ends the wait at the first campaign, even if there were too many to trace', { tags: 'long' }, async () => {
  const cluster = await Cluster.start();
  for (const id of [2, 3]) cluster.kill(id);
  await cluster.run(40_000);
  await cluster.restart(2);
  await cluster.run(ELECTION_MS);
  const traces = [1, 2].flatMap((id) => cluster.tracers(id).elections.elections.map((each) => new Map([[id, each]])));
  const [wait, failed] = electionFromTraces(...traces).parts;
  expect([wait?.name, failed?.name]).toEqual(['Wait', 'No majority']);
  expect(wait?.toMs).toBeLessThan(ELECTION_MS);
});

it('names the nodes in ascending order, whichever responded first', () => {
  const preVotes = '0 asked 2 15\n1 agreed 5 15\n2 agreed 3 15\n2 stood 2 15\n3 requested 2 15';
  const votes = '4 granted 4 15\n5 granted 1 15\n5 led 2 15\n6 committed 2 15';
  const { parts } = electionFromTraces(new Map([[2, tracedElection(0, 15, 2, `${preVotes}\n${votes}`)]]));
  expect(parts[0]?.text).toContain('Nodes 3 and 5 agreed.');
  expect(parts[1]?.text).toContain('Nodes 1 and 4 granted their votes.');
});

it('builds an election from the traces of real nodes', async () => {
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

/** Starts five nodes whose messages are delayed at random, so that several campaign, and more than once. */
async function holdContestedElection(seed: number): Promise<Cluster> {
  const random = seededRandom(seed);
  const cluster = Cluster.empty({ nodes: 5 });
  const { ids, network } = cluster;
  for (const id of ids) await cluster.startEmpty(id);
  while (cluster.leader() === 0) {
    for (const from of ids) for (const to of ids) if (random() < 0.8) network.held.add(`${from}>${to}`);
    await cluster.run(Math.ceil(random() * 200));
    network.held.clear();
  }
  // A delayed message may still depose the first leader.
  do await cluster.run(100);
  while (cluster.leader() === 0);
  return cluster;
}

// With seed 8, a late rejection precedes a vote. With seed 12, the winner needs more than one pre-vote.
it.each([1, 8, 12])('shows the majority that elected the leader: seed %i', async (seed) => {
  const cluster = await holdContestedElection(seed);
  const nodes = cluster.ids.map((id) => ({
    sample: sampleWith({ electionSteps: cluster.tracers(id).elections.elections }),
  }));
  const leader = cluster.leader();
  const voters = cluster.ids.filter((id) => cluster.replica(id).core.vote === leader);
  expect(voters.length).toBeGreaterThanOrEqual(3);

  const election = findLastElection(viewWith({}, nodes));
  const phases = election === null ? [] : electionPhases(election);
  const [, votes, winner] = /With (\d) of 5 votes, node (\d)/.exec(phases.at(-2)?.text ?? '') ?? [];
  expect(Number(winner)).toBe(leader);
  expect(Number(votes)).toBeGreaterThanOrEqual(3);
  expect(Number(votes)).toBeLessThanOrEqual(voters.length);
  const times = phases.flatMap(({ fromMs, toMs }) => [fromMs, toMs]);
  expect(times).toEqual(times.toSorted((a, b) => a - b));
});
