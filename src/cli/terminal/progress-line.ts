import { printable } from '../../base/printable.ts';
import { canRedraw, type OutputStream, widthOf } from './capabilities.ts';
import { adaptMessage } from './suggested-commands.ts';

/**
 * Progress output. On a terminal, a single line is updated in place. Otherwise, each phase prints a new line, which is
 * repeated periodically to show that the command is still running.
 */
const UPDATE_INTERVAL_MS = { terminal: 50, file: 5_000 };
/** Moves the cursor to the first column and erases the line. */
const CLEAR_LINE = '\r\u001b[K';

export interface ProgressLine {
  /**
   * `name` identifies the phase, for rate limiting; `text` is the line to display.
   * @param isAdvice prints the line in full and keeps it, so that a command in it can be copied
   */
  show(name: string, text: string, isAdvice?: boolean): void;
  /** Clears the progress line. Call this before printing anything else. */
  end(): void;
}

export const SILENT_PROGRESS_LINE: ProgressLine = { show() {}, end() {} };

/** Returns a progress line on stderr if that is a terminal, and a silent one otherwise. */
export const terminalProgressLine = () =>
  process.stderr.isTTY ? createProgressLine(process.stderr) : SILENT_PROGRESS_LINE;

/** Progress is shown only after this delay, so quick commands print nothing. */
export const INITIAL_DELAY_MS = 1_000;

/** Returns a progress line on stderr that stays silent for the first `INITIAL_DELAY_MS`. */
export function createDelayedProgressLine(): ProgressLine {
  const line = createProgressLine(process.stderr);
  const startedMs = performance.now();
  return {
    show(name, text, isAdvice) {
      if (performance.now() - startedMs > INITIAL_DELAY_MS) line.show(name, text, isAdvice);
    },
    end: line.end,
  };
}

export function createProgressLine(stream: Pick<NodeJS.WriteStream, 'write'> & OutputStream): ProgressLine {
  const isInPlace = canRedraw(stream);
  let shownName = '';
  let shownAtMs = 0;
  return {
    show(name, text, isAdvice) {
      const nowMs = performance.now();
      const isTransient = isInPlace && !isAdvice;
      const repeatMs = isTransient ? UPDATE_INTERVAL_MS.terminal : UPDATE_INTERVAL_MS.file;
      if (name === shownName && nowMs - shownAtMs < repeatMs) return;
      const line = printable(adaptMessage(text));
      stream.write(`${isInPlace ? CLEAR_LINE : ''}${isTransient ? fitInRow(line, widthOf(stream)) : `${line}\n`}`);
      shownName = name;
      shownAtMs = nowMs;
    },
    end() {
      if (isInPlace && shownName !== '') stream.write(CLEAR_LINE);
      shownName = '';
    },
  };
}

/**
 * Shortens `text` so that it does not wrap, because only its last row could be erased. It keeps both ends, which hold
 * the phase and the numbers. The last column stays empty, since some terminals wrap as soon as it is written.
 */
function fitInRow(text: string, columns: number): string {
  if (text.length < columns) return text;
  const endLength = Math.max(0, Math.floor(columns / 2) - 1);
  return `${text.slice(0, endLength)}…${text.slice(text.length - endLength)}`;
}
