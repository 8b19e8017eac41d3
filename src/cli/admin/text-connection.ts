import type { ConnectionOptions } from 'node:tls';
import { hostAndPort } from '../../base/addresses.ts';
import { LIMIT_REMEDIES, RaftkvError } from '../../base/errors.ts';
import type { NodeAddress } from '../../client/nodes/connection.ts';
import { createLineReader } from '../../client/nodes/line-reader.ts';
import { reasonOfReply } from '../../client/nodes/outcomes.ts';
import {
  findTlsMistake,
  isHangUp,
  openSocket,
  requiresTls,
  TLS_NOT_SET,
  type TlsSettingNames,
} from '../../client/nodes/socket.ts';
import { TLS_REMEDY } from '../../client/nodes/tls-check.ts';
import { keyText } from '../terminal/output.ts';
import { type Current, currentLogin, currentOf, type ServerLogin, switchLogin } from './credentials.ts';
import { TLS_REFUSED } from './node-failure.ts';
import { SILENCE_WARNING_MS, warnOfSilence, watchSilence } from './silence.ts';

/** A minimal client for the memcached text protocol, used by commands that talk to one specific server. */

/** The address and credentials of a server's client port. */
export interface ServerAccess {
  readonly address: NodeAddress;
  readonly tls: Current<ConnectionOptions> | null;
  readonly tlsSettingNames?: TlsSettingNames | undefined;
  /** `user password`, for a server that requires a login. */
  readonly login: ServerLogin | null;
  /**
   * Checks that the server belongs to the configured cluster. Absent for a server named on the command line.
   * @throws RaftkvError WRONG_CLUSTER, or any error of `TextConnection.send`
   */
  readonly verify?: (server: TextConnection) => Promise<void>;
}

/**
 * Receives each reply line (latin1, without the line break) and the data block that follows it, if any. Returns true
 * when the reply is complete.
 */
type OnLine = (line: string, value: Buffer | null) => boolean;

/**
 * A connection to any server that speaks the memcached text protocol. The client library is not used because it
 * supports neither the commands that dump all keys nor servers without meta commands.
 */
export interface TextConnection {
  /**
   * Sends one or more requests and reads until `onLine` reports the reply complete. Calls must not overlap.
   * @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, MESSAGE_INVALID; any error thrown by `onLine`
   */
  send(request: string, onLine: OnLine): Promise<void>;
  /** Turns off the reply timeout and its warning, for a stream that is silent while nothing happens. */
  disableIdleTimeout(): void;
  close(): void;
}

/** The message starts with the server's address, unlike that of an error about a reply. */
export class ConnectionError extends RaftkvError {}

/** Reply timeout. Longer than a raftkv node holds a request while it has no quorum (10 s). */
const IDLE_TIMEOUT_MS = 15_000;

const STATUS_REMEDY = 'Run `raftkv status` to see which nodes are up and ready.';
export const NODE_REMEDIES = {
  connection: STATUS_REMEDY,
  silence: STATUS_REMEDY,
  tls: TLS_REMEDY,
  login:
    'Set RAFTKV_AUTH_FILE to a file containing one line, user:password, or correct the login of --url or --credentials.',
};
const COPY_SOURCE_REMEDIES = {
  connection:
    'Check that the server is running and reachable. It must be memcached or raftkv and accept the text protocol, ' +
    'which rules out SASL (-S). If it uses TLS, pass --from-tls with its CA file.',
  silence: 'Check that the server is not frozen or overloaded, and that no firewall drops the connection.',
  tls: 'Pass --from-tls only if the server uses TLS, and with the file of the CA that has signed its certificate.',
  login: 'Pass --from-auth-file with a file containing one line, user:password.',
};

/** The `--from` options apply only to a server named on the command line, not to a configured node. */
function remediesFor({ verify }: ServerAccess): typeof NODE_REMEDIES {
  return verify === undefined ? COPY_SOURCE_REMEDIES : NODE_REMEDIES;
}

interface ConnectOptions {
  /** Closes the connection when aborted. */
  readonly signal?: AbortSignal;
  /** Omits the warning about a silent server, if the command does not depend on this one. */
  readonly isQuiet?: boolean;
}

/**
 * Connects, logs in if the server requires it, and runs the cluster check if `access` has one.
 * @throws RaftkvError WRONG_CLUSTER, or any error of `TextConnection.send`
 */
export async function connectServer(access: ServerAccess, options: ConnectOptions = {}): Promise<TextConnection> {
  const { signal, isQuiet = false } = options;
  const server = openConnection(access, isQuiet);
  signal?.addEventListener('abort', server.close);
  const login = currentLogin(access.login);
  try {
    await logInIfRequired(server, access, login);
    await access.verify?.(server);
    return server;
  } catch (error) {
    server.close();
    const isRefused = error instanceof RaftkvError && error.code === 'ACCESS_REFUSED';
    if (isRefused && !signal?.aborted && switchLogin(access.login, login)) return connectServer(access, options);
    throw error;
  }
}

/**
 * A login has the form of a `set`, which a server without authentication would execute, storing the password as an
 * item. So it is sent only after the server has rejected a harmless request with this response.
 */
export const LOGIN_REQUIRED = 'CLIENT_ERROR unauthenticated';
export const LOGIN_KEY = 'login';

/** The harmless request. After `mn login`, a node that admits anonymous clients requires the login too. */
export function loginProbe(login: ServerLogin | null): string {
  return login === null ? 'version' : 'mn login';
}

/** The same for a configured node. It also asks for one of the connections that are reserved for operators. */
function operatorProbe(login: string | null): string {
  return login === null ? 'mn operator' : 'mn operator login';
}

