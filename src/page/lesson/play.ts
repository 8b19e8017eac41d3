import { Transcript } from '../../scenario/transcript.ts';
import { deletedLine } from './deleted-line.ts';

/**
 * Runs transcript commands on a simulated cluster and, if a line of Raft code is deleted, diffs the output against that
 * of the unmodified code.
 */

/** A command and its transcript output. */
export interface CommandResult {
  readonly command: string;
  /** Whether the command was rejected instead of executed. `lines` then holds the reason. */
  readonly isRejected: boolean;
  readonly lines: readonly OutputLine[];
}

export interface OutputLine {
  readonly text: string;
  /** Whether the line is added, missing or unchanged, compared with the output of the unmodified code. */
  readonly is: 'new' | 'gone' | 'same';
}

/** Whether a step's output differs from that of the unmodified code. */
export const hasDiff = ({ lines }: CommandResult): boolean => lines.some(({ is }) => is !== 'same');

/** Whether a step violates a Raft safety property. */
export const hasViolation = ({ lines }: CommandResult): boolean => lines.some(({ text }) => text.startsWith('!!'));

export interface SimulationRun {
  readonly steps: readonly CommandResult[];
  /** Holds the state of the cluster after the last step. */
  readonly transcript: Transcript;
}

/**
 * Runs the commands on a new cluster. The simulation is deterministic, so going back just means replaying fewer
 * commands.
 *
 * @param deletedLesson the lesson whose line is deleted; 0 for none
 */
export function play(commands: readonly string[], deletedLesson: number): SimulationRun {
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
      // Even a lesson's own command can fail: a deleted line may have crashed the node that it addresses.
      rejected.add(i);
      return [error instanceof Error ? error.message : String(error)];
    }
  });
  return { transcript, output, rejected };
}

/** Diffs the actual output against the expected output, keeping missing lines at their original positions. */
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
