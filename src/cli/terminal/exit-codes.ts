import { RaftkvError } from '../../base/errors.ts';
import { explainFileError } from '../../base/file-errors.ts';
import type { Invocation } from './invocation.ts';

/** The exit codes with which `raftkv cli` and `raftkv lock` tell failures apart. Scripts depend on them. */

/** These three increase with severity, because a script of several lines exits with the highest. */
const EXIT_REJECTED = 65;
const EXIT_UNAVAILABLE = 69;
export const EXIT_OUTCOME_UNKNOWN = 76;

const EXIT_LOCK_LOST = 74;
/** EX_TEMPFAIL of sysexits.h. */
export const EXIT_LOCK_HELD = 75;
/** As in shells. */
export const EXIT_NOT_EXECUTABLE = 126;
export const EXIT_NOT_FOUND = 127;
/** Shells report death by a signal as this exit code plus the signal's number. */
export const SIGNAL_EXIT_CODE_BASE = 128;

/** Not part of the library's `ErrorCode`, because applications never see them. */
type CommandErrorCode = 'LOCK_HELD' | 'COMMAND_NOT_STARTED';

/** An error with an exit code of its own. */
export class CommandError extends Error {
  readonly code: CommandErrorCode;
  readonly remedy: string;
  readonly exitCode: number;

  constructor(code: CommandErrorCode, message: string, remedy: string, exitCode: number) {
    super(message);
    this.code = code;
    this.remedy = remedy;
    this.exitCode = exitCode;
  }
}

const EXIT_CODES: Partial<Record<RaftkvError['code'], number>> = {
  NOT_DONE: EXIT_UNAVAILABLE,
  PEER_UNREACHABLE: EXIT_UNAVAILABLE,
  WATCH_ENDED: EXIT_UNAVAILABLE,
  LOCK_LOST: EXIT_LOCK_LOST,
  OUTCOME_UNKNOWN: EXIT_OUTCOME_UNKNOWN,
  OUTPUT_CLOSED: EXIT_OUTCOME_UNKNOWN,
  MESSAGE_INVALID: EXIT_OUTCOME_UNKNOWN,
  INVARIANT_BROKEN: EXIT_OUTCOME_UNKNOWN,
};

export function detailedExitCodeOf(thrown: unknown): number {
  const error = explainFileError(thrown) ?? thrown;
  return error instanceof RaftkvError ? (EXIT_CODES[error.code] ?? EXIT_REJECTED) : EXIT_OUTCOME_UNKNOWN;
}

/**
 * `lock` passes its command's exit code on, and its own 65 and 69 mean that the command has not run. If `set -e` ended
 * a half-finished script with one of them, its caller would take a retry for safe.
 */
export function exitCodeUnderLock(exitCode: number, { isUnderLock }: Invocation): number {
  return isUnderLock && [EXIT_REJECTED, EXIT_UNAVAILABLE].includes(exitCode) ? EXIT_OUTCOME_UNKNOWN : exitCode;
}
