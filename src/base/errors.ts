/** raftkv's error class and error codes, and helpers for writing error messages. */
import { printable, printableLines } from './printable.ts';

/** Identifies the kind of an error. A code never changes its meaning, so scripts may depend on it. */
export type ErrorCode =
  | 'PLATFORM_UNSUPPORTED'
  | 'CONFIG_INVALID'
  | 'CONFIG_NOT_FOUND'
  | 'AUTH_FILE_INVALID'
  | 'TLS_INVALID'
  | 'TLS_REFUSED'
  | 'CERTIFICATES_EXIST'
  | 'DATA_DIR_LOCKED'
  | 'DATA_DIR_LOST'
  | 'DATA_DIR_FOREIGN'
  | 'DATA_DIR_NOT_EMPTY'
  | 'FORMAT_UNSUPPORTED'
  | 'META_DAMAGED'
  | 'WAL_DAMAGED'
  | 'SNAPSHOT_DAMAGED'
  | 'WAL_WRITE_FAILED'
  | 'WAL_CLOSED'
  | 'DISK_FULL'
  | 'DISK_SLOW'
  | 'FILE_ACCESS_DENIED'
  | 'FILE_SYSTEM_READ_ONLY'
  | 'FILE_IN_THE_WAY'
  | 'FILE_EXISTS'
  | 'FILE_MISSING'
  | 'OUTPUT_CLOSED'
  | 'FILE_SYSTEM_FAILED'
  | 'TOO_MANY_OPEN_FILES'
  | 'MEMBER_CHANGE_REFUSED'
  | 'UPGRADE_REFUSED'
  | 'NOT_LEADER'
  | 'QUORUM_LOST'
  | 'DIVERGED'
  | 'CHECK_REFUSED'
  | 'ACCESS_REFUSED'
  | 'WRONG_CLUSTER'
  | 'BACKUP_INVALID'
  | 'IMPORT_INVALID'
  | 'ARCHIVE_DAMAGED'
  | 'REPLACEMENT_UNFINISHED'
  | 'HISTORY_UNAVAILABLE'
  | 'PORT_UNAVAILABLE'
  | 'FRAME_INVALID'
  | 'PEER_REFUSED'
  | 'PEER_UNREACHABLE'
  | 'PEER_CLONED'
  | 'CLOCK_WRONG'
  | 'MESSAGE_INVALID'
  | 'NOT_DONE'
  | 'OUTCOME_UNKNOWN'
  | 'REQUEST_REFUSED'
  | 'QUOTA_EXCEEDED'
  | 'REQUEST_INVALID'
  | 'LOCK_LOST'
  | 'WATCH_ENDED'
  | 'NODE_ENDED'
  | 'INVARIANT_BROKEN';

type LimitReason = 'STORE_FULL' | 'DISK_FULL' | 'CONNECTIONS_FULL';
/** What caused an error, where its code has several causes. As stable as the codes. */
export type ErrorReason =
  | LimitReason
  | 'UNREACHABLE'
  | 'NO_QUORUM'
  | 'CONTENTION'
  | 'BACKLOG'
  | 'ABORTED'
  | 'CLOSED'
  | 'TOO_LARGE'
  | 'NOT_A_NUMBER'
  | 'INVALID_JSON'
  | 'LOSSY_VALUE'
  | 'OUT_OF_BOUNDS'
  | 'ID_REUSED';

export const LIMIT_REMEDIES: Record<LimitReason, string> = {
  STORE_FULL: 'Delete items, or raise limits.storeBytesMax on every node.',
  DISK_FULL: 'Free disk space on the nodes, and try again.',
  CONNECTIONS_FULL:
    'Close the clients that are no longer needed, or raise connectionsMax. `raftkv usage` shows who has the connections.',
};

/** Makes `instanceof` work across copies of the package in one process, such as its ESM and CommonJS builds. */
const BRAND = Symbol.for('raftkv.RaftkvError');

/** An error that raftkv raises deliberately. The message says what happened and where. */
export class RaftkvError extends Error {
  readonly code: ErrorCode;
  /** What the operator can do about the error; empty if there is nothing to do. */
  readonly remedy: string;
  /** Set if the code has several causes. An error inherits the reason of its cause. */
  declare readonly reason?: ErrorReason;
  /** With the reason `OUT_OF_BOUNDS`: the counter whose bound has stopped the call, without `keyPrefix`. */
  declare readonly key?: string;

