import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { parseBlocks } from '../../src/scenario/blocks.ts';
import { loadPlayer, type Player, transcriptText } from '../page/lesson/player.ts';
import { root } from '../sim/mutants/patched.ts';

/**
 * The Raft lessons describe experiments: delete a line of source, and see how a transcript changes. This test runs
 * them. Each has this form, followed by the line and a diff of the affected commands' output:
 *
 *   Delete this line of `FILE: FUNCTION`, and play `TRANSCRIPT` again:
 *
 * An experiment that starts with "Change" gives the line and its replacement as a diff.
 */
const EXPERIMENT =
  /(?:Delete|Change) this line of `(?<file>[\w./-]+\.ts): (?<within>\w+)`, and play `(?<transcript>[\w-]+)\.txt` again:\n+```(?:ts\n|diff\n-)(?<line>.+)\n(?:\+(?<replacement>.+)\n)?```\n+(?:<details>\n<summary>What changes<\/summary>\n+)?```diff\n(?<diff>[\s\S]+?)\n```/g;

const text = readFileSync(join(root, 'docs/internals/raft-lessons.md'), 'utf8');
const experiments = [...text.matchAll(EXPERIMENT)].map(({ groups = {} }) => {
  const { file = '', within = '', transcript = '', line = '', replacement = '', diff = '' } = groups;
  return { file, within, transcript, line, replacement, diff };
});

/** Plays a transcript, and returns each command with its output. */
function stepsOf(player: Player, transcript: string, without = 0): { command: string; lines: string[] }[] {
  const commands = parseBlocks(transcriptText(transcript)).flatMap((block) => block.commands);
  return player.play(commands, without).map(({ command, lines }) => {
    return { command, lines: lines.flatMap(({ text, is }) => (is === 'gone' ? [] : [text])) };
  });
}

describe('the experiments in the Raft lessons', () => {
  let whole: Player;
  beforeAll(async () => {
    whole = await loadPlayer();
  });

  it('are all found', () => {
    expect(experiments).toHaveLength(text.split(' this line of').length - 1);
    const ofLessons = whole.lessons.map((lesson) => lesson.delete);
    expect(experiments).toMatchObject(ofLessons);
  });

  it.each(experiments)(
    'change $transcript as documented when "$line" is deleted',
    async ({ transcript, diff, ...deletion }) => {
      const before = stepsOf(whole, transcript);
      const after = stepsOf(await loadPlayer(deletion), transcript);
      const lesson = whole.lessons.findIndex(({ delete: { within, line } }) => {
        return within === deletion.within && line === deletion.line;
      });
      // The lesson page skips the line instead of deleting it, which must have the same effect.
      if (lesson >= 0) expect(stepsOf(whole, transcript, lesson + 1)).toEqual(after);
      let at = -1;
      for (const line of diff.split('\n')) {
        const [sign, rest] = [line.slice(0, 1), line.slice(1)];
        const [told, other] = sign === '+' ? [after, before] : [before, after];
        const isHere = (i: number) => told[i]?.lines.includes(rest) && !other[i]?.lines.includes(rest);
        // A command in the diff matches its next occurrence that has the output lines shown below it.
        if (sign === ' ') at = before.findIndex(({ command }, i) => i > at && command === rest);
        const { command: name } = before[at] ?? { command: '' };
        while (sign !== ' ' && at >= 0 && !isHere(at)) {
          at = before.findIndex(({ command }, i) => i > at && command === name);
        }
        expect(at, line).toBeGreaterThanOrEqual(0);
      }
    },
  );
});
