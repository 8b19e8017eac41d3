import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { buildLessons } from '../../../scripts/page.js';
import { quoteFunctions } from '../../../scripts/quoted-source.js';
import list from '../../../src/page/lesson/lessons.json' with { type: 'json' };
import type { LessonPosition } from '../../../src/page/lesson/position.ts';
import { root } from '../../sim/mutants/patched.ts';
import { experimentOf, loadPlayer, type Player, transcriptText } from './player.ts';

/** The page holds the Raft core twice: minified to run, and as commented source to read. */
const PAGE_BYTES_MAX = 320_000;
const lessons = list.map((lesson, i) => ({ ...lesson, number: i + 1 }));

async function withTempDirectory(use: (directory: string) => Promise<void> | void): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'raftkv-lessons-'));
  try {
    await use(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

describe('the lessons', () => {
  let player: Player;
  beforeAll(async () => {
    player = await loadPlayer();
  });
  const at = (hash: string) => player.parseUrlHash(hash).position;
  const simulate = (position: LessonPosition) =>
    new player.Simulation(player.commandsOf(position), position.deletedLesson);
  const transcriptAfter = (...commands: string[]) => new player.Simulation(commands, 0).transcript;

  it.each(lessons)('produce the same output for $transcript in the browser build as in the tests', ({ transcript }) => {
    const text = transcriptText(transcript);
    expect(player.replayTranscript(text)).toBe(text);
  });

  it('have a description for every command', () => {
    const commands = player.lessons.flatMap(({ scenes }) => scenes.flatMap((scene) => scene.commands));
    expect(commands.filter((command) => player.describeCommand(command) === '')).toEqual([]);
  });

  it.each(lessons)('can be stepped through forward and backward: lesson $number', ({ id, number }) => {
    const trail: LessonPosition[] = [];
    for (let position = at(`#${id}`); position.lesson === number; position = player.stepForward(position)) {
      trail.push(position);
      for (const each of [position, { ...position, userCommands: [] }])
        expect(at(player.toUrlHash(each))).toEqual(each);
    }
    expect(trail.length).toBeGreaterThan(4);
    const last = trail.at(-1) ?? at('#live');
    const [first] = trail;
    const back = trail
      .slice(1)
      .reduce<LessonPosition[]>((positions) => [player.stepBack(positions[0] ?? last), ...positions], [last]);
    expect(back).toEqual(trail);
    expect(player.stepBack(at(`#${id}`))).toEqual(first);
  });

  it.each(lessons)('link to the same cluster in the middle of a scene: $id', ({ id }) => {
    const start = at(`#${id}`);
    for (const question of [start, player.withLineDeleted(start)]) {
      for (let played = question.commandsPlayed; played < player.nextSceneEndIndex(question); played++) {
        const before = { ...question, commandsPlayed: played };
        const position = { ...before, msPlayed: player.nextCommandOf(before)?.startsWith('run ') ? 1 : 0 };
        const linked = at(player.toUrlHash(position));
        expect(player.commandsOf(linked)).toEqual(player.commandsOf(position));
        expect(linked.deletedLesson).toBe(position.deletedLesson);
      }
    }
  });

  it.each(['', '#', '#live'])('open the live cluster for the URL hash "%s"', (hash) => {
    expect(player.parseUrlHash(hash)).toEqual({ position: player.lessonStart(0), problem: null });
  });

  it.each([
    ['#x', '#live', 'There is no lesson "x", so this is the live cluster.'],
    ['#3.5', '#live', 'There is no lesson "3", so this is the live cluster.'],
    ['#commit.2;state', '#live', 'There is no lesson "commit", so this is the live cluster.'],
    ['#reads.99;crash%201', '#reads', 'There is no step "99" here, so this is the start.'],
    ['#reads.-1', '#reads', 'There is no step "-1" here, so this is the start.'],
    ['#reads.0-answer', '#reads', 'There is no step "0-answer" here, so this is the start.'],
    ['#live.x', '#live', 'There is no step "x" here, so this is the start.'],
    ['#reads.2.raeds', '#reads.2', 'There is no lesson "raeds", so no line is deleted.'],
  ])('explain what is wrong with the link %s', (hash, fallback, problem) => {
    expect(player.parseUrlHash(hash)).toEqual({ position: at(fallback), problem });
  });

  it.each(lessons)('name one rule for each scene of lesson $number', ({ number, rules }) => {
    expect(player.lessons[number - 1]?.scenes).toHaveLength(rules.length + 1);
  });

  it('quote each function whole, as it is in the source', () => {
    const names = [
      ...Object.values(player.rules).flatMap(({ code }) => code.map(({ name }) => name)),
      ...player.lessons.flatMap(({ read }) => player.functionNamesIn(read)),
    ];
    expect(names.length).toBeGreaterThan(50);
    for (const name of names) {
      const { path, firstLine, text } = player.functionNamed(name);
      const lines = text.split('\n').map((line) => line.trim());
      const source = readFileSync(join(root, path), 'utf8')
        .split('\n')
        .map((line) => line.trim());
      expect(lines, name).toEqual(source.slice(firstLine - 1, firstLine - 1 + lines.length));
      expect(text, name).toContain(`${name.split(/[ .]/).at(-1)}(`);
      expect(text.split('{').length, name).toBe(text.split('}').length);
    }
  });

  it.each([
    ['election.ts: countVotes', '', 'which src/raft/election.ts does not declare'],
    ['election.ts: canVoteFor', 'core.ballot', 'mark "core.ballot", which is not in'],
  ])('fail to build if a rule quotes code that is gone: %s %s', (name, mark, error) => {
    expect(() => quoteFunctions([], { rule: { code: [{ name, mark }] } })).toThrow(error);
  });

  it.each(lessons)('offer the function whose line lesson $number deletes', ({ read, delete: { within, line } }) => {
    const name = player.functionNamesIn(read).find((each) => each.split(/[ .]/).at(-1) === within);
    expect(player.functionNamed(name ?? within).text).toContain(line);
  });

  it('have a question and an answer for every scene', () => {
    const scenes = player.lessons.flatMap((lesson) => lesson.scenes);
    expect(scenes.filter(({ before, after }) => !before.includes('?') || after === '')).toEqual([]);
  });

  it.each([
    ['election', []],
    ['commit-v2', ['safety']],
    ['log-repair-v2', ['safety']],
    ['figure-8-v2', ['safety']],
    ['no-op-v2', ['progress']],
    ['stalled-disk-v2', ['safety']],
    ['prevote-v2', []],
    ['reads', ['linearizability']],
    ['retries', ['linearizability']],
    ['membership', ['safety']],
    ['snapshots-v2', ['safety']],
    ['wiped-disk', ['safety']],
  ])('end at the consequence of deleting the line of %s, which violates %j', (id, kinds) => {
    const kindsAt = (position: LessonPosition) => [
      ...new Set(simulate(position).violations.flatMap(({ kind }) => (kind === 'invariant' ? [] : [kind]))),
    ];
    const position = experimentOf(player, id).result;
    expect(player.buildNarration(position).answer).toBe(player.lessonOf(position)?.then);
    expect(kindsAt(position)).toEqual(kinds);
    expect(kindsAt(player.withLineDeleted(position))).toEqual([]);
    expect(kindsAt({ ...position, commandsPlayed: Infinity })).toEqual(kinds);
  });

  const nodesAt = (position: LessonPosition) => player.buildBoardState(simulate(position).transcript).nodes;

  it('show a split vote that random timeouts resolve, and equal timeouts do not', () => {
    const statusAt = (hash: string) => player.describeLeadership(simulate(at(hash)).transcript.cluster);
    expect(statusAt('#election.6')).toContain('Split vote: no one can win term 2');
    expect(statusAt('#election.7')).toBe('Node 3 leads term 3.');
    const { events } = simulate(at('#election.7.election;run%202000'));
    expect(events.filter(({ rule }) => rule === 'timeout').length).toBeGreaterThan(40);
    expect(events.filter(({ text }) => text.startsWith('won term'))).toEqual([]);
  });

  it('apply a retried request once, and twice if the session table lets it through', () => {
    const [, , leader] = nodesAt(at('#retries.6'));
    expect(leader?.facts).toEqual(['counter 3', 'session 5: #1 returned 3']);
    const retries = leader?.entryBoxes.filter(({ payload }) => payload === '+1#1');
    expect(retries?.map(({ isSkipped }) => isSkipped)).toEqual([false, true]);
    const modified = simulate(at('#retries.6.retries'));
    // The page simulates the unmodified code too, for comparison, before it draws the board.
    simulate(at('#retries.6'));
    expect(player.buildBoardState(modified.transcript).nodes[2]?.facts[0]).toBe('counter 4');
  });

  it('show nextIndex and matchIndex as the leader repairs a log, with every index and the duplicate', () => {
    expect([1, 3, 4, 6].map((scene) => nodesAt(at(`#log-repair-v2.${scene}`))[1]?.progress)).toEqual([
      { nextIndex: 11, matchIndex: 0 },
      { nextIndex: 10, matchIndex: 0 },
      { nextIndex: 4, matchIndex: 0 },
      { nextIndex: 12, matchIndex: 11 },
    ]);
    expect(nodesAt(at('#log-repair-v2.7'))[1]?.duplicates.map(({ label }) => label)).toEqual([
      'append 12@8 after 11@8',
    ]);
    expect(player.buildBoardState(simulate(at('#log-repair-v2.8')).transcript).from).toBe(1);
  });

  it("show each node's voters and both majorities during a membership change", () => {
    const joint = 'voters: old 1 2 3, new 1 2 4';
    expect(nodesAt(at('#membership.3')).flatMap(({ facts }) => facts)).toEqual([
      joint,
      'voters 1 2 3',
      'voters 1 2 3',
      joint,
    ]);
    const [tally] = player.buildTallies(simulate(at('#membership.3')).transcript.cluster);
    expect(tally?.groups).toMatchObject([
      { name: 'old voters', isMajority: false },
      { name: 'new voters', isMajority: true },
    ]);
    expect(
      nodesAt(at('#membership.7'))[1]
        ?.entryBoxes.map(({ payload }) => payload)
        .slice(2),
    ).toEqual(['old,new', 'new']);
  });

  it('tally the entry of Figure 8 that a majority has, and say why that is not enough', () => {
    expect(player.buildTallies(simulate(at('#figure-8-v2.5')).transcript.cluster)).toMatchObject([
      { title: 'Leader 1 counts these copies of entry 2 on disk', isFromOldTerm: true, groups: [{ isMajority: true }] },
      {
        title: 'Leader 1 counts these copies of entry 3 on disk',
        isFromOldTerm: false,
        groups: [{ isMajority: false }],
      },
    ]);
  });

  it("explain why a candidate's own vote is not counted yet", () => {
    const pendingAt = (hash: string) =>
      player.buildTallies(simulate(at(hash)).transcript.cluster).map(({ isOwnVotePending }) => isOwnVotePending);
    expect(pendingAt('#election.5')).toEqual([true, true]);
    expect(pendingAt('#election.2')).toEqual([false]);
  });

  it('show a write being applied, and the response to its client', () => {
    const position = at('#commit-v2.4');
    expect(nodesAt(position).map(({ facts }) => facts)).toEqual([['value x'], ['value x'], ['value x']]);
    expect(simulate(position).events.map(({ text }) => text)).toContain(
      'applied entry 2 (x) and responded to the client',
    );
  });

  it('give the terms at both ends of a range of entries', () => {
    expect(nodesAt(at('#log-repair-v2.5'))[1]?.pendingWrites).toBe('4@4 … 11@8');
  });

  it("explain why a crashed node's committed entries turn hollow", () => {
    expect(nodesAt(at('#retries.4'))[1]?.facts).toEqual(['commitIndex is volatile; raftkv saves it lazily']);
    // This node crashed before it knew of any commit.
    expect(nodesAt(at('#no-op-v2.1'))[4]?.facts).toEqual([]);
  });

  it('do not report the disk write that follows a snapshot as a vote', () => {
    expect(simulate(at('#snapshots-v2.3')).events.at(-1)?.text).toBe('recorded the installed snapshot on disk');
  });

  it('count only the responses that confirm a pending read', () => {
    const [tally] = player.buildTallies(simulate(at('#reads.5')).transcript.cluster);
    expect(tally?.title).toBe('Leader 1 counts these confirmations of read #2');
    expect(tally?.groups[0]?.voters.map(({ counts }) => counts)).toEqual([true, false, false]);
  });

  it('show the term of an isolated node rising without PreVote, and not with it', () => {
    expect([1, 4].map((scene) => nodesAt(at(`#prevote-v2.${scene}`))[2]?.term)).toEqual([4, 1]);
  });

  it('show two leaders in one term when the line of lesson 2 is deleted', () => {
    const position = experimentOf(player, 'commit-v2').result;
    const leadersAt = (where: LessonPosition) =>
      nodesAt(where).flatMap(({ role, state }) => (role === 'leader' ? [state.split(',')[0]] : []));
    expect(leadersAt(position)).toEqual(['1 leader of term 2', '3 leader of term 2']);
    expect(leadersAt({ ...position, deletedLesson: 0 })).toEqual(['1 leader of term 2']);
  });

  it('show two leaders and a lost committed write when the line of lesson 10 is deleted', () => {
    const position = experimentOf(player, 'membership').result;
    const committedByLeaders = (where: LessonPosition) =>
      nodesAt(where)
        .filter(({ role }) => role === 'leader')
        .map(({ entryBoxes }) => entryBoxes.flatMap(({ isCommitted, payload }) => (isCommitted ? [payload] : [])));
    expect(committedByLeaders(position)).toEqual([
      ['noop', 'config', 'x'],
      ['noop', 'noop'],
    ]);
    expect(committedByLeaders({ ...position, deletedLesson: 0 })).toEqual([['noop'], ['noop', 'noop']]);
  });

  it.each([
    ['log-repair-v2', 'y'],
    ['snapshots-v2', 'e'],
    ['wiped-disk', 'x'],
  ])('show a leader without a committed write when the line of %s is deleted', (id, write) => {
    const position = experimentOf(player, id).result;
    const logOfLeader = (where: LessonPosition) =>
      nodesAt(where)
        .find(({ role }) => role === 'leader')
        ?.entryBoxes.map(({ payload }) => payload);
    expect(logOfLeader(position)).not.toContain(write);
    expect(logOfLeader({ ...position, deletedLesson: 0, commandsPlayed: Infinity })).toContain(write);
  });

  it('show a leader without a write that another node has committed when the line of lesson 6 is changed', () => {
    const position = experimentOf(player, 'stalled-disk-v2').result;
    const isCommittedByNode = (where: LessonPosition) =>
      nodesAt(where).map(({ entryBoxes }) => entryBoxes.find(({ payload }) => payload === 'z')?.isCommitted);
    expect(nodesAt(position)[2]?.role).toBe('leader');
    expect(isCommittedByNode(position)).toEqual([true, undefined, undefined]);
    expect(isCommittedByNode({ ...position, deletedLesson: 0 })).toEqual([false, undefined, undefined]);
  });

  it('do not mention data directories before the last lesson', () => {
    const texts = lessons.slice(0, -1).map((lesson) => JSON.stringify(lesson) + transcriptText(lesson.transcript));
    expect(texts.flatMap((text) => text.match(/.*director(y|ies).*/g) ?? [])).toEqual([]);
  });

  it('discard the log for a snapshot, unless it has the last entry of that snapshot', () => {
    const payloadsAt = (hash: string, id: number) =>
      nodesAt(at(hash))[id - 1]?.entryBoxes.map(({ payload }) => payload);
    expect(payloadsAt('#snapshots-v2.3', 3)).toEqual(['', '', '', '']);
    expect(nodesAt(at('#snapshots-v2.7'))[1]?.snapshots).toEqual(['snapshot to 5@1: value d, voters 1 2 3']);
    expect(payloadsAt('#snapshots-v2.7', 2)).toContain('e');
  });

  it('hold no pre-vote before the lesson on PreVote', () => {
    const texts = lessons.slice(0, 6).map(({ transcript }) => transcriptText(transcript));
    expect(texts.join().match(/preCandidate|preVote|pre-vote/g)).toBeNull();
  });

  it('draw the partition before each question about the isolated node', () => {
    for (const scene of [0, 3]) expect(nodesAt(at(`#prevote-v2.${scene}`))[2]?.unreachableIds).toEqual([1, 2]);
  });

  it('show which directory the configuration lists', () => {
    expect([2, 5, 6].map((scene) => nodesAt(at(`#wiped-disk.${scene}`))[2])).toMatchObject([
      { facts: ['directory 3B', 'configuration: voters 1A 2A 3A'], directoryMismatch: '3A is listed, not 3B' },
      { facts: ['directory 3B', 'configuration: voters 1A 2A, learner 3B'], directoryMismatch: null },
      { facts: ['directory 3B', 'configuration: voters 1A 2A 3B'], directoryMismatch: null },
    ]);
  });

  it.each([
    ['#retries.1', 'response: 1 (lost)'],
    ['#retries.5', 'waiting'],
    ['#retries.6', 'response: 3'],
    ['#retries.6.retries', 'response: 4'],
    ['#retries;request 2 x', 'refused'],
    ['#retries;crash 1;request 1 x', 'no response'],
    ['#retries;request 1 x;crash 1;restart 1;stabilize', 'no response'],
    ['#retries;request 1 x;drop;link-lost * 1;elect 2;stabilize', 'no response'],
  ])("draw the outcome of the client's request at %s", (hash, outcome) => {
    expect(player.buildBoardState(simulate(at(hash)).transcript).client?.request?.outcome).toBe(outcome);
  });

  it('show a stale read when the line of lesson 8 is deleted', () => {
    const position = experimentOf(player, 'reads').result;
    expect(nodesAt(position)[0]?.reads).toEqual([{ status: 'stale', label: 'read #2: returns x (stale)' }]);
    expect(nodesAt({ ...position, deletedLesson: 0 })[0]?.reads).toEqual([
      { status: 'pending', label: 'read #2: waiting' },
    ]);
  });

  it.each([
    [['read 2'], ['read #1: waiting']],
    [['read 2', 'stabilize'], ['read #1: returns nothing']],
    [['propose 1 x y', 'stabilize', 'read 2', 'stabilize'], ['read #1: returns y']],
    [
      [
        'propose 1 x',
        'disk 1',
        'deliver 1->3',
        'disk 3',
        'deliver 3->1',
        'read 2',
        'deliver readIndex',
        'deliver readIndexReply',
      ],
      ['read #1: waiting for entry 2'],
    ],
    [['link-lost 2 1', 'read 2'], ['read #1: rejected']],
    [['read 2', 'crash 2', 'restart 2'], []],
  ])('draw the reads of a follower after %j', (commands, labels) => {
    const transcript = transcriptAfter('cluster 3', 'elect 1', 'stabilize', ...commands);
    expect(player.buildBoardState(transcript).nodes[1]?.reads.map(({ label }) => label)).toEqual(labels);
  });

  it.each(['日本語', 'é🔑', 'noop', '(x)'])('write the value %s as it was typed', (value) => {
    const transcript = transcriptAfter('cluster 3', 'elect 1', 'stabilize', `propose 1 ${value}`, 'stabilize');
    const { cluster } = transcript;
    expect(player.buildBoardState(transcript).nodes[1]?.entryBoxes.map(({ payload }) => payload)).toContain(value);
    expect(cluster.registerAt(cluster.node(1), 2).value).toBe(value);
  });

  it("store the user's commands in the URL hash", () => {
    const userCommands = ['propose 1 x;y', 'partition 1 | 2 3', 'deliver 1->2 100%'];
    for (const lesson of ['#live', '#figure-8-v2.5']) {
      const position = { ...at(lesson), userCommands, deletedLesson: 2 };
      expect(at(player.toUrlHash(position))).toEqual(position);
    }
    expect(at('#reads;%').userCommands).toEqual(['%']);
  });

  it('allow free play in the middle of a scene, and undo it one command at a time', () => {
    const atQuestion = at('#figure-8-v2.5');
    const freePlay = player.enterFreePlay({ ...atQuestion, commandsPlayed: atQuestion.commandsPlayed + 2 });
    expect(freePlay.userCommands).toEqual(player.lessons[3]?.scenes[5]?.commands.slice(0, 2));
    expect(player.commandsOf(freePlay)).toEqual(
      player.commandsOf({ ...atQuestion, commandsPlayed: atQuestion.commandsPlayed + 2 }),
    );
    expect(player.stepBack(player.stepBack(player.stepBack(freePlay)))).toEqual(atQuestion);
  });

  it.each([
    ['help', 'unknown command: help'],
    ['add', 'a number is missing'],
    ['crash 7', 'there is no node 7'],
    ['tick 1 x', 'x is not a number from 1 to 1000'],
    ['cluster 100000', '100000 is not a number from 1 to 1000'],
    ['cluster 3 newcomer=x', 'x is not a number from 1 to 1000'],
    ['ask-vote 1->2 term=x', 'x is not a number from 1 to 1000'],
    ['deliver 1->2 apend', 'no such message is in flight'],
    ['drop', 'no such message is in flight'],
    ['partition 1 2', 'usage: partition 1 2 | 3'],
    ['partition 1 |', 'usage: partition 1 2 | 3'],
    ['partition 1->7', 'there is no node 7'],
    ['constructor', 'unknown command: constructor'],
    ['prevote', 'usage: prevote on, or prevote off'],
    ['hints', 'usage: hints on, or hints off'],
    ['request 1 x y', 'usage: request 1 x, or request 1 x lose-response'],
    ['run 0', '0 is not a number from 1 to 60000'],
    ['restart 1', 'node 1 is running'],
    ['wipe 1', 'node 1 is running'],
  ])('reject the command "%s" with an explanation', (command, answer) => {
    const steps = player.play(['cluster 3', command, 'state'], 0);
    expect(steps.map(({ isRejected }) => isRejected)).toEqual([false, true, false]);
    expect(steps[1]?.lines.map(({ text }) => text)).toEqual([answer]);
    expect(steps[2]?.lines).toHaveLength(3);
  });

  it('show the log of a node without entries, and of one that is down', () => {
    const steps = player.play(['cluster 3', 'log 2', 'crash 2', 'log 2'], 0);
    expect([1, 3].map((i) => steps[i]?.lines.map(({ text }) => text))).toEqual([['no entries'], ['2 is down']]);
  });

  it('partition the network in one direction or between two groups', () => {
    const cut = ['partition 1->2', 'partition 1 2 | 3'].map((command) => {
      return [...transcriptAfter('cluster 3', command).cluster.partitions].sort();
    });
    expect(cut).toEqual([['1->2'], ['1->3', '2->3', '3->1', '3->2']]);
  });

  it('keep a node following the first leader it heard from if a deleted line allows two leaders in a term', () => {
    const votes = ['vote', 'voteReply'].flatMap((kind) => {
      const [from, to] = kind === 'vote' ? ['*', '2'] : ['2', '*'];
      return [`deliver ${from}->${to} ${kind}`, 'disk 2'];
    });
    const both = ['campaign 1', 'campaign 3', 'deliver *->2 preVote', 'deliver 2->* preVoteReply', 'disk 1', 'disk 3'];
    const steps = player.play(['cluster 3', ...both, ...votes, 'deliver *->2 heartbeat', 'stabilize', 'state'], 2);
    const output = steps.flatMap(({ lines }) => lines.flatMap(({ text, is }) => (is === 'gone' ? [] : [text])));
    expect(output).toContain('!! election safety: 1 and 3 lead in term 1');
    expect(output).toContain('  rejects it, because node 1 leads in term 1');
    expect(output.slice(-3).map((text) => text.replace(/, terms.*/, ''))).toEqual([
      '1 leader of term 1, leader 1',
      '2 follower of term 1, leader 1',
      '3 leader of term 1, leader 3',
    ]);
  });

  it('fit into one small file', async () => {
    await withTempDirectory(async (directory) => {
      await buildLessons(join(directory, 'learn.html'));
      expect(readFileSync(join(directory, 'learn.html')).length).toBeLessThanOrEqual(PAGE_BYTES_MAX);
    });
  });

  it('explain what to do if the dependencies are not installed', async () => {
    await withTempDirectory((directory) => {
      for (const file of ['package.json', 'scripts/learn.js', 'scripts/page.js', 'scripts/quoted-source.js']) {
        cpSync(join(root, file), join(directory, file));
      }
      const { status, stderr } = spawnSync(process.execPath, ['scripts/learn.js'], {
        cwd: directory,
        encoding: 'utf8',
      });
      expect([status, stderr]).toEqual([1, expect.stringMatching(/^The packages .* Run "npm ci" first.*\n$/)]);
    });
  });
});
