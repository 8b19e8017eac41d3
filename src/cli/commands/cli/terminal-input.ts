import type { Interface } from 'node:readline/promises';
import { setImmediate as nextIteration } from 'node:timers/promises';
import { formatCountWithNoun } from '../../../base/format.ts';
import { openLineEditor, setLine } from '../../terminal/line-editor.ts';
import { printError, UsageError } from '../../terminal/output.ts';
import type { PromptStreams } from '../../terminal/prompt.ts';
import { historyFile, openHistory } from './history.ts';
import { InputObserver } from './input-observer.ts';
import { type QuoteState, quoteStateAfterLine } from './quoting.ts';
import type { ScriptCommand } from './script.ts';
import { COMMAND_NAMES, takesValue } from './store-commands.ts';
import { positionalsSoFar } from './words.ts';

/**
 * Owns what the user has typed into the shell of `raftkv cli` until it runs. The terminal is read while commands run,
 * so that Ctrl-C is seen behind a long paste. Lines therefore arrive long before they run, and whatever decides the
 * meaning of a key, such as an open quote, follows their arrival.
 */

/** `signal` is aborted by Ctrl-C. */
export type ShellInput =
  | { readonly kind: 'command'; readonly command: ScriptCommand; readonly signal: AbortSignal }
  | { readonly kind: 'discarded'; readonly commands: readonly string[] };

interface WaitingLine {
  readonly line: string;
  /** The command that this line ends, or null if a quote is still open. */
  readonly command: ScriptCommand | null;
}

type Completions = [candidates: string[], word: string];

/** Reading pauses here, so that an endless input cannot exhaust the memory. Fits about 100,000 short commands. */
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
/** Roughly the memory that a waiting line takes besides its text. */
const LINE_OVERHEAD_BYTES = 128;
const CONTINUATION_PROMPT = '… ';

export class TerminalInput implements AsyncIterable<ShellInput> {
  readonly #terminal: PromptStreams;
  readonly #commandPrompt: string;
  readonly #editor: Interface;
  readonly #observer: InputObserver;
  readonly #history = openHistory(historyFile(process.env));
  #waiting: WaitingLine[] = [];
  #waitingBytes = 0;
  /** The lines so far of the latest command, while it has an open quote. */
  #unfinished: { readonly text: string; readonly quoteState: QuoteState } | null = null;
  /** The commands that Ctrl-C has discarded since the last one started. */
  #discarded: string[] = [];
  #running: AbortController | null = null;
  /** Set while a question waits for its answer. */
  #answer: ((line: string | null) => void) | null = null;
  /** Set while a question waits for the end of a command that had already begun. */
  #isDiscarding = false;
  #isClosed = false;
  #wake = (): void => {};

