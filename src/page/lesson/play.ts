import { Transcript } from '../../scenario/transcript.ts';
import { deletedLine } from './deleted-line.ts';

/** A command and what came of it, as a transcript says it. */
export interface Step {
  readonly command: string;
  /** It was not carried out; the line says why. */
  readonly isRejected: boolean;
  readonly lines: readonly OutputLine[];
}

export interface OutputLine {
  readonly text: string;
  /** Compared with the same commands on the whole code: only here, only there, or in both. */
  readonly is: 'new' | 'gone' | 'same';
}

/** Whether something else came of it than on the whole code. */
export const hasDiff = ({ lines }: Step): boolean => lines.some(({ is }) => is !== 'same');

export interface Run {
  readonly steps: readonly Step[];
  /** With the cluster as it is after the last step. */
  readonly transcript: Transcript;
}

/**
 * Plays commands from the beginning. Nothing in a cluster is left to chance, so to go back is to play fewer of them.
 *
 * @param deletedLesson the lesson whose line is deleted; 0 for none
 */
export function play(commands: readonly string[], deletedLesson: number): Run {
  const { transcript, output, rejected } = playOnce(commands, deletedLesson);
  const expected = deletedLesson === 0 ? output : playOnce(commands, 0).output;
  const steps = commands.map((command, i) => {
    return { command, isRejected: rejected.has(i), lines: diffLines(output[i] ?? [], expected[i] ?? []) };
  });
  return { steps, transcript };
}

function playOnce(commands: readonly string[], deletedLesson: number) {
  deletedLine.lesson = deletedLesson;
  const transcript = new Transcript();
  const rejected = new Set<number>();
  const output = commands.map((command, i) => {
    try {
      return transcript.run(command);
    } catch (error) {
      // A node that was to campaign may have ended, because a line is gone.
      rejected.add(i);
      return [error instanceof Error ? error.message : String(error)];
    }
  });
  return { transcript, output, rejected };
}

/** The lines of a step in order, with those that are missing where they would be. */
function diffLines(output: readonly string[], expected: readonly string[]): OutputLine[] {
  const lines: OutputLine[] = [];
  let at = 0;
  for (const text of output) {
    const found = expected.indexOf(text, at);
    if (found < 0) {
      lines.push({ text, is: 'new' });
      continue;
    }
    lines.push(...expected.slice(at, found).map((gone) => ({ text: gone, is: 'gone' }) as const), { text, is: 'same' });
    at = found + 1;
  }
  return [...lines, ...expected.slice(at).map((text) => ({ text, is: 'gone' }) as const)];
}
