import { hostAndPort } from '../../base/addresses.ts';
import { type ErrorReason, RaftkvError } from '../../base/errors.ts';
import { failureError, isDenial, isNodeFailure } from '../../client/nodes/outcomes.ts';
import { PERMISSION_DENIED_PREFIX } from '../../memcached/reply-texts.ts';
import { keyText } from '../terminal/output.ts';
import { isUnsupported } from './listing.ts';
import { type Mistake, mistakeOf, TOO_OLD, UPGRADE_REMEDY, unreachableError } from './node-failure.ts';
import { isFinalOnClientPorts } from './refused-login.ts';
import {
  ConnectionError,
  connectServer,
  NODE_REMEDIES,
  type ServerAccess,
  type TextConnection,
} from './text-connection.ts';

/** Runs a read-only task on the client port of the first node that can complete it. */

/** How long a frozen node may delay a command. */
const CONNECT_TIMEOUT_MS = 5_000;

/**
 * Calls `use` with a connection to one node after another, until a call does not fail with PEER_UNREACHABLE.
 * @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, WRONG_CLUSTER, TLS_REFUSED; any other error of `use`
 */
export async function withAnyNode<T>(
  nodes: readonly ServerAccess[],
  use: (server: TextConnection) => Promise<T>,
): Promise<T> {
  const failures: string[] = [];
  let reason: ErrorReason | undefined;
  let mistake: Mistake | undefined;
  let wasReached = false;
  for (const node of nodes) {
    let server: TextConnection | undefined;
    try {
      server = await connectNode(node, nodes);
      return await use(server);
    } catch (error) {
      if (!(error instanceof RaftkvError) || error.code !== 'PEER_UNREACHABLE') throw error;
      const endpoint = hostAndPort(node.address.host, node.address.port);
      reason ??= error.reason;
      mistake ??= mistakeOf(error);
      wasReached ||= server !== undefined || reason !== undefined;
      failures.push(`  ${error instanceof ConnectionError ? '' : `${endpoint}: `}${error.message}`);
    } finally {
      server?.close();
    }
  }
  if (mistake && !wasReached) throw unreachableError(failures.join('\n'), mistake);
  const message = `no node could complete the request:\n${failures.join('\n')}`;
  throw failureError('PEER_UNREACHABLE', { message, reason }, NODE_REMEDIES.connection);
}

/**
 * Connects to one of the configured `nodes`. If it refuses a login that the others accept, it counts as unreachable.
 * @throws RaftkvError see `connectServer`
 */
export async function connectNode(
  node: ServerAccess,
  nodes: readonly ServerAccess[] = [node],
): Promise<TextConnection> {
  try {
    return await connectInTime(node);
  } catch (error) {
    const isRefused = error instanceof RaftkvError && error.code === 'ACCESS_REFUSED';
    if (!isRefused || (await isFinalOnClientPorts(node, nodes))) throw error;
    throw new ConnectionError('PEER_UNREACHABLE', error.message);
  }
}

async function connectInTime(node: ServerAccess): Promise<TextConnection> {
  const timeout = new AbortController();
  const timer = setTimeout(() => timeout.abort(), CONNECT_TIMEOUT_MS);
  try {
    return await connectServer(node, { signal: timeout.signal });
  } catch (error) {
    if (!timeout.signal.aborted) throw error;
    const endpoint = hostAndPort(node.address.host, node.address.port);
    throw new ConnectionError('PEER_UNREACHABLE', `${endpoint} did not respond within ${CONNECT_TIMEOUT_MS / 1000} s`);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Creates the error for an unexpected reply line. Its code is PEER_UNREACHABLE if another node may do better.
 * @param deniedRemedy what to do if the user lacks a permission
 */
export function replyError(line: string, deniedRemedy: string): RaftkvError {
  const text = keyText(line);
  if (isDenial(line))
    return new RaftkvError('ACCESS_REFUSED', text.slice(text.indexOf(PERMISSION_DENIED_PREFIX)), deniedRemedy);
  if (isUnsupported(line))
    return new RaftkvError('REQUEST_REFUSED', `${TOO_OLD}: it replied "${text}"`, UPGRADE_REMEDY);
  return new RaftkvError(isNodeFailure(line) ? 'PEER_UNREACHABLE' : 'REQUEST_REFUSED', `the node replied "${text}"`);
}
