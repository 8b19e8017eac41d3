import { RaftkvError } from '../../../base/errors.ts';
import { describeError, EXIT_FAILURE, EXIT_OK, exitCodeOf, outputClosed, printError } from '../../terminal/output.ts';
import { openLineEditor, promptStreams } from '../../terminal/prompt.ts';
import { ReadAheadInput } from '../../terminal/read-ahead.ts';
import { historyFile, openHistory } from './history.ts';
import { type QuoteState, quoteStateAfterLine, readWords } from './quoting.ts';
import { readScript, type ScriptCommand } from './script.ts';
import { COMMAND_NAMES } from './store-commands.ts';
import { SkippedLine } from './transaction.ts';
import { flagsOf, parseRequest, type StoreRequest, warnOfUnusedFlags } from './words.ts';

/** The input loop of `raftkv cli`: an interactive shell on a terminal, or one command per line of piped input. */

/** Returns the line that the user enters, or null after Ctrl-C or Ctrl-D. */
export type Ask = (prompt: string) => Promise<string | null>;

/** The callbacks and settings that the shell needs from `raftkv cli`. */
export interface ShellContext {
  readonly cluster: string;
  readonly hasDetailedExitCodes?: boolean | undefined;
  /** Runs one command and returns its exit code. `ask` is absent without a terminal. */
  run(request: StoreRequest, signal: AbortSignal, ask?: Ask): Promise<number>;
  /** Called after a line has failed and its error has been printed. */
  onFailure?(line: string, error?: unknown): Promise<void>;
  /** Lists the keys that start with `prefix`, quoted for the shell. May stop early after more than `countMax`. */
  keys(prefix: string, countMax?: number): Promise<string[]>;
}

/** The maximum number of tab completions offered. */
const COMPLETIONS_MAX = 100;
/** Timeout for fetching keys during tab completion. Kept short because the user is waiting. */
const COMPLETION_TIMEOUT_MS = 1_000;

/** Runs the commands in `input` in order, continuing after errors. Returns the highest exit code. */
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
    await script.waitForReader();
  }
  return exitCode;
}

/** Runs the interactive shell until Ctrl-D, `exit` or `quit`. */
export async function runShell(context: ShellContext, terminal = promptStreams()): Promise<number> {
  const history = openHistory(historyFile(process.env));
  /** The lines entered so far of a command with an unclosed quote. */
  let pendingInput = '';
  let quoteState: QuoteState = 'space';
  const shell = openLineEditor({
    ...terminal,
    history: history.lines,
    completer: (line: string) => completeLine(line, context.keys),
  });
  const prompt = () => {
    shell.setPrompt(pendingInput === '' ? `${context.cluster}> ` : '… ');
    shell.prompt();
  };
  /** Set while a command is running. Ctrl-C aborts that command, or otherwise discards the current input. */
  let running: AbortController | null = null;
  shell.on('SIGINT', () => {
    if (running !== null) {
      running.abort();
      return;
    }
    terminal.output.write(pendingInput === '' && shell.line === '' ? '^C\nPress Ctrl-D to exit.\n' : '^C\n');
    pendingInput = '';
    quoteState = 'space';
    // Clear the line with Ctrl-E (move to the end) and Ctrl-U (delete to the start).
    for (const name of ['e', 'u']) shell.write(null, { ctrl: true, name });
    prompt();
  });
  const closed = new AbortController();
  shell.once('close', () => closed.abort());
  terminal.output.write('Type help to list the commands. Tab completes commands and keys. Ctrl-D exits.\n');
  prompt();
  for await (const line of shell) {
    history.add(line);
    const text = pendingInput === '' ? line : `${pendingInput}\n${line}`;
    if (pendingInput === '' && /^\s*(exit|quit)\s*$/.test(line)) {
      shell.close();
      return EXIT_OK;
    }
    quoteState = quoteStateAfterLine(quoteState, line);
    pendingInput = quoteState === 'space' ? '' : text;
    if (pendingInput === '') {
      running = new AbortController();
      const signal = AbortSignal.any([running.signal, closed.signal]);
      await runText({ text }, context, running.signal, (question) =>
        shell.question(question, { signal }).catch(() => null),
      );
      running = null;
    }
    if (!closed.signal.aborted) prompt();
  }
  // Ctrl-D leaves the cursor on the prompt line.
  terminal.output.write('\n');
  return EXIT_OK;
}

async function runText(
  { text, error: encodingError }: ScriptCommand,
  { run, onFailure, hasDetailedExitCodes }: ShellContext,
  signal: AbortSignal,
  ask?: Ask,
): Promise<number> {
  try {
    if (encodingError) throw encodingError;
    const request = parseRequest(text);
    if (request.words.length > 0) return await run(request, signal, ask);
    warnOfUnusedFlags(flagsOf(request), 'without a command');
    return EXIT_OK;
  } catch (error) {
    printError(describeError(error));
    await onFailure?.(text, error);
    return hasDetailedExitCodes && !(error instanceof SkippedLine) ? exitCodeOf(error, true) : EXIT_FAILURE;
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
