import { randomBytes } from 'node:crypto';
import { appendFileSync, closeSync, ftruncateSync, openSync, readSync, unlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { explainFileError } from '../../base/file-errors.ts';

/** The size of each read and write. */
const BLOCK_BYTES = 64 * 1024;
/** Accessible only to the owner. */
const FILE_MODE = 0o600;
const TEMP_NAME_BYTES = 8;
const LINE_BREAK = '\n';

/**
 * A temporary file for more lines than fit in memory. Add all lines first, then read them. The file is unlinked right
 * after it is opened, so it disappears no matter how the process exits.
 */
export class LineFile {
  readonly #fd: number;
  #bufferedText = '';
  /** The number of lines. Read-only for callers. */
  lineCount = 0;

  constructor() {
    const path = join(tmpdir(), `raftkv-${randomBytes(TEMP_NAME_BYTES).toString('hex')}`);
    this.#fd = openSync(path, 'ax+', FILE_MODE);
    unlinkSync(path);
  }

  /** @param line a latin1 string (one character per byte) without line breaks */
  add(line: string): void {
    this.lineCount++;
    this.#bufferedText += line + LINE_BREAK;
    if (this.#bufferedText.length >= BLOCK_BYTES) this.#flush();
  }

  clear(): void {
    ftruncateSync(this.#fd);
    this.#bufferedText = '';
    this.lineCount = 0;
  }

  *read(): Generator<string, void> {
    this.#flush();
    const block = Buffer.alloc(BLOCK_BYTES);
    let partialLine = '';
    for (let position = 0, length = -1; length !== 0; position += length) {
      length = readSync(this.#fd, block, 0, BLOCK_BYTES, position);
      // Split only the new block, so that a line of many blocks is not searched again for each of them.
      const lines = block.toString('latin1', 0, length).split(LINE_BREAK);
      lines[0] = partialLine + lines[0];
      partialLine = lines.pop() ?? '';
      yield* lines;
    }
  }

  close(): void {
    closeSync(this.#fd);
  }

  #flush(): void {
    try {
      appendFileSync(this.#fd, this.#bufferedText, 'latin1');
    } catch (error) {
      throw explainFileError(error, `the temporary directory ${tmpdir()} (TMPDIR)`) ?? error;
    }
    this.#bufferedText = '';
  }
}
