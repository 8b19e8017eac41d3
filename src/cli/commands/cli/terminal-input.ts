import type { Interface } from 'node:readline/promises';
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { openLineEditor, setLine } from '../../terminal/line-editor.ts';
import { pluralize, printError, UsageError } from '../../terminal/output.ts';
import type { PromptStreams } from '../../terminal/prompt.ts';
import { historyFile, openHistory } from './history.ts';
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
  readonly command: string | null;
}

type Completions = [candidates: string[], word: string];

/** Reading pauses here, so that an endless input cannot exhaust the memory. Fits about 100,000 short commands. */
const WAITING_BYTES_MAX = 16 * 1024 * 1024;
/** Roughly the memory that a waiting line takes besides its text. */
const LINE_OVERHEAD_BYTES = 128;
/** A paste is taken to have ended after this long without a key. */
const PASTE_PAUSE_MS = 300;

export class TerminalInput implements AsyncIterable<ShellInput> {
  readonly #terminal: PromptStreams;
  readonly #commandPrompt: string;
  readonly #editor: Interface;
  readonly #history = openHistory(historyFile(process.env));
  #waiting: WaitingLine[] = [];
  #waitingBytes = 0;
  /** The lines so far of the latest command, while it has an open quote. */
  #unfinished: { readonly text: string; readonly quoteState: QuoteState } | null = null;
  /** The commands that were discarded since the last one started. */
  #discarded: string[] = [];
  #running: AbortController | null = null;
  /** Set while a question waits for its answer. */
  #answer: ((line: string | null) => void) | null = null;
  #lastKeys = '';
  #lastKeyAtMs = 0;
  #hasSentOtherEncoding = false;
  #isClosed = false;
  #wake = (): void => {};

  constructor(terminal: PromptStreams, commandPrompt: string, complete: (line: string) => Promise<Completions>) {
    this.#terminal = terminal;
    this.#commandPrompt = commandPrompt;
    const completer = async (line: string): Promise<Completions> => {
      const completions: Completions = this.#isInQuotedValue(line) ? [['\t'], ''] : await complete(line);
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
    this.#observe(terminal.input);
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
      const { line, command: text } = next;
      this.#history.add(line);
      prompt = text === null ? '… ' : this.#commandPrompt;
      if (text === null) continue;
      if (/^\s*(exit|quit)\s*$/.test(text)) return this.#editor.close();
      this.#running = new AbortController();
      yield { kind: 'command', command: { text, error: this.#encodingError(text) }, signal: this.#running.signal };
      this.#running = null;
    }
    // Ctrl-D leaves the cursor on the prompt line.
    this.#terminal.output.write('\n');
  }

  /** Returns the next line that the user types from its start, or null after Ctrl-C or Ctrl-D. */
  async ask(question: string, signal: AbortSignal): Promise<string | null> {
    // The rest of a paste would be taken for the answer.
    if (this.#waiting.length > 0 || this.#editor.line !== '')
      while (performance.now() - this.#lastKeyAtMs < PASTE_PAUSE_MS) await sleep(PASTE_PAUSE_MS);
    if (signal.aborted || this.#isClosed) return null;
    const { line, cursor } = this.#editor;
    setLine(this.#editor, '');
    this.#editor.setPrompt(question);
    this.#editor.prompt();
    return new Promise((resolve) => {
      this.#answer = (answer) => {
        this.#answer = null;
        if (answer === null) this.#terminal.output.write('\n');
        // Any other answer may be a late part of the unfinished command, which must not run without it.
        else if (/^\s*(y|yes|n|no)\s*$/i.test(answer)) setLine(this.#editor, line, cursor);
        else this.#discardUnfinished();
        resolve(answer);
      };
    });
  }

  #add(line: string): void {
    if (this.#answer !== null) {
      this.#answer(line);
      return;
    }
    const start = this.#unfinished;
    // The editor takes CRLF for two line breaks if the line feed comes late.
    if (start !== null && this.#lastKeys === '\r\n') return;
    const text = start === null ? line : `${start.text}\n${line}`;
    const quoteState = quoteStateAfterLine(start?.quoteState ?? 'space', line);
    this.#unfinished = quoteState === 'space' ? null : { text, quoteState };
    this.#waiting.push({ line, command: quoteState === 'space' ? text : null });
    this.#waitingBytes += line.length + LINE_OVERHEAD_BYTES;
    if (this.#waitingBytes > WAITING_BYTES_MAX) this.#editor.pause();
    this.#wake();
  }

  /** Returns undefined after Ctrl-C, and at the end of the input. */
  async #takeLine(): Promise<WaitingLine | undefined> {
    // Commands that need no I/O would otherwise keep Ctrl-C from being read.
    if (this.#waiting.length > 0) await nextIteration();
    else
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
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
    const commands = this.#waiting.flatMap(({ command }) => (command?.trim() ? [command] : []));
    const hasText = commands.length > 0 || this.#unfinished !== null || this.#editor.line !== '';
    if (this.#answer !== null) this.#answer(null);
    else if (hasText) this.#terminal.output.write('^C\n');
    else if (this.#running === null) this.#terminal.output.write('^C\nPress Ctrl-D to exit.\n');
    if (commands.length > 0) printError(`discarded ${pluralize(commands.length, 'command')} that had not started`);
    this.#discarded = this.#discarded.concat(commands);
    this.#discardUnfinished();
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

  #discardUnfinished(): void {
    if (this.#unfinished !== null) this.#discarded.push(this.#unfinished.text);
    this.#unfinished = null;
  }

  /** A tab is text there. The editor asks for a completion whenever a tab happens to end a piece of a paste. */
  #isInQuotedValue(lineStart: string): boolean {
    if (this.#unfinished !== null) return true;
    if (quoteStateAfterLine('space', lineStart) === 'space') return false;
    const words = positionalsSoFar(lineStart);
    return COMMAND_NAMES.some((name) => name === words[0] && name !== 'help') && takesValue(words);
  }

  /** Notes what the editor does not report. */
  #observe(input: PromptStreams['input']): void {
    input.prependListener('keypress', (text = '') => {
      this.#lastKeys = this.#lastKeys.slice(-1) + text;
    });
    const decoder = new TextDecoder('utf8', { fatal: true });
    input.prependListener('data', (bytes: Buffer) => {
      this.#lastKeyAtMs = performance.now();
      try {
        decoder.decode(bytes, { stream: true });
      } catch {
        this.#hasSentOtherEncoding = true;
      }
    });
  }

  /** The editor replaces bytes that are not UTF-8 with U+FFFD. */
  #encodingError(text: string): UsageError | undefined {
    if (!this.#hasSentOtherEncoding || !text.includes('\ufffd')) return undefined;
    return new UsageError(
      'the command is not valid UTF-8, and was not run; set the terminal to UTF-8, or pass a binary value with --file',
    );
  }
}
