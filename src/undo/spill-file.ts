import { randomBytes } from 'node:crypto';
import { appendFileSync, closeSync, openSync, readSync, unlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { explainFileError } from '../base/file-errors.ts';

/** Values are buffered up to this size, so that small ones share a system call. */
const WRITE_BYTES = 256 * 1024;
/** Owner-only, because the file contains the cluster's data. */
const MODE = 0o600;
const NAME_BYTES = 8;

/**
 * A temporary file for the old values of an undo, which may not fit in memory next to the replayed store. It is
 * unlinked right after it is opened, so it disappears no matter how the process exits.
 */
export class SpillFile {
  readonly #directory = tmpdir();
  readonly #fd: number;
  #unwritten = '';
  #length = 0;

  constructor() {
    const path = join(this.#directory, `raftkv-undo-${randomBytes(NAME_BYTES).toString('hex')}`);
    this.#fd = this.#explain(() => openSync(path, 'ax+', MODE));
    unlinkSync(path);
  }

  /** Appends a latin1 string and returns its offset. @throws RaftkvError DISK_FULL, or another file error */
  add(value: string): number {
    const offset = this.#length;
    this.#length += value.length;
    this.#unwritten += value;
    if (this.#unwritten.length >= WRITE_BYTES) this.flush();
    return offset;
  }

  /** @throws RaftkvError DISK_FULL, or another file error */
  flush(): void {
    this.#explain(() => appendFileSync(this.#fd, this.#unwritten, 'latin1'));
    this.#unwritten = '';
  }

  /** Reads a value that was added before the last `flush`. */
  read(offset: number, length: number): string {
    const bytes = Buffer.allocUnsafe(length);
    if (readSync(this.#fd, bytes, 0, length, offset) !== length)
      throw new RaftkvError(
        'FILE_SYSTEM_FAILED',
        `a temporary file in ${this.#directory} is truncated`,
        'Check the disk.',
      );
    return bytes.toString('latin1');
  }

  close(): void {
    closeSync(this.#fd);
  }

  #explain<Result>(work: () => Result): Result {
    try {
      return work();
    } catch (cause) {
      const error = explainFileError(cause, this.#directory);
      if (error === null) throw cause;
      const remedy = 'Set TMPDIR to a writable directory with enough space for the old values.';
      throw new RaftkvError(error.code, `${error.message}; nothing was changed`, remedy, cause);
    }
  }
}
