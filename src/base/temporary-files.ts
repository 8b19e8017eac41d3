import { randomBytes } from 'node:crypto';
import { closeSync, ftruncateSync, mkdtempSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type ErrorCode, RaftkvError } from './errors.ts';
import { explainFileError, systemErrorCode } from './file-errors.ts';
import { thisPlatform } from './platform.ts';

/** Files and directories in TMPDIR. The user never chose their paths, so errors name that variable. */

/** Text is buffered up to this size, so that small pieces share a system call. */
const WRITE_BYTES = 64 * 1024;
/** Owner-only, because the files contain the cluster's data. */
const FILE_MODE = 0o600;
const NAME_BYTES = 8;
/** Limits of the process or the system, which another directory would not lift. */
const LIMIT_ERRORS = ['EMFILE', 'ENFILE', 'EFBIG'];
const TMPDIR = thisPlatform.temporaryDirectoryVariable;
const TMPDIR_REMEDY = `Set ${TMPDIR} to a writable directory with enough free space.`;

/** Returns the error to throw for a failure in TMPDIR. Anything but a file system error is returned unchanged. */
export function explainTemporaryError(cause: unknown): unknown {
  const error = explainFileError(cause, tmpdir());
  if (error === null) return cause;
  const isLimit = LIMIT_ERRORS.includes(systemErrorCode(cause));
  return temporaryError(error.code, error.message, isLimit ? error.remedy : TMPDIR_REMEDY, cause);
}

function temporaryError(code: ErrorCode, problem: string, remedy: string, cause?: unknown): RaftkvError {
  return new RaftkvError(code, `cannot use the temporary directory ${tmpdir()} (${TMPDIR}): ${problem}`, remedy, cause);
}

function withExplainedErrors<Result>(work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw explainTemporaryError(error);
  }
}

/** Creates a private directory, which the caller must remove. @throws RaftkvError a file error */
export function makeTemporaryDirectory(namePrefix: string): string {
  return withExplainedErrors(() => mkdtempSync(join(tmpdir(), namePrefix)));
}

/**
 * Holds latin1 strings (one character per byte) that may not fit in memory. The file is unlinked right after it is
 * opened, so it disappears no matter how the process exits. Methods throw DISK_FULL and other file errors.
 */
export class TemporaryFile {
  readonly #fd: number;
  #writtenBytes = 0;
  #buffered = '';

  constructor() {
    const path = join(tmpdir(), `raftkv-${randomBytes(NAME_BYTES).toString('hex')}`);
    // Not in append mode, in which Windows refuses to truncate a file.
    this.#fd = withExplainedErrors(() => openSync(path, 'wx+', FILE_MODE));
    withExplainedErrors(() => unlinkSync(path));
  }

  get byteLength(): number {
    return this.#writtenBytes + this.#buffered.length;
  }

  /** Appends `text` and returns its offset. */
  add(text: string): number {
    const offset = this.byteLength;
    this.#buffered += text;
    if (this.#buffered.length >= WRITE_BYTES) this.flush();
    return offset;
  }

  /** Writes the buffered text, so that later reads cannot fail for lack of space. */
  flush(): void {
    while (this.#buffered !== '') {
      const bytes = withExplainedErrors(() => writeSync(this.#fd, this.#buffered, this.#writtenBytes, 'latin1'));
      this.#writtenBytes += bytes;
      this.#buffered = this.#buffered.slice(bytes);
    }
  }

  read(offset: number, length: number): string {
    this.flush();
    const bytes = Buffer.allocUnsafe(length);
    if (withExplainedErrors(() => readSync(this.#fd, bytes, 0, length, offset)) !== length)
      throw temporaryError('FILE_SYSTEM_FAILED', 'a file in it is truncated', 'Check the disk.');
    return bytes.toString('latin1');
  }

  /** Returns a descriptor from which a child process can read the text, once. */
  descriptor(): number {
    this.flush();
    return this.#fd;
  }

  clear(): void {
    withExplainedErrors(() => ftruncateSync(this.#fd));
    this.#writtenBytes = 0;
    this.#buffered = '';
  }

  close(): void {
    closeSync(this.#fd);
  }
}
