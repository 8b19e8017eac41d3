import { beforeAll, describe, expect, it } from 'vitest';
import list from '../../../src/page/lesson/lessons.json' with { type: 'json' };
import type { LessonPosition } from '../../../src/page/lesson/position.ts';
import { experimentOf, loadPlayer, type Player } from './player.ts';

const lessons = list.map((lesson, i) => ({ ...lesson, number: i + 1 }));

describe("the lessons' experiments", () => {
  let player: Player;
  beforeAll(async () => {
    player = await loadPlayer();
  });
  const at = (hash: string) => player.parseUrlHash(hash).position;
  const simulate = (position: LessonPosition) =>
    new player.Simulation(player.commandsOf(position), position.deletedLesson);

  it.each(lessons)('start at the first step that differs, and end at the result: $id', ({ id, number, then }) => {
    const { trail } = experimentOf(player, id);
    // The setup is not a step, and the election in that of lesson 2 already runs the deleted line.
    const setupLength = player.lessonStart(number).commandsPlayed;
    const differs = (position: LessonPosition) =>
      player
        .play(player.commandsOf(position), number)
        .slice(setupLength)
        .some(({ lines }) => lines.some(({ is }) => is !== 'same'));
    expect(trail.slice(0, 2).map(differs)).toEqual([false, true]);
    const narrations = trail.filter(({ isAtQuestion }) => !isAtQuestion).map(player.buildNarration);
    expect(narrations.filter(({ question }) => !question.endsWith('?'))).toEqual([]);
    expect(narrations.findIndex(({ answer }) => answer === then)).toBe(narrations.length - 1);
    expect(trail.map(player.stepBack)).toEqual([trail[0], ...trail.slice(0, -1)]);
    expect(trail.map((position) => at(player.toUrlHash(position)))).toEqual(trail);
  });

  it.each(lessons)('keep the cluster of every link, but no caption of the unmodified run: $id', ({ id, number }) => {
    const scenes = player.lessons[number - 1]?.scenes ?? [];
    const captions = scenes.flatMap(({ before, after }) => [before, after]);
    for (const deleted of [id, id === 'reads' ? 'commit-v2' : 'reads']) {
      for (let scene = 0; scene <= scenes.length; scene++) {
        const position = at(`#${id}.${scene}.${deleted}`);
        expect(player.commandsOf(position)).toEqual(player.commandsOf(at(`#${id}.${scene}`)));
        const { question, answer } = player.buildNarration(position);
        expect(captions.filter((caption) => `${question} ${answer}`.includes(caption))).toEqual([]);
      }
    }
  });

  it.each(lessons)('have events in every step, and no placeholder for a missing term: $id', ({ id }) => {
    const { trail, result } = experimentOf(player, id);
    for (const position of trail.filter(({ isAtQuestion }) => !isAtQuestion))
      expect(player.feedOfScene(simulate(position).events, player.shownSceneStartIndex(position), null)).not.toEqual(
        [],
      );
    const { events, outputs } = simulate({ ...result, commandsPlayed: Infinity });
    expect(JSON.stringify([events, outputs])).not.toContain('@-1');
  });

  it('do not call two leaders of one term a violation of Leader Completeness', () => {
    const { violations } = simulate(at('#commit-v2.7.commit-v2'));
    expect(violations.filter(({ kind }) => kind === 'safety').map(({ what }) => what)).toEqual([
      'election safety: 1 and 3 lead in term 2',
    ]);
  });

  it('give no early warning once safety has been violated', () => {
    const position = at('#membership.5.membership');
    const simulation = simulate(position);
    const start = player.shownSceneStartIndex(position);
    expect(simulation.violations.at(-1)).toMatchObject({ kind: 'invariant' });
    expect(simulation.violations.at(-1)?.commandIndex).toBeGreaterThanOrEqual(start);
    expect(simulation.violationsSince(start)).toEqual([]);
  });
});
