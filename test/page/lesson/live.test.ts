import { beforeAll, describe, expect, it } from 'vitest';
import type { Simulation } from '../../../src/page/lesson/simulation.ts';
import { Random } from '../../support/random.ts';
import { loadPlayer, type Player } from './player.ts';

describe('the live cluster', () => {
  let player: Player;
  beforeAll(async () => {
    player = await loadPlayer();
  });

  const live = (...commands: string[]) => new player.Simulation([...player.liveSetup(1), ...commands], 0);
  const feedOf = ({ events }: Simulation) => player.feedOfFreePlay(events).map(({ text }) => text);
  const pictureOf = ({ transcript, events, outputs }: Simulation) => ({
    board: player.buildBoardState(transcript),
    network: player.buildNetworkState(transcript),
    events,
    outputs,
  });

  it.each([1, 2, 3, 4, 5, 6])('stays safe under random buttons, recovers, and replays the same: seed %i', (seed) => {
    const random = new Random(seed);
    let commands = [...player.liveSetup(seed), `prevote ${seed % 2 === 0 ? 'on' : 'off'}`];
    let simulation = new player.Simulation(commands, 0);
    for (let i = 0; i < 60; i++) {
      const id = random.pick([1, 2, 3, 4, 5]);
      const actions = [...player.clusterActions(simulation), ...player.nodeActions(simulation, id)];
      const action = random.pick(actions.filter(({ label }) => label !== 'Lose disk'));
      commands = player.withTimePassed([...commands, ...action.commands], 1 + random.below(60));
      simulation = simulation.advancedTo(commands, 0);
    }
    const repair = player.clusterActions(simulation).find(({ key }) => key === 'repair');
    commands = [...commands, ...(repair?.commands ?? []), 'run 1500'];
    simulation = simulation.advancedTo(commands, 0);
    expect(simulation.violations).toEqual([]);
    expect(player.describeLeadership(simulation.transcript.cluster)).toMatch(/^Node \d leads term \d+\.$/);
    const logs = player
      .buildBoardState(simulation.transcript)
      .nodes.map(({ entryBoxes }) => JSON.stringify(entryBoxes));
    expect(new Set(logs).size).toBe(1);
    expect(pictureOf(simulation)).toEqual(pictureOf(new player.Simulation(commands, 0)));
  });

  it('gives each node a random election timeout from 100 to 190 ms', () => {
    const timers = [1, 2, 3, 4, 5, 6, 7, 8].flatMap((seed) => {
      const { transcript } = new player.Simulation([`cluster 5 seed=${seed}`], 0);
      return player.buildNetworkState(transcript).nodes.map(({ timerMs }) => timerMs ?? 0);
    });
    expect([Math.min(...timers), Math.max(...timers)]).toEqual([100, 190]);
  });

  // Saved links depend on the random numbers, the latencies and the order of events within a millisecond.
  it('replays a saved link as it was saved', () => {
    const { position } = player.parseUrlHash('#live;run%20100;crash%203;run%20300');
    const { events } = new player.Simulation(player.commandsOf(position), 0);
    expect(events.flatMap(({ atMs, node, rule }) => (rule === 'win' ? [[atMs, node]] : []))).toEqual([
      [139, 3],
      [368, 1],
    ]);
  });

  it("elects a new leader in a lesson's cluster too, once time runs", () => {
    const { position } = player.parseUrlHash('#live;cluster%203;elect%201;stabilize;crash%201;run%20600');
    const { transcript } = new player.Simulation(player.commandsOf(position), 0);
    expect(player.describeLeadership(transcript.cluster)).toMatch(/^Node [23] leads/);
  });

  it('loses a message whose link is cut while it is in flight', () => {
    const { transcript } = live('run 100', 'propose 3 a', 'run 2', 'partition 3 | 1', 'run 10');
    const lengths = player.buildBoardState(transcript).nodes.map(({ entryBoxes }) => entryBoxes.length);
    expect(lengths).toEqual([1, 2, 2, 2, 2]);
  });

  it('heals one link and leaves the others cut', () => {
    const { transcript } = live('partition 1 | 2 3', 'heal 1 | 2');
    expect([...transcript.cluster.partitions].sort()).toEqual(['1->3', '3->1']);
  });

  it('describes an election and a write in order, with one sentence for nodes that do the same', () => {
    expect(
      feedOf(live('run 100', 'propose 3 a', 'run 30'))
        .toReversed()
        .slice(1),
    ).toEqual([
      'Node 3 timed out and became candidate in term 1.',
      'Nodes 1, 2, 4 and 5 voted for node 3 in term 1.',
      expect.stringMatching(/^Node 3 won term 1 with the votes of \d, \d and \d\.$/),
      'Node 3 appended a no-op at index 1.',
      'Nodes 1, 2, 4 and 5 appended entry 1.',
      'Nodes 1, 2, 4 and 5 acknowledged entry 1.',
      'Node 3 committed up to entry 1.',
      'Node 3 appended entry 2 (a) for a client.',
      'Nodes 1, 2, 4 and 5 appended entry 2 (a).',
      'Nodes 1, 2, 4 and 5 acknowledged entry 2.',
      'Node 3 committed up to entry 2.',
      'Node 3 applied entry 2 (a) and responded to the client.',
    ]);
  });

  it('does not report an acknowledgement that raises no matchIndex', () => {
    const feed = feedOf(live('run 97', 'propose 3 a', 'run 60'));
    expect(feed.filter((text) => text.includes('acknowledged entry 2'))).toEqual([
      'Nodes 1, 2, 4 and 5 acknowledged entry 2.',
    ]);
  });

  it('labels an append without entries as empty', () => {
    const { nodes } = player.buildBoardState(live('run 97', 'propose 3 a', 'run 3').transcript);
    expect(nodes[1]?.inbox.map(({ label }) => label)).toContain('empty append after 2@1');
  });

  it('shows the fields of a vote request', () => {
    const { messages } = player.buildNetworkState(live('run 100', 'campaign 1', 'disk 1').transcript);
    expect(messages.find(({ shortLabel }) => shortLabel === 'vote?')).toMatchObject({
      label: 'RequestVote term 2, last 1@1',
      tooltip: expect.stringContaining('RequestVote: term 2, lastLogIndex 1, lastLogTerm 1'),
    });
  });

  it.each([
    ['drop 3->2 append 2', 'The network dropped an empty append from node 3 to node 2.'],
    ['drop 3->2 append 1', 'The network dropped an append of entry 2 (a) from node 3 to node 2.'],
    ['drop 3->2 append', 'The network dropped 2 messages from node 3 to node 2.'],
    ['partition 3 | 1 2', 'The network was cut between node 3 and nodes 1 and 2.'],
    ['partition 3->1', 'The network was cut from node 3 to node 1.'],
    ['heal', 'The network healed.'],
  ])('describes "%s" in words', (command, text) => {
    expect(feedOf(live('run 97', 'propose 3 a', 'run 3', command))[0]).toBe(text);
  });

  it.each([
    [['crash 1', 'crash 2', 'run 30', 'propose 3 a', 'crash 4', 'run 100'], false],
    [['partition 3 | 1 2 4 5'], false],
    [['partition 1 2 4->3'], false],
    [['crash 1', 'partition 3 | 2'], true],
  ])('says whether the leader can reach a majority after %j', (commands, canReach) => {
    expect(player.describeLeadership(live('run 97', ...commands).transcript.cluster)).toBe(
      `Node 3 leads term 1.${canReach ? '' : ' It cannot reach a majority, so nothing new commits.'}`,
    );
  });

  it('lets an isolated leader keep leading and appending, until CheckQuorum is switched on', () => {
    const isolated = ['run 100', 'partition 3 | 1 2 4 5', 'run 3000', 'propose 3 a'];
    const statusOf = ({ transcript }: Simulation) => player.describeLeadership(transcript.cluster);
    expect(statusOf(live(...isolated))).toContain('Node 3 still thinks that it leads term 1.');
    expect(feedOf(live(...isolated))[0]).toBe('Node 3 appended entry 2 (a) for a client.');
    expect(statusOf(live(...isolated, 'prevote on', 'run 200'))).toMatch(/^Node \d leads term \d\.$/);
  });

  it('says so when a rejected candidate restarts election timers, unlike in the paper', () => {
    const run = live('run 200', 'partition 4 | 1 2 3 5', 'propose 3 a', 'run 30', 'crash 3', 'heal', 'run 140');
    expect(feedOf(run).join(' ')).toMatch(/restarted the election timer on adopting term \d, unlike in Figure 2/);
  });

  it('says why a candidate is ignored while the leader is active', () => {
    expect(feedOf(live('run 100', 'campaign 1', 'run 11'))).toContain(
      'Nodes 2, 3, 4 and 5 ignored candidate 1, because a leader is active.',
    );
  });

  it.each([
    [['run 59990'], 'a cluster runs for at most 60000 ms'],
    [['cluster 10', 'run 1'], 'time runs for at most 9 nodes'],
  ])('refuses to run beyond its limits: %j', (commands, reason) => {
    expect(live(...commands).outputs.at(-1)).toMatchObject({ isRejected: true, lines: [reason] });
  });

  it('goes back to any moment, and undoes commands one at a time', () => {
    const commands = ['run 20', 'crash 1', 'run 7'];
    expect([0, 5, 20, 23, 99].map((ms) => player.cutAt(commands, ms))).toEqual([
      [],
      ['run 5'],
      ['run 20', 'crash 1'],
      ['run 20', 'crash 1', 'run 3'],
      commands,
    ]);
    expect(player.undo(commands, 5)).toEqual(['run 20', 'crash 1', 'run 2']);
    expect(player.undo(['run 20', 'crash 1'], 5)).toEqual(['run 20']);
  });
});
