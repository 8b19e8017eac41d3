import { RaftkvError } from '../base/errors.ts';
import { describeFileError, unreadableFileRemedy } from '../base/file-errors.ts';
import { unquote } from '../base/user-input.ts';
import { PASSWORD_BYTES_MAX, USER_BYTES_MAX } from '../memcached/login.ts';
import { filePermissionWarnings } from './problems.ts';
import type { DecodingOptions } from './text-decoding.ts';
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
/** What a template leaves behind if it lacks a value, or was never rendered. Anyone could guess it. */
const PLACEHOLDER = /^(?:<.*>|[$#%]\{.*\}|\$\(.*\)|\{\{.*\}\})$/;
/** What a decoder puts in place of invalid bytes. */
const REPLACEMENT_CHARACTER = '\uFFFD';
const NO_LOGINS = 'has no logins: no client could log in';
const PLAIN_PASSWORDS_ONLY = 'but this file takes plain passwords';

interface Credential {
  readonly user: string;
  readonly password: string;
}

/** A line that is neither blank nor a comment. Without a colon, all of it counts as the user. */
interface Entry extends Credential {
  readonly lineNumber: number;
  readonly line: string;
  /** Why the line is invalid, without revealing it. Empty if it is valid. */
  readonly problem: string;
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

/**
 * Returns those of a running node's logins that an invalid file may still have, so that a mistake in one line neither
 * keeps a removed user in, nor locks out that line's user.
 */
export function retainedLogins(path: string, previous: readonly Credential[]): readonly Credential[] {
  let text: string;
  try {
    text = readText(path, { allowsInvalidBytes: true });
  } catch {
    return previous;
  }
  if (isJsonCollection(text)) return previous;
  const entries = parseEntries(text);
  const retained = previous.filter(({ user, password }) => {
    const login = { user: fromByteString(user), password: fromByteString(password) };
    return entries.some((entry) => mayStandFor(entry, login));
  });
  // Like a blank file, one with nothing recognizable is what a failed script leaves behind.
  const isAuthFile =
    retained.length > 0 || entries.some(({ problem }) => problem === '') || text.split(LINE_END).some(isComment);
  return isAuthFile ? retained : previous;
}

function mayStandFor(entry: Entry, { user, password }: Credential): boolean {
  const { line, problem } = entry;
  if (problem === '' && !line.includes(REPLACEMENT_CHARACTER))
    return entry.user === user && entry.password === password;
  if (isPlaceholder(line)) return true;
  if (isPlaceholder(entry.user)) return entry.password === password || isPlaceholder(entry.password);
  // The name alone is not enough, because `bob has left` is a comment that lacks its marker.
  return line.includes(':') ? entry.user.trim() === user : line.startsWith(user) && line.endsWith(password);
}

function parseEntries(text: string): Entry[] {
  return text.split(LINE_END).flatMap((line, i) => {
    if (line.trim() === '' || isComment(line)) return [];
    const [user = '', ...rest] = line.split(':');
    const password = rest.join(':');
    return { lineNumber: i + 1, line, user, password, problem: findProblem(line, user, password) };
  });
}

function parseAuthFile(path: string, text: string): AuthFile {
  if (isJsonCollection(text)) throw authFileError(path, `is JSON, ${PLAIN_PASSWORDS_ONLY}, one user:password per line`);
  const credentials: Credential[] = [];
  const warnings: string[] = [];
  for (const { lineNumber, line, user, password, problem } of parseEntries(text)) {
    if (problem !== '') throw authFileError(path, `line ${lineNumber} ${problem}`);
    if ([user, password, line].some((text) => unquote(text) !== text))
      warnings.push(`authFile: line ${lineNumber} of ${path} has quotes or padding, which count as part of the login`);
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

function isPlaceholder(text: string): boolean {
  return PLACEHOLDER.test(unquote(text));
}

function readText(path: string, options?: DecodingOptions): string {
  try {
    return readTextFile(path, options);
  } catch (cause) {
    throw authFileError(path, `cannot be read: ${describeFileError(cause, path)}`, cause);
  }
}

function findProblem(line: string, user: string, password: string): string {
  if ([line, user, password].some(isPlaceholder))
    return "has a template's placeholder in brackets; render the template, or choose a login without them";
  if (!line.includes(':')) return 'has no colon';
  if (user === '') return 'has no user before the colon';
  if (password === '') return 'has no password after the colon';
  if (HASH_PATTERNS.some((pattern) => pattern.test(password.trim())))
    return `has a password hash, as from htpasswd, ${PLAIN_PASSWORDS_ONLY}`;
  if (PASSWD_FIELDS.test(password)) return `has the format of /etc/passwd or /etc/shadow, ${PLAIN_PASSWORDS_ONLY}`;
  if (password.trim() !== password) return 'has a password that begins or ends with a space';
  if (user.includes(' ')) return 'has a space before the colon, which clients cannot send in a user name';
  if (Buffer.byteLength(user) > USER_BYTES_MAX) return `has a user name of more than ${USER_BYTES_MAX} bytes`;
  if (Buffer.byteLength(password) > PASSWORD_BYTES_MAX)
    return `has a password of more than ${PASSWORD_BYTES_MAX} bytes`;
  return '';
}

function toByteString(text: string): string {
  return Buffer.from(text).toString('latin1');
}

export function fromByteString(bytes: string): string {
  return Buffer.from(bytes, 'latin1').toString();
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
