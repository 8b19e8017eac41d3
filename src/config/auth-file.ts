import { RaftkvError } from '../base/errors.ts';
import { describeFileError, unreadableFileRemedy } from '../base/file-errors.ts';
import { unquote } from '../base/user-input.ts';
import { PASSWORD_BYTES_MAX, USER_BYTES_MAX } from '../memcached/login.ts';
import { filePermissionWarnings } from './problems.ts';
import { readTextFile } from './text-files.ts';

/**
 * Parses the credentials file, which has `user:password` lines like memcached's -Y. Everything after the first colon is
 * the password, so a comment needs a line of its own. Error messages never quote the file's content.
 */

/** A file with more entries is probably the wrong one. */
const ENTRIES_MAX = 256;
const LINE_END = /\r\n|\n|\r/;
/** Whichever of the usual markers an operator disables a login with, the line must not remain a login. */
const COMMENT_MARKER = /^\s*(?:#|;|\/\/)/;
/**
 * What other password files have in place of the password. Taken literally, the hash would log in and the password
 * would not. Each pattern needs more than a prefix, because `$1$money` is a possible password.
 */
const HASH_PATTERNS = [
  // The crypt formats of htpasswd, /etc/shadow and Mosquitto, and PHC strings.
  /^\$(?:apr1|2[abxy]?\$\d\d|argon2(?:id|i|d)|scrypt|pbkdf2[\w-]*)\$[^\s$]+/,
  /^!?\$(?:[1567]|g?y|sha1)\$\S*\$[\w./+]{22,}={0,2}(?::|$)/,
  // htpasswd -s, LDAP and Dovecot.
  /^\{(?:S?SHA\d*|S?MD5|(?:\w+-)?CRYPT|ARGON2\w*|PBKDF2\w*)\}\S{13,}/i,
  // PostgreSQL and Django.
  /^(?:SCRAM-SHA-\d+|pbkdf2_sha\d+)\$\d+[:$]\S{22,}/,
];
/** The rest of a line of /etc/passwd, or of a locked account in /etc/shadow, all of which can be guessed. */
const PASSWD_FIELDS = /^[x*]:\d+:\d+:[^:]*:\/[^:]*:[^:]*$|^[!*]+(?::\d*){7}$/;
const NO_LOGINS = 'has no logins: no client could log in';
const PLAIN_PASSWORDS_ONLY = 'but this file takes plain passwords';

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
  const file = parseAuthFile(path, text);
  if (file.credentials.length === 0) throw authFileError(path, NO_LOGINS);
  return file;
}

/**
 * Lets a running node revoke its last login. That takes a comment, because a blank file is also what a failed script or
 * a full disk leaves behind. @throws RaftkvError AUTH_FILE_INVALID
 */
export function rereadAuthFile(path: string): AuthFile {
  const text = readText(path);
  if (text.trim() === '') throw authFileError(path, 'is blank; to revoke every login, leave a comment in it');
  const file = parseAuthFile(path, text);
  return file.credentials.length > 0 ? file : { ...file, warnings: [`authFile: ${path} ${NO_LOGINS}`] };
}

function parseAuthFile(path: string, text: string): AuthFile {
  if (isJsonCollection(text)) throw authFileError(path, `is JSON, ${PLAIN_PASSWORDS_ONLY}, one user:password per line`);
  const credentials: Credential[] = [];
  const warnings: string[] = [];
  for (const [i, line] of text.split(LINE_END).entries()) {
    if (line.trim() === '' || isComment(line)) continue;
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
    credentials.push({ user: toByteString(user), password: toByteString(password) });
  }
  if (credentials.length > ENTRIES_MAX)
    throw authFileError(path, `has ${credentials.length} entries; at most ${ENTRIES_MAX} are allowed`);
  return { credentials, warnings: [...warnings, ...filePermissionWarnings('authFile', path)] };
}

export function isComment(line: string): boolean {
  return COMMENT_MARKER.test(line);
}

/** Returns the lines of the file, for a command that changes some and keeps the comments. */
export function readAuthFileLines(path: string): string[] {
  const lines = readText(path).split(LINE_END);
  return lines.at(-1) === '' ? lines.slice(0, -1) : lines;
}

/** On a single line, it would pass for a login. */
function isJsonCollection(text: string): boolean {
  try {
    return JSON.parse(text) instanceof Object;
  } catch {
    return false;
  }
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
  if (HASH_PATTERNS.some((pattern) => pattern.test(password.trim())))
    return `has a password hash, as from htpasswd, ${PLAIN_PASSWORDS_ONLY}`;
  if (PASSWD_FIELDS.test(password)) return `has the format of /etc/passwd or /etc/shadow, ${PLAIN_PASSWORDS_ONLY}`;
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
    unreadableFileRemedy(cause, path) ??
      'Write one user:password per line, with the password in plain text. Start a comment line with #.',
    cause,
  );
}
