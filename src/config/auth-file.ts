import { RaftkvError } from '../base/errors.ts';
import { describeFileError, unreadableFileRemedy } from '../base/file-errors.ts';
import { unquote } from '../base/user-input.ts';
import { PASSWORD_BYTES_MAX, USER_BYTES_MAX } from '../memcached/login.ts';
import { filePermissionWarnings } from './problems.ts';
import { readTextFile } from './text-files.ts';

/**
 * Parses the credentials file, which has `user:password` lines like memcached's -Y. Everything after the first colon is
 * the password. Error messages never quote the file's content.
 */

/** A file with more entries is probably the wrong one. */
const ENTRIES_MAX = 256;
const LINE_END = /\r\n|\n|\r/;
/** Such a line is a valid login, as in memcached, although its author probably meant to disable it. */
const COMMENT_MARKER = /^\s*(?:#|;|\/\/)/;

interface Credential {
  readonly user: string;
  readonly password: string;
}

interface AuthFile {
  /** One character per byte, because credentials from the network are compared byte by byte. */
  readonly credentials: readonly Credential[];
  readonly warnings: readonly string[];
}

/** @param text validated in place of the file's content @throws RaftkvError AUTH_FILE_INVALID */
export function readAuthFile(path: string, text: string = readText(path)): AuthFile {
  const credentials: Credential[] = [];
  const warnings: string[] = [];
  for (const [i, line] of text.split(LINE_END).entries()) {
    if (line.trim() === '') continue;
    const colon = line.indexOf(':');
    const [user, password] = [line.slice(0, colon), line.slice(colon + 1)];
    const problem = colon === -1 ? 'has no colon' : findCredentialProblem(user, password);
    if (problem !== '') throw authFileError(path, `line ${i + 1} ${problem}`);
    if (password.trim() !== password)
      warnings.push(
        `authFile: the password in line ${i + 1} of ${path} begins or ends with a space, which counts as part of the password`,
      );
    else if ([user, password, line].some((text) => unquote(text) !== text))
      warnings.push(`authFile: line ${i + 1} of ${path} has quotes or padding, which count as part of the login`);
    if (COMMENT_MARKER.test(user))
      warnings.push(
        `authFile: line ${i + 1} of ${path} looks like a comment, but is a working login; to disable a user, delete the line`,
      );
    credentials.push({ user: toByteString(user), password: toByteString(password) });
  }
  if (credentials.length === 0) throw authFileError(path, 'is empty: no client could log in');
  if (credentials.length > ENTRIES_MAX)
    throw authFileError(path, `has ${credentials.length} entries; at most ${ENTRIES_MAX} are allowed`);
  return { credentials, warnings: [...warnings, ...filePermissionWarnings('authFile', path)] };
}

function readText(path: string): string {
  try {
    return readTextFile(path);
  } catch (cause) {
    throw authFileError(path, `cannot be read: ${describeFileError(cause, path)}`, cause);
  }
}

/** Describes why a credential is invalid without revealing it. Returns an empty string if it is valid. */
function findCredentialProblem(user: string, password: string): string {
  if (user === '') return 'has no user before the colon';
  if (password === '') return 'has no password after the colon';
  if (user.includes(' ')) return 'has a space before the colon, which clients cannot send in a user name';
  if (Buffer.byteLength(user) > USER_BYTES_MAX) return `has a user name of more than ${USER_BYTES_MAX} bytes`;
  if (Buffer.byteLength(password) > PASSWORD_BYTES_MAX)
    return `has a password of more than ${PASSWORD_BYTES_MAX} bytes`;
  return '';
}

function toByteString(text: string): string {
  return Buffer.from(text).toString('latin1');
}

function authFileError(path: string, problem: string, cause?: unknown): RaftkvError {
  return new RaftkvError(
    'AUTH_FILE_INVALID',
    `the authFile ${path} ${problem}`,
    unreadableFileRemedy(cause, path) ?? 'Write one user:password per line, without comments.',
    cause,
  );
}
