import { connect as connectTcp, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { NodeAddress } from '../../client/nodes/connection.ts';
import { createLineReader } from '../../client/nodes/line-reader.ts';

/** How a client port is reached. */
export interface ServerAccess {
  readonly address: NodeAddress;
  readonly tls: ConnectionOptions | null;
  /** `user password`, for a server that requires a login. */
  readonly login: string | null;
  /**
   * Checks that the server belongs to the cluster in the configuration. Absent for a server named on the command line.
   * @throws RaftkvError WRONG_CLUSTER, and as `TextServer.ask`
   */
  readonly verify?: (server: TextServer) => Promise<void>;
}

/**
 * Gets each line of a reply, without its line break and with one character per byte, and the value that follows it.
 * Returns whether the reply is complete.
 */
type OnLine = (line: string, value: Buffer | null) => boolean;

/**
 * A server that speaks memcached's text protocol, of any version, over one connection. The client library knows neither
 * the commands that list all keys, nor servers without meta commands.
 */
export interface TextServer {
  /**
   * Sends one request, or several at once, and reads until the reply is complete. Call it again only after that.
   * @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, MESSAGE_INVALID; what `onLine` throws
   */
  ask(request: string, onLine: OnLine): Promise<void>;
  close(): void;
}

/** Longer than a raftkv node holds a request without a quorum (10 s). */
const SILENCE_MS_MAX = 15_000;
const PROTOCOL_REMEDY =
  'It must be a memcached or a raftkv that speaks the text protocol, so none with SASL (-S). ' +
  'If it uses TLS, pass --from-tls, and the file of its authority.';

/**
 * Connects, logs in if the server requires it, and verifies the server if it is a node of the configuration.
 * @param signal closes the connection
 * @throws RaftkvError WRONG_CLUSTER, and as `ask`
 */
export async function connectServer(access: ServerAccess, signal?: AbortSignal): Promise<TextServer> {
  const server = openServer(access);
  signal?.addEventListener('abort', server.close);
  try {
    await logInIfRequired(server, access);
    await access.verify?.(server);
    return server;
  } catch (error) {
    server.close();
    throw error;
  }
}

/**
 * A login has the form of a `set`, which a server without authentication would execute, storing the password as an
 * item. So it is sent only after the server has rejected a harmless request with this response.
 */
export const LOGIN_REQUIRED = 'CLIENT_ERROR unauthenticated';
export const LOGIN_KEY = 'login';

/** One character per byte. */
export function loginRequest(login: string): string {
  const token = Buffer.from(login).toString('latin1');
  return `set ${LOGIN_KEY} 0 0 ${token.length}\r\n${token}\r\n`;
}

async function logInIfRequired(server: TextServer, { address, login }: ServerAccess): Promise<void> {
  if (!(await answerTo(server, 'version')).startsWith(LOGIN_REQUIRED)) return;
  const place = hostAndPort(address.host, address.port);
  if (login === null) throw refused(`${place} requires a login`);
  await server.ask(loginRequest(login), (line) => {
    if (line === 'STORED') return true;
    throw refused(`${place} refused the login: ${line}`);
  });
}

/** Returns the only line of the response. @throws RaftkvError as `ask` */
export async function answerTo(server: TextServer, request: string): Promise<string> {
  let answer = '';
  await server.ask(`${request}\r\n`, (line) => {
    answer = line;
    return true;
  });
  return answer;
}

/** Returns what a `stats` command tells, by name. @throws RaftkvError as `ask` */
export async function readStats(server: TextServer, command: string): Promise<ReadonlyMap<string, string>> {
  const stats = new Map<string, string>();
  await server.ask(`${command}\r\n`, (line) => {
    if (line.startsWith('SERVER_ERROR')) throw new RaftkvError('PEER_UNREACHABLE', `the server responded "${line}"`);
    const [, name, value] = /^STAT ([^ ]+) (.*)$/.exec(line) ?? [];
    if (name === undefined || value === undefined) return true;
    stats.set(name, value);
    return false;
  });
  return stats;
}

function openServer({ address, tls }: ServerAccess): TextServer {
  const place = hostAndPort(address.host, address.port);
  let asked: { readonly onLine: OnLine; resolve(): void; reject(error: unknown): void } | null = null;
  let failure: unknown = null;
  let why = 'it closed the connection';
  const socket: Socket = tls === null ? connectTcp({ ...address }) : connectTls({ ...tls, ...address });
  const fail = (error: unknown) => {
    failure ??= error;
    socket.destroy();
  };
  const read = createLineReader('latin1', (line, value) => {
    if (asked === null) throw unexpected(`${place} sent a line that was not asked for: "${line}"`);
    if (!asked.onLine(line, value)) return;
    const { resolve } = asked;
    asked = null;
    resolve();
  });

  socket.setNoDelay(true);
  socket.setTimeout(SILENCE_MS_MAX, () => {
    if (asked === null) return;
    why = `it sent nothing for ${SILENCE_MS_MAX / 1000} s`;
    socket.destroy();
  });
  socket.on('data', (chunk) => {
    try {
      read(chunk);
    } catch (error) {
      fail(error instanceof RaftkvError && error.code === 'MESSAGE_INVALID' ? unexpected(error.message) : error);
    }
  });
  socket.on('error', (error) => {
    why = error.message.trim();
  });
  socket.on('close', () => {
    failure ??= new RaftkvError('PEER_UNREACHABLE', `${place} does not answer: ${why}`, PROTOCOL_REMEDY);
    asked?.reject(failure);
    asked = null;
  });
  return {
    ask(request, onLine) {
      return new Promise((resolve, reject) => {
        if (socket.closed) {
          reject(failure);
          return;
        }
        asked = { onLine, resolve, reject };
        socket.write(request, 'latin1');
      });
    },
    close: () => socket.destroy(),
  };
}

function unexpected(what: string): RaftkvError {
  return new RaftkvError('MESSAGE_INVALID', what, PROTOCOL_REMEDY);
}

function refused(what: string): RaftkvError {
  const remedy = 'Name a file with one line, user:password, in --from-auth-file.';
  return new RaftkvError('ACCESS_REFUSED', what, remedy);
}
