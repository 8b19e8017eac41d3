import { TemporaryFile } from '../../base/temporary-files.ts';

/** The size of each read. */
const BLOCK_BYTES = 64 * 1024;
const LINE_BREAK = '\n';

/** Keeps more lines than fit in memory in a temporary file. Add all lines first, then read them. */
export class LineFile {
  readonly #file = new TemporaryFile();
  /** The number of lines. Read-only for callers. */
  lineCount = 0;

  /** @param line a latin1 string (one character per byte) without line breaks */
  add(line: string): void {
    this.lineCount++;
    this.#file.add(line + LINE_BREAK);
  }

  clear(): void {
    this.#file.clear();
    this.lineCount = 0;
  }

  *read(): Generator<string, void> {
    const { byteLength } = this.#file;
    let partialLine = '';
    for (let offset = 0; offset < byteLength; offset += BLOCK_BYTES) {
      // Split only the new block, so that a line of many blocks is not searched again for each of them.
      const lines = this.#file.read(offset, Math.min(BLOCK_BYTES, byteLength - offset)).split(LINE_BREAK);
      lines[0] = partialLine + lines[0];
      partialLine = lines.pop() ?? '';
      yield* lines;
    }
  }

  close(): void {
    this.#file.close();
  }
}
