import { isDeepStrictEqual } from 'node:util';
import { RaftkvError } from '../../base/errors.ts';
import { fileVersion, statIfPossible } from '../../config/text-files.ts';
import { printError } from '../terminal/output.ts';

/**
 * A command can outlive its certificates and its password, so each new connection gets what the files contain then.
 * A file that is missing or half written at that moment must not cost the command credentials that still work.
 */

/** A fixed value, or a function that returns the current one. */
export type Current<Value extends object> = Value | (() => Value);

export function currentOf<Value extends object>(value: Current<Value> | null): Value | null {
  return typeof value === 'function' ? value() : value;
}

export type OnRereadFailure = (error: Error) => void;

const printRereadFailure: OnRereadFailure = ({ message }) =>
  printError(`raftkv: warning: ${message}; keeping the previous credentials`);

/**
 * Calls `read` now, and returns a function that calls it again if one of the files has changed. If that fails, it
 * reports the error once, and returns the previous result.
 * @throws whatever the first call of `read` throws
 */
export function rereading<Value>(
  files: readonly (string | undefined)[],
  read: () => Value,
  onFailure: OnRereadFailure = printRereadFailure,
): () => Value {
  let readVersion = versionOf(files);
  let value = read();
  let failure = '';
  return () => {
    const version = versionOf(files);
    if (version === null || version === readVersion) return value;
    try {
      value = read();
      [readVersion, failure] = [version, ''];
    } catch (error) {
      if (!(error instanceof Error)) throw error;
      if (error.message !== failure) onFailure(error);
      failure = error.message;
    }
    return value;
  };
}

/** Returns null if one is a pipe, because opening it again could block. */
function versionOf(files: readonly (string | undefined)[]): string | null {
  const stats = files.map((file) => (file === undefined ? null : statIfPossible(file)));
  return stats.some((each) => each?.isFIFO()) ? null : stats.map(fileVersion).join();
}

/** One user's logins, as `user password`, in the order in which to try them. */
type Logins = readonly [string, ...string[]];

/**
 * The login for the next connection. During a rotation, a file lists two passwords, of which a node may already have
 * dropped the first. A truncated password looks like a new one, and a new one may not have reached the nodes yet. So if
 * a node refuses a login, the file's other ones get a turn, and then the one that was in use before the file changed.
 */
export class LoginSource {
  readonly #read: () => Logins;
  #inFile: Logins;
  #preferred: string;
  #fallbacks: string[];

  constructor(read: () => Logins) {
    this.#read = read;
    this.#inFile = read();
    [this.#preferred, ...this.#fallbacks] = this.#inFile;
  }

  /** A user name has no space. */
  get user(): string {
    return this.#preferred.slice(0, this.#preferred.indexOf(' '));
  }

  current(): string {
    const inFile = this.#read();
    if (!isDeepStrictEqual(inFile, this.#inFile)) {
      const [first, ...others] = inFile;
      this.#fallbacks = [...new Set([...others, this.#preferred])].filter((login) => login !== first);
      this.#preferred = first;
      this.#inFile = inFile;
    }
    return this.#preferred;
  }

  /** Returns whether `current` now has another login to try. */
  switchFrom(refused: string): boolean {
    if (this.current() !== refused) return true;
    this.#preferred = this.#fallbacks.shift() ?? this.#inFile[0];
    return this.#preferred !== refused;
  }
}

export interface LoginOptions {
  /**
   * Stay with the first user, wherever its line is later. This is for the client port, where another user could not
   * continue the session, or renew its locks.
   */
  readonly keepsUser: boolean;
  readonly onFailure?: OnRereadFailure | undefined;
}

/** Uses the passwords of an auth file's first user. @throws RaftkvError AUTH_FILE_INVALID */
export async function loadLogin(authFile: string, { keepsUser, onFailure }: LoginOptions): Promise<LoginSource> {
  const { readAuthFile } = await import('../../config/auth-file.ts');
  let keptUser: string | undefined;
  const read = (): Logins => {
    const { credentials } = readAuthFile(authFile);
    const name = keptUser ?? credentials[0]?.user;
    const [first, ...others] = new Set(
      credentials
        .filter(({ user }) => user === name)
        .map(({ user, password }) => Buffer.from(`${user} ${password}`, 'latin1').toString()),
    );
    if (first === undefined)
      throw new RaftkvError('AUTH_FILE_INVALID', `the authFile ${authFile} no longer has this command's user`);
    if (keepsUser) keptUser = name;
    return [first, ...others];
  };
  return new LoginSource(rereading([authFile], read, onFailure));
}

/** A fixed login, or one that comes from a file. */
export type ServerLogin = string | LoginSource;

export const currentLogin = (login: ServerLogin | null): string | null =>
  login instanceof LoginSource ? login.current() : login;

/** Call this when a node has refused a login. Returns whether another attempt would use a different one. */
export const switchLogin = (login: ServerLogin | null, refused: string | null): boolean =>
  login instanceof LoginSource && refused !== null && login.switchFrom(refused);
