/** A sender's two connections, one for reads and one for writes. Both go to the same node, and fail over together. */
import type { RaftkvError } from '../../base/errors.ts';
import type { CloseInfo, Connection } from './connection.ts';
import type { Endpoint } from './endpoints.ts';
import type { NodePool } from './pool.ts';
import type { Reply } from './reply-reader.ts';
import { NodeSelector } from './selector.ts';

/** A request that the client sends on its own behalf, to manage its session or to probe for transactions. */
export type HandshakeRequest = 'session' | 'session end' | 'begin' | 'abort';

/** The overview in `failover.ts` has the transitions. */
type ChannelState =
  /** Connecting, logging in, or checking the node's cluster id. */
  | 'dialing'
  /** Waiting for the response to `begin`, which shows whether the node supports transactions. */
  | 'probing'
  /** Waiting for the response to `session`, which opens or resumes the session. */
  | 'resuming'
  /** Waiting to retry `session`, because the disks are full. */
  | 'awaiting-space'
  /** Calls may be sent. */
  | 'ready'
  /** Waiting for the response to `session end`. */
  | 'ending';

/** A connection, and the state of its handshake. */
export interface Channel<Call> {
  readonly name: 'reads' | 'writes';
  readonly node: Endpoint;
  readonly connection: Connection<Call | HandshakeRequest>;
  state: ChannelState;
  /** Whether the node has accepted a `begin`. Otherwise it might execute a transaction's commands one by one. */
  hasTransactions: boolean;
  /** When to request a session again, if none was available. */
  sessionRetryAtMs: number;
  /** Writes that wait for capacity in the session, and the calls after them. */
  readonly queue: Set<Call>;
}

interface ChannelEvents<Call> {
  /** The node responds, and belongs to the same cluster as the others. */
  onConnected(channel: Channel<Call>): void;
  onReply(channel: Channel<Call>, request: Call | HandshakeRequest, reply: Reply): void;
  /** Whether the response continues after this line. `onReply` receives the whole response. */
  hasMoreLines(request: Call | HandshakeRequest, line: string): boolean;
  /** A response has timed out. The connection stays open, because it may still arrive. */
  onTimeout(channel: Channel<Call>, reason: string): void;
  /** The current node has failed a health check. */
  onNodeFailed(channel: Channel<Call>, reason: string): void;
  onClosed(channel: Channel<Call>, info: CloseInfo): void;
  /** `dial` failed earlier, and may succeed now. */
  onRetry(): void;
  /** Retrying is unlikely to help: the login was refused, or the nodes belong to different clusters. */
  onFatalError(error: RaftkvError): void;
}

export class Channels<Call> {
  /** Each channel is null until it is needed, and after `switchNode`. Only this class assigns them. */
  reads: Channel<Call> | null = null;
  writes: Channel<Call> | null = null;
  readonly selector: NodeSelector;
  readonly #events: ChannelEvents<Call>;
  readonly #drainTimeoutMs: number;
  /** Includes connections to earlier nodes that have not closed yet. */
  readonly #connections = new Set<Channel<Call>['connection']>();
  #onAllClosed = () => {};

  constructor(pool: NodePool, events: ChannelEvents<Call>) {
    this.#events = events;
    this.#drainTimeoutMs = pool.settings.timeoutMs;
    this.selector = new NodeSelector(pool, {
      onRetry: events.onRetry,
      onConnectFailed: (error) => {
        if (error.code === 'ACCESS_REFUSED') events.onFatalError(error);
      },
      onNodeFailed: (node, reason) => {
        const channel = this.current;
        if (channel?.node === node) events.onNodeFailed(channel, reason);
      },
      onClusterMismatch: events.onFatalError,
    });
  }

  /** Either channel to the current node. */
  get current(): Channel<Call> | null {
    return this.writes ?? this.reads;
  }

  /** Opens a channel. Returns false if that has to wait for `onRetry`. */
  dial(name: Channel<Call>['name']): boolean {
    const node = this.current?.node ?? this.selector.select();
    if (node !== null) this.#open(name, node);
    return node !== null;
  }

  /** Forgets a connection that the node closed for being idle. */
  forgetIdleChannel(channel: Channel<Call>): void {
    if (this[channel.name] === channel) this[channel.name] = null;
  }

  /**
   * Retires both channels and moves on to the next node. The `busy` connections stay open for up to one call timeout,
   * because responses may still arrive.
   */
  switchNode(reason: string, isFailure: boolean, busy: ReadonlySet<unknown>): void {
    const { reads, writes, current } = this;
    if (current !== null) this.selector.moveOnFrom(current.node, reason, isFailure);
    this.reads = null;
    this.writes = null;
    for (const channel of [reads, writes]) {
      if (channel === null || !this.#connections.has(channel.connection)) continue;
      if (busy.has(channel.connection)) channel.connection.drain(this.#drainTimeoutMs);
      else channel.connection.destroy();
    }
  }

  /** Resolves when all sockets are closed. */
  close(): Promise<void> {
    this.selector.close();
    // Retire both channels, so that late events from their connections have no effect.
    this.reads = null;
    this.writes = null;
    for (const connection of this.#connections) connection.destroy();
    return new Promise((resolve) => {
      this.#onAllClosed = resolve;
      if (this.#connections.size === 0) resolve();
    });
  }

  #open(name: Channel<Call>['name'], node: Endpoint): void {
    const events = this.#events;
    /** The lines received so far of a multi-line response. */
    let before: Reply[] = [];
    const connection = this.selector.connect<Call | HandshakeRequest>(node, {
      onReady: () => {
        if (this[name] === channel) events.onConnected(channel);
      },
      hasMoreLines: (request, reply) => {
        const hasMoreLines = events.hasMoreLines(request, reply.line);
        if (hasMoreLines) before.push(reply);
        return hasMoreLines;
      },
      onReply: (request, reply) => {
        const whole = before.length === 0 ? reply : { ...reply, before };
        before = [];
        events.onReply(channel, request, whole);
      },
      onTimeout: (reason) => events.onTimeout(channel, reason),
      onClosed: (info) => {
        this.#connections.delete(connection);
        events.onClosed(channel, info);
        if (this.#connections.size === 0) this.#onAllClosed();
      },
    });
    const channel: Channel<Call> = {
      name,
      node,
      connection,
      state: 'dialing',
      hasTransactions: false,
      sessionRetryAtMs: Number.POSITIVE_INFINITY,
      queue: new Set(),
    };
    this.#connections.add(connection);
    this[name] = channel;
  }
}
