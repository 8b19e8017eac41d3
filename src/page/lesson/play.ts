import { Simulation } from './simulation.ts';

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

/** @param deletedLesson the lesson whose line is deleted; 0 for none */
export function play(commands: readonly string[], deletedLesson: number): CommandResult[] {
  const { outputs } = new Simulation(commands, deletedLesson);
  const expected = deletedLesson === 0 ? outputs : new Simulation(commands, 0).outputs;
  return outputs.map((output, i) => ({ ...output, lines: diffLines(output.lines, expected[i]?.lines ?? []) }));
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
