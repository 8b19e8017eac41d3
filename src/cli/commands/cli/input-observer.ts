import { setTimeout as sleep } from 'node:timers/promises';
import { PASTE_PAUSE_MS } from '../../terminal/line-editor.ts';
import { UsageError } from '../../terminal/output.ts';

/** Notes what the line editor does not report about a terminal's input: pastes, CRLF and the encoding. */

/** A person waits for the effect of Tab or Enter, so only a paste continues in the same piece of input. */
const PASTED_PIECE = /[\t\r\n][^\t\r\n]|[\r\n]\t/;

export class InputObserver {
  #lastKeys = '';
  #lastPieceAtMs = 0;
  #isPasted = false;
  #hasSentOtherEncoding = false;

  /** Create this after the editor, so that it sees each key first. */
  constructor(input: NodeJS.ReadableStream) {
    input.prependListener('keypress', (text = '') => {
      this.#lastKeys = this.#lastKeys.slice(-1) + text;
    });
    const decoder = new TextDecoder('utf8', { fatal: true });
    input.prependListener('data', (bytes: Buffer) => {
      this.#isPasted = (this.#isPasted && !this.#hasPaused()) || PASTED_PIECE.test(bytes.toString('latin1'));
      this.#lastPieceAtMs = performance.now();
      try {
        decoder.decode(bytes, { stream: true });
      } catch {
        this.#hasSentOtherEncoding = true;
      }
    });
  }

  /** Whether the latest piece of input is part of a paste. */
  get isPasted(): boolean {
    return this.#isPasted;
  }

  get isAfterCrlf(): boolean {
    return this.#lastKeys === '\r\n';
  }

  async waitForEndOfPaste(): Promise<void> {
    while (this.#isPasted && !this.#hasPaused()) await sleep(PASTE_PAUSE_MS);
  }

  #hasPaused(): boolean {
    return performance.now() - this.#lastPieceAtMs >= PASTE_PAUSE_MS;
  }

  /** The editor replaces bytes that are not UTF-8 with U+FFFD. */
  encodingErrorOf(command: string): UsageError | undefined {
    if (!this.#hasSentOtherEncoding || !command.includes('\ufffd')) return undefined;
    return new UsageError(
      'the command is not valid UTF-8, and was not run; set the terminal to UTF-8, or pass a binary value with --file',
    );
  }
}
