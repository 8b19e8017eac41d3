import type { Interface, ReadLineOptions } from 'node:readline/promises';
import { isatty } from 'node:tty';

/** Reads lines that the user types in a terminal. */

const STANDARD_INPUT = 0;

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

export function openLineEditor(options: ReadLineOptions): Interface {
  // Loaded on demand, because most commands never prompt.
  const editor = process.getBuiltinModule('node:readline/promises').createInterface({ ...options, terminal: true });
  // After Ctrl-Z and `fg`, node:readline pauses the input, and the process would exit with nothing left to wait for.
  editor.on('SIGCONT', () => editor.resume());
  return editor;
}

/** Asks a question whose default answer is no. */
export async function confirm(
  question: string,
  ask: (prompt: string) => Promise<string | null> = promptForLine,
): Promise<boolean> {
  return /^\s*y(es)?\s*$/i.test((await ask(`${question} [y/N] `)) ?? '');
}

/** Returns the line that the user enters, or null after Ctrl-C or Ctrl-D. */
export async function promptForLine(prompt: string, streams = promptStreams()): Promise<string | null> {
  const editor = openLineEditor({ ...streams, prompt });
  editor.prompt();
  for await (const line of editor) {
    editor.close();
    return line;
  }
  streams.output.write('\n');
  return null;
}
