import { isatty } from 'node:tty';
import { createDeferred } from '../../base/abort.ts';
import { filterTypeahead, openLineEditor } from './line-editor.ts';
import { deferSignal } from './signals.ts';

/** Reads lines that the user types in a terminal. */

const STANDARD_INPUT = 0;
/** Enter, Ctrl-C and Ctrl-D. */
const ENDING_KEYS = Buffer.from('\r\n\x03\x04');

export interface PromptStreams {
  readonly input: NodeJS.ReadableStream;
  readonly output: NodeJS.WritableStream;
}

/** If stdout is redirected, prompts and typed text go to stderr, so that they stay visible and out of the results. */
export function promptStreams(): PromptStreams {
  return { input: process.stdin, output: process.stdout.isTTY ? process.stdout : process.stderr };
}

/** Whether the user would see a prompt, and could answer it. Using `process.stdin` would claim the terminal. */
export function canPrompt(): boolean {
  return isatty(STANDARD_INPUT) && (process.stdout.isTTY || process.stderr.isTTY);
}

/** Asks a question whose default answer is no. */
export async function confirm(
  question: string,
  ask: (prompt: string) => Promise<string | null> = promptForLine,
): Promise<boolean> {
  return /^\s*y(es)?\s*$/i.test((await ask(`${question} [y/N] `)) ?? '');
}

/**
 * Returns the line that the user enters, or null after Ctrl-C or Ctrl-D. A whole line may be typed ahead, as programs
 * do. The start of one is dropped, or else Enter would accept a `y` that was meant for something else.
 */
export async function promptForLine(prompt: string, streams = promptStreams()): Promise<string | null> {
  await filterTypeahead(streams.input, (typed) =>
    typed.subarray(0, typed.findLastIndex((byte) => ENDING_KEYS.includes(byte)) + 1),
  );
  const { promise: answered, resolve } = createDeferred<string | null>();
  const editor = openLineEditor({ ...streams, prompt }, resolve);
  // In raw mode, Ctrl-C is only a key, and a loop in the user's shell would continue.
  editor.on('SIGINT', () => {
    deferSignal('SIGINT');
    resolve(null);
  });
  editor.once('close', () => resolve(null)).prompt();
  const answer = await answered;
  editor.close();
  if (answer === null) streams.output.write('\n');
  return answer;
}
