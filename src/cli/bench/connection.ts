import { connect as connectTcp, type Socket, type TcpNetConnectOpts } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { holdUntilVerified } from '../admin/cluster-check.ts';
import { LOGIN_REQUIRED, loginRequest, type ServerAccess } from '../admin/text-connection.ts';
import { createReplyScanner, type Outcome } from './reply-scanner.ts';

/** What a connection reports: at most once `onReady`, then replies, at last once `onClosed`. */
interface ConnectionEvents {
  onReady(): void;
  /** The reply to the oldest request without one. */
  onReply(outcome: Outcome, line: string): void;
  /** All replies that arrived together were reported, so it is time for the next requests. */
  onRead(): void;
  /** Whether a request has no reply yet. A server that is silent then is given up. */
  hasPendingRequests(): boolean;
  /** `isRefused` if the server did not accept the login. */
  onClosed(reason: string, isLoginRejected: boolean): void;
}

export interface LoadConnection {
  /** Sends requests, one character per byte. Only after `onReady`. */
  send(text: string): void;
  destroy(): void;
}

/** Longer than a raftkv node holds a request without a quorum (10 s). */
const IDLE_MS_MAX = 15_000;

/**
 * All connections read into it, one after the other, because what has arrived is used up before the call returns. A
 * buffer for each read would cost as much as reading.
 */
const readBuffer = Buffer.allocUnsafe(256 * 1024);

/**
 * Opens a connection for many small requests. The client library's connection does more for each of them than a load
 * generator may cost, such as copying the values.
 */
export function openLoadConnection(access: ServerAccess, events: ConnectionEvents): LoadConnection {
  const { address, tls, login } = access;
  let hasSentLogin = false;
  let isReady = false;
  let isLoginRejected = false;
  let reason = 'the server closed the connection';
  const scan = createReplyScanner((outcome, line) => {
    if (isReady) {
      events.onReply(outcome, line);
      return;
    }
    const needsLogin = line.startsWith(LOGIN_REQUIRED);
    if (needsLogin && login !== null && !hasSentLogin) {
      hasSentLogin = true;
      socket.write(loginRequest(login), 'latin1');
      return;
    }
    // Any other error of `version` is an answer, too: a server without this command may have the others.
    isReady = hasSentLogin ? outcome === 'done' : !needsLogin;
    if (isReady) return;
    isLoginRejected = true;
    reason = line;
    socket.destroy();
  });
  const read = (length: number): boolean => {
    const wasReady = isReady;
    try {
      scan(readBuffer.subarray(0, length));
    } catch (error) {
      reason = error instanceof Error ? error.message : String(error);
      socket.destroy();
    }
    if (socket.destroyed) return false;
    if (!isReady) return true;
    if (wasReady) events.onRead();
    else events.onReady();
    return true;
  };
  const options: TcpNetConnectOpts = { ...address, noDelay: true, onread: { buffer: readBuffer, callback: read } };
  const socket: Socket = tls === null ? connectTcp(options) : connectTls({ ...tls, ...options });
  holdUntilVerified(socket, access);
  socket.on('error', (error) => {
    reason = error.message;
  });
  socket.on('close', () => events.onClosed(reason, isLoginRejected));
  socket.setTimeout(IDLE_MS_MAX, () => {
    if (isReady && !events.hasPendingRequests()) return;
    reason = `no reply within ${IDLE_MS_MAX / 1000} s`;
    socket.destroy();
  });
  // A server with too many connections accepts one and closes it. Its answer shows that this one is served.
  socket.write('version\r\n');
  return {
    send: (text) => socket.write(text, 'latin1'),
    destroy: () => socket.destroy(),
  };
}
