import { createInterface } from 'node:readline/promises';
import { describeError, EXIT_FAILURE, EXIT_OK, print, printError } from '../terminal/output.ts';
import { historyFile, openHistory } from './history.ts';
import { COMMAND_NAMES } from './store-commands.ts';
import { parseRequest, readWords, type StoreRequest } from './words.ts';

/** What the shell needs of the program around it. */
export interface ShellContext {
  readonly cluster: string;
  /** Returns the exit code. */
  run(request: StoreRequest, signal: AbortSignal): Promise<number>;
  /** Called after the error of a line has been printed. */
  onFailure?(line: string): Promise<void>;
  /** The keys that begin with this, as they can be typed: all, or some more than `countMax`. */
  keys(prefix: string, countMax?: number): Promise<string[]>;
}

/** Tab offers no more than that. */
const COMPLETIONS_MAX = 100;
/** A person waits for Tab. */
const COMPLETION_MS_MAX = 1_000;

/** Runs the requests in `input`, one after the other. A mistake does not end it. Returns the worst exit code. */
export async function runLines(input: AsyncIterable<Buffer>, context: ShellContext): Promise<number> {
  let exitCode = EXIT_OK;
  const signal = new AbortController().signal;
  for await (const text of readRequests(readLines(input)))
    exitCode = Math.max(exitCode, await runText(text, context, signal));
  return exitCode;
}

/** A shell for a person. It ends with Ctrl-D, `exit` or `quit`. */
export async function runShell(
  context: ShellContext,
  terminal: { readonly input: NodeJS.ReadableStream; readonly output: NodeJS.WritableStream } = {
    input: process.stdin,
    output: process.stdout,
  },
): Promise<number> {
  const history = openHistory(historyFile(process.env));
  /** Lines of a request whose quote is not closed. */
  let pendingInput = '';
  const shell = createInterface({
    ...terminal,
    terminal: true,
    history: history.lines,
    completer: (line: string) => complete(line, context.keys),
  });
  const prompt = () => {
    shell.setPrompt(pendingInput === '' ? `${context.cluster}> ` : '… ');
    shell.prompt();
  };
  /** Ctrl-C stops a command that goes on. Otherwise it throws away what was typed. */
  let running: AbortController | null = null;
  shell.on('SIGINT', () => {
    if (running !== null) {
      running.abort();
      return;
    }
    print(pendingInput === '' && shell.line === '' ? '^C\nCtrl-D ends this shell.\n' : '^C\n');
    pendingInput = '';
    // To the end of the line, and remove all before it.
    for (const name of ['e', 'u']) shell.write(null, { ctrl: true, name });
    prompt();
  });
  let isClosed = false;
  shell.once('close', () => {
    isClosed = true;
  });
  print('help lists the commands, Tab completes commands and keys, Ctrl-D ends.\n');
  prompt();
  for await (const line of shell) {
    history.add(line);
    const text = pendingInput === '' ? line : `${pendingInput}\n${line}`;
    if (/^\s*(exit|quit)\s*$/.test(text)) {
      shell.close();
      return EXIT_OK;
    }
    pendingInput = readWords(text) === null ? text : '';
    if (pendingInput === '') {
      running = new AbortController();
      await runText(text, context, running.signal);
      running = null;
    }
    if (!isClosed) prompt();
  }
  // Ctrl-D leaves the cursor behind the prompt.
  print('\n');
  return EXIT_OK;
}

async function runText(text: string, { run, onFailure }: ShellContext, signal: AbortSignal): Promise<number> {
  try {
    const request = parseRequest(text);
    return request.words.length === 0 ? EXIT_OK : await run(request, signal);
  } catch (error) {
    printError(describeError(error));
    await onFailure?.(text);
    return EXIT_FAILURE;
  }
}

/** Only a line feed ends a line: node:readline would also split at characters that a value may contain. */
async function* readLines(input: AsyncIterable<Buffer>): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let partialLine = '';
  for await (const chunk of input) {
    const lines = (partialLine + decoder.decode(chunk, { stream: true })).split('\n');
    partialLine = lines.pop() ?? '';
    yield* lines;
  }
  partialLine += decoder.decode();
  if (partialLine !== '') yield partialLine;
}

/** A line is a request. One whose quote is not closed goes on in the next line. */
async function* readRequests(lines: AsyncIterable<string>): AsyncGenerator<string> {
  let pendingInput = '';
  for await (const line of lines) {
    const text = pendingInput + line.replace(/\r$/, '');
    pendingInput = readWords(text) === null ? `${text}\n` : '';
    if (pendingInput === '') yield text;
  }
  if (pendingInput !== '') yield pendingInput;
}

/** Returns what may take the place of the last word, and that word, as node:readline wants it. */
export async function complete(line: string, keys: ShellContext['keys']): Promise<[string[], string]> {
  const word = /[^ \t]*$/.exec(line)?.[0] ?? '';
  const isCommand = line.trimStart() === word || /^\s*help\s/.test(line);
  const candidates = isCommand ? COMMAND_NAMES : await knownKeys(word, keys);
  const matches = candidates.filter((candidate) => candidate.startsWith(word)).slice(0, COMPLETIONS_MAX);
  return [matches.map((candidate) => `${candidate} `), word];
}

/** None if the nodes don't say in time: then there is nothing to offer. */
async function knownKeys(word: string, keys: ShellContext['keys']): Promise<readonly string[]> {
  const timeout = new Promise<string[]>((resolve) => void setTimeout(resolve, COMPLETION_MS_MAX, []).unref());
  return Promise.race([keys(readWords(word)?.[0] ?? '', COMPLETIONS_MAX).catch(() => []), timeout]);
}