  constructor(terminal: PromptStreams, commandPrompt: string, complete: (line: string) => Promise<Completions>) {
    this.#terminal = terminal;
    this.#commandPrompt = commandPrompt;
    const completer = async (line: string): Promise<Completions> => {
      // The editor asks for a completion whenever a tab happens to end a piece of input.
      const isText = this.#observer.isPasted || this.#isInQuotedValue(line);
      const completions: Completions = isText ? [['\t'], ''] : await complete(line);
      // Node.js 24 crashes if a completion ends after the editor has closed.
      return this.#isClosed ? new Promise(() => {}) : completions;
    };
    this.#editor = openLineEditor({ ...terminal, history: this.#history.lines, completer }, (line) => this.#add(line));
    this.#editor.on('SIGINT', () => this.#interrupt());
    this.#editor.once('close', () => {
      this.#isClosed = true;
      this.#answer?.(null);
      this.#wake();
    });
    this.#observer = new InputObserver(terminal.input);
  }

  /** Prompts for each command once the previous one has run. Ends at `exit` or `quit`, or with the input. */
  async *[Symbol.asyncIterator](): AsyncGenerator<ShellInput> {
    for (let prompt = this.#commandPrompt; ; ) {
      if (this.#discarded.length > 0) {
        prompt = this.#commandPrompt;
        yield { kind: 'discarded', commands: this.#discarded.splice(0) };
        continue;
      }
      if (this.#isClosed && this.#waiting.length === 0) break;
      this.#showPrompt(prompt);
      const next = await this.#takeLine();
      if (next === undefined) continue;
      const { line, command } = next;
      this.#history.add(line);
      prompt = command === null ? CONTINUATION_PROMPT : this.#commandPrompt;
      if (command === null) continue;
      if (command.error === undefined && /^\s*(exit|quit)\s*$/.test(command.text)) return;
      this.#running = new AbortController();
      yield { kind: 'command', command, signal: this.#running.signal };
      this.#running = null;
    }
    // Ctrl-D leaves the cursor on the prompt line.
    this.#terminal.output.write('\n');
  }

  /**
   * Returns the answer, or null after Ctrl-C or Ctrl-D. No line that had already begun is an answer: an unfinished
   * command is discarded up to its end, and only then does the question appear.
   */
  async ask(question: string, signal: AbortSignal): Promise<string | null> {
    for (;;) {
      await this.#observer.waitForEndOfPaste();
      if (signal.aborted || this.#isClosed) return null;
      if (!this.#hasUnfinishedCommand()) break;
      if (!this.#isDiscarding)
        printError('discarding the unfinished command; close any quote and press Enter to see the question');
      this.#isDiscarding = true;
      this.#showPrompt(this.#unfinished === null ? this.#commandPrompt : CONTINUATION_PROMPT);
      await this.#waitForInput();
    }
    this.#editor.setPrompt(question);
    this.#editor.prompt();
    return new Promise((resolve) => {
      this.#answer = (answer) => {
        this.#answer = null;
        if (answer === null) this.#terminal.output.write('\n');
        resolve(answer);
      };
    });
  }

  close(): void {
    this.#editor.close();
  }

  #add(line: string): void {
    if (this.#answer !== null) {
      this.#answer(line);
      return;
    }
    const start = this.#unfinished;
    // The editor takes CRLF for two line breaks if the line feed comes late.
    if (start !== null && this.#observer.isAfterCrlf) return;
    const text = start === null ? line : `${start.text}\n${line}`;
    const quoteState = quoteStateAfterLine(start?.quoteState ?? 'space', line);
    this.#unfinished = quoteState === 'space' ? null : { text, quoteState };
    this.#waiting.push({ line, command: quoteState === 'space' ? this.#endCommand(text) : null });
    this.#waitingBytes += line.length + LINE_OVERHEAD_BYTES;
    if (this.#waitingBytes > WAITING_BYTES_MAX) this.#editor.pause();
    this.#wake();
  }

  /** A discarded command fails in its turn, so that the transaction it belongs to cannot commit without it. */
  #endCommand(text: string): ScriptCommand {
    if (!this.#isDiscarding) return { text, error: this.#observer.encodingErrorOf(text) };
    this.#isDiscarding = false;
    return { text, error: new UsageError('the command that the question interrupted was not run; enter it again') };
  }

  #hasUnfinishedCommand(): boolean {
    return this.#unfinished !== null || this.#editor.line !== '';
  }

  /** Resolves at the next line, at Ctrl-C, or at the end of the input. */
  #waitForInput(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  /** Returns undefined after Ctrl-C, and at the end of the input. */
  async #takeLine(): Promise<WaitingLine | undefined> {
    // Commands that need no I/O would otherwise keep Ctrl-C from being read.
    if (this.#waiting.length > 0) await nextIteration();
    else await this.#waitForInput();
    const next = this.#discarded.length === 0 ? this.#waiting.shift() : undefined;
    if (next === undefined) return undefined;
    const wasFull = this.#waitingBytes > WAITING_BYTES_MAX;
    this.#waitingBytes -= next.line.length + LINE_OVERHEAD_BYTES;
    if (wasFull && this.#waitingBytes <= WAITING_BYTES_MAX && !this.#isClosed) this.#editor.resume();
    return next;
  }

  #showPrompt(prompt: string): void {
    if (this.#isClosed) return;
    const wasPaused = this.#terminal.input.isPaused();
    // A command may have printed below the unfinished line.
    setLine(this.#editor, this.#editor.line, this.#editor.cursor);
    this.#editor.setPrompt(prompt);
    this.#editor.prompt(true);
    // Prompting resumes the input, whose text would then get ahead of a completion.
    if (wasPaused) this.#editor.pause();
  }

  #interrupt(): void {
    const commands = this.#waiting.flatMap(({ command }) => (command?.text.trim() ? [command.text] : []));
    const hasText = commands.length > 0 || this.#hasUnfinishedCommand();
    if (this.#answer !== null) this.#answer(null);
    else if (hasText) this.#terminal.output.write('^C\n');
    else if (this.#running === null) this.#terminal.output.write('^C\nPress Ctrl-D to exit.\n');
    if (commands.length > 0)
      printError(`discarded ${formatCountWithNoun(commands.length, 'command')} that had not started`);
    this.#discarded = this.#discarded.concat(commands);
    if (this.#unfinished !== null) this.#discarded.push(this.#unfinished.text);
    this.#unfinished = null;
    this.#isDiscarding = false;
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#editor.resume();
    if (this.#running === null && this.#discarded.length === 0) {
      // Ctrl-E and Ctrl-U clear the line so that Ctrl-Y brings it back.
      for (const name of ['e', 'u']) this.#editor.write(null, { ctrl: true, name });
      this.#showPrompt(this.#commandPrompt);
      return;
    }
    setLine(this.#editor, '');
    this.#running?.abort();
    this.#wake();
  }

  #isInQuotedValue(lineStart: string): boolean {
    if (this.#unfinished !== null) return true;
    if (quoteStateAfterLine('space', lineStart) === 'space') return false;
    const words = positionalsSoFar(lineStart);
    return COMMAND_NAMES.some((name) => name === words[0] && name !== 'help') && takesValue(words);
  }
}