  constructor(code: ErrorCode, message: string, remedy = '', cause?: unknown, reason = reasonOf(cause)) {
    // Messages quote keys, paths and replies, and applications log them as they are.
    const text = printableLines(message ?? '');
    // A stack trace costs more than a call, so rejecting the excess of an overload would leave no time for the rest.
    const { stackTraceLimit } = Error;
    if (reason === 'BACKLOG') Reflect.set(Error, 'stackTraceLimit', 0);
    super(text, cause === undefined ? undefined : { cause });
    if (reason === 'BACKLOG') Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    this.name = 'RaftkvError';
    this.code = code;
    this.remedy = remedy;
    if (reason !== undefined) this.reason = reason;
  }

  static {
    Object.defineProperty(RaftkvError.prototype, BRAND, { value: true });
  }

  static override [Symbol.hasInstance](value: unknown): boolean {
    // biome-ignore lint/complexity/noThisInStatic: subclasses inherit this method, and keep the ordinary check
    return this === RaftkvError ? BRAND in Object(value) : Function.prototype[Symbol.hasInstance].call(this, value);
  }
}

export function reasonOf(error: unknown): ErrorReason | undefined {
  return error instanceof RaftkvError ? error.reason : undefined;
}

/** Also true for an error from another realm: under Jest, Node.js's own errors are not instances of `Error`. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]';
}

const PREVIEW_CHARACTERS_MAX = 60;

/** Formats a value as JSON for an error message, escaped and truncated to a readable length. */
export function previewValue(value: unknown): string {
  let text: string;
  try {
    // JSON.stringify turns NaN into null, returns undefined for functions, and throws on bigints and cycles.
    text =
      typeof value === 'number' || typeof value === 'bigint' ? `${value}` : (JSON.stringify(value) ?? typeof value);
  } catch {
    text = typeof value;
  }
  return printable(text.length <= PREVIEW_CHARACTERS_MAX ? text : `${text.slice(0, PREVIEW_CHARACTERS_MAX)}…`);
}

/** A name counts as a typo of another if their edit distance is at most this fraction of the longer one's length. */
const TYPO_EDIT_DISTANCE_FRACTION_MAX = 0.4;

/** Returns the member of `known` with the smallest edit distance to `name`, or undefined if none is close. */
export function closestMatch(name: string, known: readonly string[]): string | undefined {
  let best: string | undefined;
  let bestDistance = Number.POSITIVE_INFINITY;
  for (const candidate of known) {
    const allowed = Math.max(name.length, candidate.length) * TYPO_EDIT_DISTANCE_FRACTION_MAX;
    // Skip the quadratic comparison if the lengths alone rule out a match.
    if (Math.abs(name.length - candidate.length) > allowed) continue;
    const distance = editDistance(name.toLowerCase(), candidate.toLowerCase());
    if (distance < bestDistance && distance <= allowed) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}

/** Returns "; did you mean x?" for the closest known name, or '' if none is close. */
export function didYouMean(name: string, known: readonly string[]): string {
  const match = closestMatch(name, known);
  return match === undefined ? '' : `; did you mean ${match}?`;
}

/** Counts the insertions, deletions, substitutions and adjacent transpositions that turn `a` into `b`. */
export function editDistance(a: string, b: string): number {
  let beforePrevious: number[] = [];
  let previous = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let row = 1; row <= a.length; row++) {
    const current = [row];
    for (let column = 1; column <= b.length; column++) {
      const substitution = (previous[column - 1] ?? 0) + (a[row - 1] === b[column - 1] ? 0 : 1);
      const isSwapped = row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1];
      const swap = isSwapped ? (beforePrevious[column - 2] ?? 0) + 1 : Number.POSITIVE_INFINITY;
      current.push(Math.min(substitution, swap, (previous[column] ?? 0) + 1, (current[column - 1] ?? 0) + 1));
    }
    beforePrevious = previous;
    previous = current;
  }
  return previous[b.length] ?? 0;
}
