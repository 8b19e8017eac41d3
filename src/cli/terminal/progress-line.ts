import { printable } from '../../base/logger.ts';

/**
 * Shows progress: a terminal gets one line that is rewritten. A file gets a line for each new phase, and repeats the
 * line of a long phase, so that its reader sees that the command still works.
 */
const REPEAT_MS = { terminal: 50, file: 5_000 };
/** Back to the first column, and nothing to the right of it. */
const CLEAR_LINE = '\r\u001b[K';

export interface ProgressLine {
  /** `name` identifies the step; `text` also tells its progress. */
  show(name: string, text: string): void;
  /** To be called before anything else is written, so that it begins on a new line. */
  end(): void;
}

export const SILENT: ProgressLine = { show() {}, end() {} };

/** For somebody who waits at a terminal, and nobody else. */
export const terminalProgressLine = () => (process.stderr.isTTY ? createProgressLine(process.stderr) : SILENT);

export function createProgressLine(
  stream: Pick<NodeJS.WriteStream, 'write'> & { readonly isTTY?: boolean },
): ProgressLine {
  let shownName = '';
  let shownAtMs = 0;
  return {
    show(name, text) {
      const nowMs = performance.now();
      const repeatMs = stream.isTTY === true ? REPEAT_MS.terminal : REPEAT_MS.file;
      if (name === shownName && nowMs - shownAtMs < repeatMs) return;
      stream.write(stream.isTTY === true ? `${CLEAR_LINE}${printable(text)}` : `${printable(text)}\n`);
      shownName = name;
      shownAtMs = nowMs;
    },
    end() {
      if (stream.isTTY === true && shownName !== '') stream.write(CLEAR_LINE);
      shownName = '';
    },
  };
}
