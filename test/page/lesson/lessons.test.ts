import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { buildLessons } from '../../../scripts/page.js';
import list from '../../../src/page/lesson/lessons.json' with { type: 'json' };
import type { OutputLine } from '../../../src/page/lesson/play.ts';
import type { LessonPosition } from '../../../src/page/lesson/position.ts';
import { root } from '../../sim/mutants/patched.ts';
import { loadPlayer, type Player, transcriptText } from './player.ts';

const PAGE_BYTES_MAX = 170_000;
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

  it.each(lessons)('produce the same output for $transcript in the browser build as in the tests', ({ transcript }) => {
    const text = transcriptText(transcript);
    expect(player.replayTranscript(text)).toBe(text);
  });

  it('have a description for every command', () => {
    const commands = player.lessons.flatMap(({ scenes }) => scenes.flatMap((scene) => scene.commands));
    expect(commands.filter((command) => player.describeCommand(command) === '')).toEqual([]);
  });

  it.each(lessons)('can be stepped through forward and backward: lesson $number', ({ number }) => {
    const trail: LessonPosition[] = [];
    for (
      let position = player.fromUrlHash(`#${number}`);
      position.lesson === number;
      position = player.stepForward(position)
    ) {
      trail.push(position);
      if (position.isAtQuestion) expect(player.fromUrlHash(player.toUrlHash(position))).toEqual(position);
    }
    expect(trail.length).toBeGreaterThan(4);
    const last = trail.at(-1) ?? player.fromUrlHash('#0');
    const [first] = trail;
    const back = trail
      .slice(1)
      .reduce<LessonPosition[]>((positions) => [player.stepBack(positions[0] ?? last), ...positions], [last]);
    expect(back).toEqual(trail);
    expect(player.stepBack(player.fromUrlHash(`#${number}`))).toEqual(first);
  });

  it.each(['', '#', '#x', '#11'])('start at lesson 1 for the URL hash "%s"', (address) => {
    expect(player.fromUrlHash(address)).toEqual(player.fromUrlHash('#1'));
  });

  it('have a question and an answer for every scene', () => {
    const scenes = player.lessons.flatMap((lesson) => lesson.scenes);
    expect(scenes.filter(({ before, after }) => !before.includes('?') || after === '')).toEqual([]);
  });

  it.each(lessons)('jump to the consequence when the line of lesson $number is deleted', ({ number }) => {
    const linesAt = (position: LessonPosition) => player.replay(position).steps.flatMap(({ lines }) => lines);
    // In lesson 5, an earlier violation loses nothing yet.
    const isViolation = ({ text }: OutputLine) => text.startsWith(number === 5 ? '!! leader completeness' : '!!');
    const isDifference = ({ is }: OutputLine) => is !== 'same';
    const position = player.withLineDeleted(player.fromUrlHash(`#${number}`));
    const isConsequence = linesAt({ ...position, commandsPlayed: Infinity }).some(isViolation)
      ? isViolation
      : isDifference;
    expect([position.deletedLesson, position.isAtQuestion]).toEqual([number, false]);
    expect(linesAt(position).some(isConsequence)).toBe(true);
    expect(linesAt(player.stepBack(position)).some(isConsequence)).toBe(false);
  });

  const nodesAt = (position: LessonPosition) => player.buildBoardState(player.replay(position).transcript).nodes;

  it('show two leaders in one term when the line of lesson 1 is deleted', () => {
    const position = player.withLineDeleted(player.fromUrlHash('#1'));
    const leadersAt = (at: LessonPosition) =>
      nodesAt(at).flatMap(({ role, state }) => (role === 'leader' ? [state.split(',')[0]] : []));
    expect(leadersAt(position)).toEqual(['1 leader of term 1', '3 leader of term 1']);
    expect(leadersAt({ ...position, deletedLesson: 0 })).toEqual(['1 leader of term 1']);
  });

  it('show two leaders and a lost committed write when the line of lesson 8 is deleted', () => {
    const position = player.withLineDeleted(player.fromUrlHash('#8'));
    const committedByLeaders = (at: LessonPosition) =>
      nodesAt(at)
        .filter(({ role }) => role === 'leader')
        .map(({ entryBoxes }) => entryBoxes.flatMap(({ isCommitted, payload }) => (isCommitted ? [payload] : [])));
    expect(committedByLeaders(position)).toEqual([
      ['noop', 'config', 'x'],
      ['noop', 'noop'],
    ]);
    expect(committedByLeaders({ ...position, deletedLesson: 0 })).toEqual([['noop'], ['noop', 'noop']]);
  });

  it.each([
    [2, 'y'],
    [10, 'x'],
  ])('show a leader without a committed write when the line of lesson %i is deleted', (number, write) => {
    const position = player.withLineDeleted(player.fromUrlHash(`#${number}`));
    const logOfLeader = (at: LessonPosition) =>
      nodesAt(at)
        .find(({ role }) => role === 'leader')
        ?.entryBoxes.map(({ payload }) => payload);
    expect(logOfLeader(position)).not.toContain(write);
    expect(logOfLeader({ ...position, deletedLesson: 0, commandsPlayed: Infinity })).toContain(write);
  });

  it('show a leader without a write that another node has committed when the line of lesson 5 is changed', () => {
    const position = player.withLineDeleted(player.fromUrlHash('#5'));
    const isCommittedByNode = (at: LessonPosition) =>
      nodesAt(at).map(({ entryBoxes }) => entryBoxes.find(({ payload }) => payload === 'z')?.isCommitted);
    expect(nodesAt(position)[2]?.role).toBe('leader');
    expect(isCommittedByNode(position)).toEqual([true, undefined, undefined]);
    expect(isCommittedByNode({ ...position, deletedLesson: 0 })).toEqual([false, undefined, undefined]);
  });

  it('do not mention data directories before lesson 10', () => {
    const texts = lessons.slice(0, 9).map((lesson) => JSON.stringify(lesson) + transcriptText(lesson.transcript));
    expect(texts.flatMap((text) => text.match(/.*director(y|ies).*/g) ?? [])).toEqual([]);
  });

  it('show a second snapshot transfer when the line of lesson 9 is deleted', () => {
    const snapshotsAt = (hash: string) => nodesAt(player.fromUrlHash(hash)).map(({ snapshots }) => snapshots);
    expect(snapshotsAt('#9.4')).toEqual([['snapshot 4@1'], [], ['fetching snapshot 4@1']]);
    expect(snapshotsAt('#9.9')[2]).toEqual(['snapshot 4@1']);
    expect(snapshotsAt('#9.7.9')[2]).toEqual(['snapshot 4@1']);
    expect(snapshotsAt('#9.9.9')[2]).toEqual(['snapshot 5@1']);
  });

  it('show a stale read when the line of lesson 7 is deleted', () => {
    const position = player.withLineDeleted(player.fromUrlHash('#7'));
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
    const { transcript } = player.play(['cluster 3', 'elect 1', 'stabilize', ...commands], 0);
    expect(player.buildBoardState(transcript).nodes[1]?.reads.map(({ label }) => label)).toEqual(labels);
  });

  it.each(lessons)(
    'explain the deleted line of lesson $number once, and keep the other answers',
    { tags: 'long' },
    ({ number, then }) => {
      const answers = new Map<string, string>();
      for (
        let position = player.fromUrlHash(`#${number}.0.${number}`);
        position.lesson === number;
        position = player.stepForward(position)
      ) {
        const { question, answer, isAnswerHidden } = player.buildNarration(position);
        expect(isAnswerHidden).toBe(position.isAtQuestion);
        // The answer must be the same while hidden and once revealed, so that the layout does not shift.
        if (isAnswerHidden) answers.set(question, answer);
        else expect(answers.get(question)).toBe(answer);
      }
      const lesson = player.lessons[number - 1];
      const others = [...answers.values()].filter((answer) => answer !== then);
      expect(others).toHaveLength(answers.size - 1);
      for (const answer of others) {
        expect(lesson?.scenes.map(({ after }) => after)).toContain(answer.replace('With the line: ', ''));
      }
    },
  );

  it("store the user's commands in the URL hash", () => {
    const userCommands = ['propose 1 x;y', 'partition 1 | 2 3', 'deliver 1->2 100%'];
    for (const lesson of ['#0', '#3.5']) {
      const position = { ...player.fromUrlHash(lesson), userCommands, deletedLesson: 2 };
      expect(player.fromUrlHash(player.toUrlHash(position))).toEqual(position);
    }
    expect(player.fromUrlHash('#1;%').userCommands).toEqual(['%']);
  });

  it('allow free play in the middle of a scene, and undo it one command at a time', () => {
    const atQuestion = player.fromUrlHash('#3.5');
    const freePlay = player.enterFreePlay({ ...atQuestion, commandsPlayed: atQuestion.commandsPlayed + 2 });
    expect(freePlay.userCommands).toEqual(player.lessons[2]?.scenes[5]?.commands.slice(0, 2));
    expect(player.replay(freePlay).steps).toEqual(
      player.replay({ ...atQuestion, commandsPlayed: atQuestion.commandsPlayed + 2 }).steps,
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
    ['restart 1', 'node 1 is running'],
    ['wipe 1', 'node 1 is running'],
  ])('reject the command "%s" with an explanation', (command, answer) => {
    const { steps } = player.play(['cluster 3', command, 'state'], 0);
    expect(steps.map(({ isRejected }) => isRejected)).toEqual([false, true, false]);
    expect(steps[1]?.lines.map(({ text }) => text)).toEqual([answer]);
    expect(steps[2]?.lines).toHaveLength(3);
  });

  it('show the log of a node without entries, and of one that is down', () => {
    const { steps } = player.play(['cluster 3', 'log 2', 'crash 2', 'log 2'], 0);
    expect([1, 3].map((i) => steps[i]?.lines.map(({ text }) => text))).toEqual([['no entries'], ['2 is down']]);
  });

  it('partition the network in one direction or between two groups', () => {
    const cut = ['partition 1->2', 'partition 1 2 | 3'].map((command) => {
      return [...player.play(['cluster 3', command], 0).transcript.cluster.partitions].sort();
    });
    expect(cut).toEqual([['1->2'], ['1->3', '2->3', '3->1', '3->2']]);
  });

  it('keep a node following the first leader it heard from if a deleted line allows two leaders in a term', () => {
    const votes = ['vote', 'voteReply'].flatMap((kind) => {
      const [from, to] = kind === 'vote' ? ['*', '2'] : ['2', '*'];
      return [`deliver ${from}->${to} ${kind}`, 'disk 2'];
    });
    const both = ['campaign 1', 'campaign 3', 'deliver *->2 preVote', 'deliver 2->* preVoteReply', 'disk 1', 'disk 3'];
    const { steps } = player.play(['cluster 3', ...both, ...votes, 'deliver *->2 heartbeat', 'stabilize', 'state'], 1);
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
      for (const file of ['package.json', 'scripts/learn.js', 'scripts/page.js']) {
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
