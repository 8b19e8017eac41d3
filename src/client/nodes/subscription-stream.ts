/**
 * The connection of a subscription that cannot share one (`shared-streams.ts`): sends a `follow` request, and resends
 * it to the next node after every failure.
 */
import type { RaftkvError } from '../../base/errors.ts';
import type { Connection } from './connection.ts';
import type { Endpoint } from './endpoints.ts';
import { connectionError, ERROR_REPLY, isDenial, permissionDeniedError, unreachableError } from './outcomes.ts';
import type { NodePool } from './pool.ts';
import type { Reply } from './reply-reader.ts';
import { NodeSelector } from './selector.ts';

export interface StreamEvents {
  /** Returns the request without its line break. It resumes from the last position received. */
  createRequest(): string;
  /** The request has been sent, so `requestSync` works now. */
  onSubscribed(): void;
  onLine(reply: Reply): void;
  /** The connection was lost, or an attempt to connect has failed. The stream keeps retrying. */
  onDisconnected(error: RaftkvError): void;
  /** The user may not read the items. The node sends nothing more, so the stream must be closed. */
  onDenied(error: RaftkvError): void;
}

/** Twice the interval of a node's heartbeats on an idle subscription. */
export const HEARTBEAT_TIMEOUT_MS = 10_000;

export class SubscriptionStream {
  readonly #events: StreamEvents;
  readonly #selector: NodeSelector;
  #currentConnection: {
    readonly node: Endpoint;
    readonly connection: Connection<string>;
    isSubscribed: boolean;
  } | null = null;
  #isClosed = false;

  constructor(pool: NodePool, events: StreamEvents) {
    this.#events = events;
    this.#selector = new NodeSelector(pool, {
      onRetry: () => this.#connect(),
      onConnectFailed: events.onDisconnected,
      onNodeFailed: (node, reason) => {
        if (this.#currentConnection?.node === node) this.#failOver(unreachableError(reason));
      },
      onMisconfigured: (error) => this.#failOver(error),
    });
    this.#connect();
  }

  /** Asks the node to send everything up to now. Does nothing while disconnected: repeat it in `onSubscribed`. */
  requestSync(): void {
    const current = this.#currentConnection;
    if (current?.isSubscribed && current.connection.isOpen) current.connection.send('', Buffer.from('mn\r\n'));
  }

  /** Declares that the node has sent everything requested, so only heartbeats are due. */
  markCaughtUp(): void {
    this.#currentConnection?.connection.markStreamIdle();
    this.#selector.recordSuccess();
  }

  close(): void {
    this.#isClosed = true;
    this.#selector.close();
    this.#currentConnection?.connection.destroy();
    this.#currentConnection = null;
  }

  #connect(): void {
    const node = this.#isClosed ? null : this.#selector.select();
    if (node === null) return;
    const connection: Connection<string> = this.#selector.connect<string>(
      node,
      {
        onReady: () => {
          current.isSubscribed = true;
          connection.send('', Buffer.from(`${this.#events.createRequest()}\r\n`));
          this.#events.onSubscribed();
        },
        hasMoreLines: (_, reply) => {
          if (isDenial(reply.line)) this.#events.onDenied(permissionDeniedError(reply.line));
          else if (ERROR_REPLY.test(reply.line)) connection.fail(`the node answered "${reply.line}"`);
          else this.#events.onLine(reply);
          // After `MN`, the stream counts as the response to that `mn`, which keeps the request queue from growing.
          return reply.line !== 'MN';
        },
        onTimeout: () => connection.fail(`no heartbeat within ${HEARTBEAT_TIMEOUT_MS} ms`),
        onClosed: (info) => {
          if (this.#currentConnection === current) this.#failOver(connectionError(info));
        },
      },
      HEARTBEAT_TIMEOUT_MS,
    );
    const current = { node, connection, isSubscribed: false };
    this.#currentConnection = current;
  }

  #failOver(error: RaftkvError): void {
    const current = this.#currentConnection;
    this.#currentConnection = null;
    if (current !== null) this.#selector.moveOnFrom(current.node, error, true);
    current?.connection.destroy();
    this.#events.onDisconnected(error);
    if (current !== null) this.#connect();
  }
}
