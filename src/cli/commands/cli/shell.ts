import { RaftkvError } from '../../../base/errors.ts';
import { describeError, EXIT_FAILURE, EXIT_OK, exitCodeOf, outputClosed, printError } from '../../terminal/output.ts';
import { promptStreams } from '../../terminal/prompt.ts';
import { ReadAheadInput } from '../../terminal/read-ahead.ts';
import { isInterrupted } from '../../terminal/signals.ts';
import { exitAfterOutput } from '../../terminal/standard-streams.ts';
import { refuseCutTypeahead } from './input-limits.ts';
import { readWords } from './quoting.ts';
import { readScript, type ScriptCommand } from './script.ts';
import { COMMAND_NAMES } from './store-commands.ts';
import { TerminalInput } from './terminal-input.ts';
import { SkippedLine } from './transaction.ts';
import { flagsOf, parseRequest, rejectFlags, type StoreRequest } from './words.ts';

/** Runs the commands of `raftkv cli` one after the other, as `script.ts` or `terminal-input.ts` reads them. */

/** Returns the line that the user enters, or null after Ctrl-C or Ctrl-D. */
export type Ask = (prompt: string) => Promise<string | null>;

/** The callbacks and settings that the shell needs from `raftkv cli`. */
export interface ShellContext {
  readonly cluster: string;
  /** Runs one command and returns its exit code. `ask` is absent without a terminal. */
  run(request: StoreRequest, signal: AbortSignal, ask?: Ask): Promise<number>;
  /** Called after a line has failed and its error has been printed. */
  onFailure?(line: string, error?: unknown): Promise<void>;
  /** Called with commands that the user has entered, but that will not run. */
  onDiscard?(commands: readonly string[]): Promise<void>;
  /** Lists the keys that start with `prefix`, quoted for the shell. May stop early after more than `countMax`. */
  keys(prefix: string, countMax?: number): Promise<string[]>;
}

/** The maximum number of tab completions offered. */
const COMPLETIONS_MAX = 100;
/** Timeout for fetching keys during tab completion. Kept short because the user is waiting. */
const COMPLETION_TIMEOUT_MS = 1_000;

/**
 * Runs the commands in `input` in order, continuing after errors, but not after a signal. Returns the highest exit
 * code.
 */
export async function runLines(input: AsyncIterable<Buffer>, context: ShellContext): Promise<number> {
  let exitCode = EXIT_OK;
  const signal = new AbortController().signal;
  const script = new ReadAheadInput(input);
  for await (const command of readScript(script)) {
    if (outputClosed.aborted && command.text.trim() !== '') {
      const message = 'the process reading the output closed the pipe, so the remaining commands were not run';
      throw new RaftkvError('OUTPUT_CLOSED', message, 'To discard the output, redirect it to /dev/null.');
    }
    exitCode = Math.max(exitCode, await runText(command, context, signal));
    if (isInterrupted()) {
      printError('interrupted, so no further commands were run');
      // The input may stay open, and would keep the process alive.
      exitAfterOutput(exitCode);
      break;
    }
    await script.waitForReader();
  }
  return exitCode;
}

/** Runs the interactive shell until Ctrl-D, `exit`, `quit` or a signal. Ctrl-C is only a key here. */
export async function runShell(context: ShellContext, terminal = promptStreams()): Promise<number> {
  await refuseCutTypeahead(terminal.input);
  const input = new TerminalInput(terminal, `${context.cluster}> `, (line) => completeLine(line, context.keys));
  terminal.output.write('Type help to list the commands. Tab completes commands and keys. Ctrl-D exits.\n');
  for await (const next of input) {
    if (next.kind === 'discarded') await context.onDiscard?.(next.commands);
    else await runText(next.command, context, next.signal, (question) => input.ask(question, next.signal));
    if (isInterrupted()) break;
  }
  input.close();
  return EXIT_OK;
}

async function runText(
  { text, error: inputError }: ScriptCommand,
  { run, onFailure }: ShellContext,
  signal: AbortSignal,
  ask?: Ask,
): Promise<number> {
  try {
    if (inputError) throw inputError;
    const request = parseRequest(text);
    if (request.words.length > 0) return await run(request, signal, ask);
    rejectFlags(flagsOf(request), 'without a command');
    return EXIT_OK;
  } catch (error) {
    printError(describeError(error));
    await onFailure?.(text, error);
    return error instanceof SkippedLine ? EXIT_FAILURE : exitCodeOf(error, true);
  }
}

/** The node:readline completer. Returns the candidates for the last word, and that word. */
export async function completeLine(line: string, keys: ShellContext['keys']): Promise<[string[], string]> {
  const word = /[^ \t]*$/.exec(line)?.[0] ?? '';
  const isCommand = line.trimStart() === word || /^\s*help\s/.test(line);
  const candidates = isCommand ? COMMAND_NAMES : await knownKeys(word, keys);
  const matches = candidates.filter((candidate) => candidate.startsWith(word)).slice(0, COMPLETIONS_MAX);
  return [matches.map((candidate) => `${candidate} `), word];
}

/** Returns the keys that match `word`, or none if the lookup fails or times out. */
async function knownKeys(word: string, keys: ShellContext['keys']): Promise<readonly string[]> {
  const timeout = new Promise<string[]>((resolve) => void setTimeout(resolve, COMPLETION_TIMEOUT_MS, []).unref());
  return Promise.race([keys(readWords(word)?.[0] ?? '', COMPLETIONS_MAX).catch(() => []), timeout]);
}