/** Builds the login request as a latin1 string (one character per byte). */
export function loginRequest(login: string): string {
  const token = Buffer.from(login).toString('latin1');
  return `set ${LOGIN_KEY} 0 0 ${token.length}\r\n${token}\r\n`;
}

async function logInIfRequired(server: TextConnection, access: ServerAccess, login: string | null): Promise<void> {
  const { address } = access;
  const loginError = (message: string) => new RaftkvError('ACCESS_REFUSED', message, remediesFor(access).login);
  const endpoint = hostAndPort(address.host, address.port);
  const request = async (text: string) => {
    const line = await requestLine(server, text);
    const reason = reasonOfReply(line);
    if (reason === undefined) return line;
    const message = `${endpoint} rejected the connection: ${keyText(line)}`;
    throw new ConnectionError('PEER_UNREACHABLE', message, LIMIT_REMEDIES[reason], undefined, reason);
  };
  const probe = access.verify === undefined ? loginProbe(login) : operatorProbe(login);
  if (!(await request(probe)).startsWith(LOGIN_REQUIRED)) return;
  if (login === null) throw loginError(`${endpoint} requires a login`);
  const line = await request(loginRequest(login).slice(0, -'\r\n'.length));
  if (line !== 'STORED') throw loginError(`${endpoint} rejected the login: ${line}`);
}

/** Sends a request and returns its single-line reply. @throws RaftkvError see `TextConnection.send` */
export async function requestLine(server: TextConnection, request: string): Promise<string> {
  let reply = '';
  await server.send(`${request}\r\n`, (line) => {
    reply = line;
    return true;
  });
  return reply;
}

/** Runs a `stats` command and returns the statistics by name. @throws RaftkvError see `TextConnection.send` */
export async function readStats(server: TextConnection, command: string): Promise<ReadonlyMap<string, string>> {
  const stats = new Map<string, string>();
  await server.send(`${command}\r\n`, (line) => {
    if (line.startsWith('SERVER_ERROR')) throw new RaftkvError('PEER_UNREACHABLE', `the server responded "${line}"`);
    const [, name, value] = /^STAT ([^ ]+) (.*)$/.exec(line) ?? [];
    if (name === undefined || value === undefined) return true;
    stats.set(name, value);
    return false;
  });
  return stats;
}

function openConnection(access: ServerAccess, isQuiet: boolean): TextConnection {
  const { address, tls } = access;
  let remedy = remediesFor(access).connection;
  const protocolError = (message: string) => new RaftkvError('MESSAGE_INVALID', message, remedy);
  const endpoint = hostAndPort(address.host, address.port);
  let pending: { readonly onLine: OnLine; resolve(): void; reject(error: unknown): void } | null = null;
  let failure: unknown = null;
  let closeReason = 'it closed the connection';
  let tlsMistake: string | null = null;
  let hasHungUpOnPlainText = false;
  const tlsOptions = currentOf(tls);
  const socket = openSocket({ address }, tlsOptions, true);
  const fail = (error: unknown) => {
    failure ??= error;
    socket.destroy();
  };
  const read = createLineReader('latin1', (line, value) => {
    if (pending === null) throw protocolError(`${endpoint} sent an unexpected line: "${line}"`);
    if (!pending.onLine(line, value)) return;
    const { resolve } = pending;
    pending = null;
    resolve();
  });

  socket.setNoDelay(true);
  socket.setTimeout(IDLE_TIMEOUT_MS, () => {
    if (pending === null) return;
    closeReason = `it sent nothing for ${IDLE_TIMEOUT_MS / 1000} s`;
    remedy = remediesFor(access).silence;
    socket.destroy();
  });
  socket.on('data', (chunk) => {
    try {
      read(chunk);
    } catch (error) {
      fail(error instanceof RaftkvError && error.code === 'MESSAGE_INVALID' ? protocolError(error.message) : error);
    }
  });
  const diagnose = (error: Error | null) => {
    if (socket.bytesRead > 0) return;
    hasHungUpOnPlainText = tlsOptions === null && isHangUp(error);
    const mistake = findTlsMistake(socket, error, tlsOptions?.cert !== undefined, access.tlsSettingNames);
    if (mistake?.kind === 'tls-refused') tlsMistake ??= mistake.message;
  };
  socket.on('end', () => diagnose(null));
  socket.on('error', (error) => {
    diagnose(error);
    closeReason = error.message.trim();
  });
  socket.on('close', async () => {
    if (hasHungUpOnPlainText && (await requiresTls({ address }, 'mn\r\n'))) tlsMistake = TLS_NOT_SET;
    failure ??=
      tlsMistake === null
        ? new ConnectionError('PEER_UNREACHABLE', `${endpoint} is not responding: ${closeReason}`, remedy)
        : new ConnectionError('PEER_UNREACHABLE', `${endpoint}: ${tlsMistake}`, remediesFor(access).tls, TLS_REFUSED);
    pending?.reject(failure);
    pending = null;
  });
  const onSilence = (silentMs: number): void => {
    if (silentMs >= SILENCE_WARNING_MS && !isQuiet && socket.timeout !== 0) warnOfSilence(endpoint);
  };
  return {
    send(request, onLine) {
      const stopWatching = watchSilence(() => socket.bytesRead, onSilence);
      return new Promise<void>((resolve, reject) => {
        if (failure !== null) {
          reject(failure);
          return;
        }
        pending = { onLine, resolve, reject };
        socket.write(request, 'latin1');
      }).finally(stopWatching);
    },
    disableIdleTimeout: () => void socket.setTimeout(0),
    close: () => socket.destroy(),
  };
}
