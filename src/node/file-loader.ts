import { stat } from 'node:fs/promises';
import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { explainFileError } from '../base/file-errors.ts';
import type { Logger } from '../base/logger.ts';
import { fileVersion } from '../config/text-files.ts';
import { fatalMessage } from './messages.ts';

/** Rereads a group of files when they change. No error of a reload escapes, so no file can stop a running node. */

export interface FileLoader<T> {
  /** What the files contained at startup. */
  readonly content: T;
  /**
   * Returns the new content if the files have changed and then stayed the same since the previous call, because a
   * certificate and its key are not written at the same moment. Returns null otherwise. If the files are invalid, returns
   * what `salvage` makes of them, or null.
   */
  refresh(isForced: boolean, salvage?: () => T | null): Promise<T | null>;
  /** Why the latest reload failed; empty if it succeeded. */
  failure(): string;
}

export interface LoaderOptions {
  readonly logger: Logger;
  readonly clock: Clock;
}

/** Longer than the polling interval, because reading the files blocks the event loop. */
const RETRY_INTERVAL_MS = 5_000;

/** @throws whatever the first call of `read` throws */
export async function loadFiles<T>(
  files: readonly string[],
  { logger, clock }: LoaderOptions,
  read: () => T,
): Promise<FileLoader<T>> {
  // Taken before the files are read, so that a change in between is noticed.
  let readVersion = (await examineFiles(files)).version;
  let previousVersion = readVersion;
  let failure = { message: '', retryAtMs: Number.POSITIVE_INFINITY };
  return {
    content: read(),
    failure: () => failure.message,
    async refresh(isForced, salvage) {
      const { version, specialFile } = await examineFiles(files);
      const isChanged = version !== readVersion;
      const isDue = version === previousVersion && (isChanged || clock.monotonicMs() >= failure.retryAtMs);
      previousVersion = version;
      // A pipe that was read at startup has nothing new.
      if (!isDue && (!isForced || (specialFile !== null && !isChanged))) return null;
      readVersion = version;
      try {
        if (specialFile !== null) throw specialFileError(specialFile);
        const content = read();
        failure = { message: '', retryAtMs: Number.POSITIVE_INFINITY };
        return content;
      } catch (error) {
        const { code, remedy, message } = fatalMessage(error);
        const salvaged = specialFile === null ? (salvage?.() ?? null) : null;
        const outcome =
          salvaged === null ? 'keeping the previously loaded files' : 'applying only the removals from the file';
        if (isForced || isChanged || message !== failure.message)
          logger.error({ code, remedy }, `${message}; ${outcome}`);
        const delayMs = mayBeTransient(error) ? RETRY_INTERVAL_MS : Number.POSITIVE_INFINITY;
        failure = { message, retryAtMs: clock.monotonicMs() + delayMs };
        return salvaged;
      }
    },
  };
}

/** Whether unchanged files may load later: a file descriptor may become free, or a certificate may become valid. */
function mayBeTransient(error: unknown): boolean {
  if (!(error instanceof RaftkvError)) return true;
  return error.code === 'TLS_INVALID' || explainFileError(error.cause) !== null;
}

/** Opening a pipe that has no writer would block the event loop forever. */
function specialFileError(file: string): RaftkvError {
  return new RaftkvError('CONFIG_INVALID', `${file} is not a regular file`, 'Replace it with a regular file.');
}

/**
 * Returns a `version` that changes whenever one of the files does. The files are examined one at a time, because each
 * call to a hung file system blocks a thread that the log needs.
 */
async function examineFiles(files: readonly string[]): Promise<{ version: string; specialFile: string | null }> {
  const versions: string[] = [];
  let specialFile: string | null = null;
  for (const file of files) {
    const stats = await stat(file).catch(() => null);
    if (stats?.isFile() === false) specialFile = file;
    versions.push(fileVersion(stats));
  }
  return { version: versions.join(), specialFile };
}
