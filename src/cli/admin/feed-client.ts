import type { IncomingMessage } from 'node:http';
import { setTimeout as pause } from 'node:timers/promises';
import { hostAndPort } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { ClusterView } from '../../server/feed/types.ts';
import { isBody, type OperatorAccess, requestChecked } from './admin-client.ts';
import { createIdleTimeout } from './idle-timeout.ts';
import {
  type AdminAddress,
  type FailedNode,
  failureOf,
  isDenied,
  isLoginRefusal,
  NOT_A_NODE,
  NodeFailure,
} from './node-failure.ts';
import { isFinalOnAdminPorts } from './refused-login.ts';

/**
 * Subscribes to the cluster views that a node publishes at `GET /events`. If the node fails or goes idle, the client
 * moves on to the next one; after all nodes have failed, it pauses briefly and starts over.
 */
export type FeedEvent =
  | { readonly kind: 'view'; readonly view: ClusterView }
  /** `node` is not responding. `hasUntriedNodes`: some other node has not failed since the last view. */
  | (FailedNode & { readonly kind: 'lost'; readonly hasUntriedNodes: boolean });

/** Idle time after which the client fails over to the next node. Nodes send an event every second. */
const IDLE_TIMEOUT_MS = 3_000;
/** Pause before starting over once every node has failed. */
const RETRY_DELAY_MS = 500;
/** Larger than the serialized view of the largest possible cluster. */
const EVENT_LENGTH_MAX = 8 * 1024 * 1024;

/**
 * Yields cluster views and connection failures until `signal` is aborted.
 * @param nodes the nodes to try, in order
 * @throws RaftkvError ACCESS_REFUSED
 */
export async function* subscribeToFeed(
  access: OperatorAccess,
  nodes: readonly AdminAddress[],
  signal: AbortSignal,
  clock?: Clock,
): AsyncGenerator<FeedEvent> {
  let failures = 0;
  for (let attempt = 0; !signal.aborted; attempt++) {
    const node = nodes[attempt % nodes.length];
    if (node === undefined) return;
    const idleTimeout = createIdleTimeout(IDLE_TIMEOUT_MS, clock);
    let failure = new NodeFailure('silent', 'it closed the connection');
    try {
      const timeout = { msMax: IDLE_TIMEOUT_MS, signal: AbortSignal.any([signal, idleTimeout.signal]) };
      const response = await requestChecked(access, node, { path: '/events', ...timeout }, timeout);
      for await (const view of readViews(response)) {
        idleTimeout.reset();
        failures = 0;
        yield { kind: 'view', view };
      }
    } catch (error) {
      // The error from an aborted request does not include the abort reason.
      failure = failureOf(idleTimeout.signal.aborted ? idleTimeout.signal.reason : error, IDLE_TIMEOUT_MS);
    } finally {
      idleTimeout.end();
    }
    if (signal.aborted) return;
    if (isLoginRefusal(failure) ? await isFinalOnAdminPorts(access, node, nodes) : isDenied(failure.kind))
      throw new RaftkvError(
        'ACCESS_REFUSED',
        `${hostAndPort(node.host, node.adminPort)}: ${failure.message}`,
        failure.body?.remedy,
      );
    failures++;
    yield { kind: 'lost', node, failure, hasUntriedNodes: failures < nodes.length };
    if (failures % nodes.length === 0) await pause(RETRY_DELAY_MS);
  }
}

/** Parses the server-sent events. Every event that a node sends is a cluster view. */
async function* readViews(response: IncomingMessage): AsyncGenerator<ClusterView> {
  if (!response.headers['content-type']?.startsWith('text/event-stream')) throw new Error(NOT_A_NODE);
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) {
    text += chunk;
    if (text.length > EVENT_LENGTH_MAX) throw new Error('an event is too large');
    const events = text.split('\n\n');
    text = events.pop() ?? '';
    for (const event of events) {
      const [, data] = /^data: (.*)$/m.exec(event) ?? [];
      if (data === undefined) continue;
      const view: unknown = JSON.parse(data);
      if (!isBody<ClusterView>(view, 'seenBy', 'nodes')) throw new Error(NOT_A_NODE);
      yield view;
    }
  }
}
