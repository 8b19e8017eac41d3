import { connect as connectTcp, type Socket, type TcpNetConnectOpts } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { reasonOf } from '../../../base/errors.ts';
import { withTrustAnchors } from '../../../base/trust-anchors.ts';
import { type Failure, reasonOfReply } from '../../../client/nodes/outcomes.ts';
import { serverNameOf } from '../../../client/nodes/socket.ts';
import { holdUntilVerified } from '../../admin/cluster-check.ts';
import { currentLogin, currentOf } from '../../admin/credentials.ts';
import { LOGIN_REQUIRED, loginProbe, loginRequest, type ServerAccess } from '../../admin/text-connection.ts';
import { createReplyScanner, type Outcome } from './reply-scanner.ts';

/** A low-overhead memcached text protocol connection for the load generator. */

/** Connection callbacks, in order: `onReady` at most once, then any replies, and finally `onClosed` once. */
interface ConnectionEvents {
  onReady(): void;
  /** Called with the reply to the oldest pending request. */
  onReply(outcome: Outcome, line: string): void;
  /** Called after all replies from one socket read have been reported. This is the time to send more requests. */
  onRead(): void;
  /** Whether any request awaits a reply. Only then does the idle timeout close the connection. */
  hasPendingRequests(): boolean;
  onClosed(failure: Failure, isLoginRejected: boolean): void;
}

export interface LoadConnection {
  /** Sends requests as a latin1 string (one character per byte). Must not be called before `onReady`. */
  send(text: string): void;
  destroy(): void;
}

/** Reply timeout. Longer than a raftkv node holds a request while it has no quorum (10 s). */
const IDLE_TIMEOUT_MS = 15_000;

/**
 * Shared by all connections, which is safe because each read is fully consumed before its callback returns. Allocating
 * a buffer per read would cost as much as the read itself.
 */
const readBuffer = Buffer.allocUnsafe(256 * 1024);

/**
 * Opens a connection optimized for many small requests. The client library does too much work per request for a load
 * generator, such as copying values.
 */
export function openLoadConnection(access: ServerAccess, events: ConnectionEvents): LoadConnection {
  const { address } = access;
  const tls = currentOf(access.tls);
  let hasSentLogin = false;
  let isReady = false;
  let isLoginRejected = false;
  let failure: Failure = { message: 'the server closed the connection' };
  const scan = createReplyScanner((outcome, line) => {
    if (isReady) {
      events.onReply(outcome, line);
      return;
    }
    const needsLogin = line.startsWith(LOGIN_REQUIRED);
    const login = needsLogin && !hasSentLogin ? currentLogin(access.login) : null;
    if (login !== null) {
      hasSentLogin = true;
      socket.write(loginRequest(login), 'latin1');
      return;
    }
    const reason = reasonOfReply(line);
    // Any other error in reply to the probe is fine: a server that lacks this command may support the rest.
    isReady = reason === undefined && (hasSentLogin ? outcome === 'done' : !needsLogin);
    if (isReady) return;
    isLoginRejected = reason === undefined;
    failure = { message: line, reason };
    socket.destroy();
  });
  const read = (length: number): boolean => {
    const wasReady = isReady;
    try {
      scan(readBuffer.subarray(0, length));
    } catch (error) {
      failure = { message: error instanceof Error ? error.message : String(error) };
      socket.destroy();
    }
    if (socket.destroyed) return false;
    if (!isReady) return true;
    if (wasReady) events.onRead();
    else events.onReady();
    return true;
  };
  const options: TcpNetConnectOpts = { ...address, noDelay: true, onread: { buffer: readBuffer, callback: read } };
  const socket: Socket =
    tls === null
      ? connectTcp(options)
      : connectTls({ ...withTrustAnchors(tls), ...serverNameOf(address, tls), ...options });
  holdUntilVerified(socket, access);
  socket.on('error', (error) => {
    const isOutOfFiles = 'code' in error && error.code === 'EMFILE';
    failure = { message: error.message, reason: isOutOfFiles ? 'CONNECTIONS_FULL' : reasonOf(error) };
  });
  socket.on('close', () => events.onClosed(failure, isLoginRejected));
  socket.setTimeout(IDLE_TIMEOUT_MS, () => {
    if (isReady && !events.hasPendingRequests()) return;
    failure = { message: `no reply within ${IDLE_TIMEOUT_MS / 1000} s` };
    socket.destroy();
  });
  // A server at its connection limit accepts and then closes. A reply to the probe proves this connection is usable.
  socket.write(`${loginProbe(access.login)}\r\n`);
  return {
    send: (text) => socket.write(text, 'latin1'),
    destroy: () => socket.destroy(),
  };
}
