import { constants, fstatSync } from 'node:fs';

/** What the terminal behind an output stream can display. */

export type OutputStream = Partial<Pick<NodeJS.WriteStream, 'isTTY' | 'columns'>>;

/** Whether output can be redrawn in place. A dumb terminal, such as an editor's, prints control sequences as text. */
export function canRedraw(stream: OutputStream): boolean {
  return stream.isTTY === true && process.env['TERM'] !== 'dumb';
}

/** The width in columns, or Infinity if there is none. A serial console or a container's terminal may report 0. */
export function widthOf(stream: OutputStream): number {
  return stream.columns || Number.POSITIVE_INFINITY;
}

/** S_IFIFO, which has this value on every platform. */
const PIPE_FILE_TYPE = 0o010000;

/** Reads the mode, because `Stats.isFIFO` is always false on Windows. */
export function isPipe(descriptor: number): boolean {
  return (fstatSync(descriptor).mode & constants.S_IFMT) === PIPE_FILE_TYPE;
}
