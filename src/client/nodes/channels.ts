import type { RaftkvError } from '../../base/errors.ts';
import { type ClientSettings, type Connection, type NodeAddress, openConnection } from './connection.ts';
import type { Reply } from './reply-reader.ts';
import type { ClusterCheck } from './same-cluster.ts';

/** A request that the client sends on its own behalf, to manage its session or to probe for transactions. */
export type HandshakeRequest = 'session' | 'begin' | 'abort';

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
  | 'ready';

/** One of the two connections to the current node. */
export interface Channel<Call> {
  readonly name: 'reads' | 'writes';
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
  /** A response is overdue. The connection stays open, because it may still arrive. */
  onUnresponsive(channel: Channel<Call>, reason: string): void;
  onClosed(channel: Channel<Call>, reason: string, isLoginRefused: boolean): void;
  /** The backoff, during which `dial` does nothing, is over. */
  onRetry(): void;
  /** The nodes belong to different clusters. */
  onClusterMismatch(error: RaftkvError): void;
}

/** The backoff after all nodes have failed in a row. */
const RETRY_DELAY_MS = 100;

/** Chooses the current node and owns the connections to it. */
export class Channels<Call> {
  /** Each channel is null until it is needed, and after `switchNode`. Only this class assigns them. */
  reads: Channel<Call> | null = null;
  writes: Channel<Call> | null = null;
  lastFailure = 'no node has answered yet';
  readonly #settings: ClientSettings;
  readonly #check: ClusterCheck;
  readonly #events: ChannelEvents<Call>;
  readonly #leaveCheck: () => void;
  /** Includes connections to earlier nodes that have not closed yet. */
  readonly #connections = new Set<Channel<Call>['connection']>();
  #nodeIndex: number;
  #consecutiveFailures = 0;
  #onAllClosed = () => {};
  #cancelBackoff: (() => void) | null = null;

  constructor(settings: ClientSettings, check: ClusterCheck, events: ChannelEvents<Call>) {
    this.#settings = settings;
    this.#check = check;
    this.#events = events;
    // Clients that start together should not all choose the same node.
    this.#nodeIndex = Math.floor(settings.random() * settings.nodes.length);
    this.#leaveCheck = check.join(events.onClusterMismatch);
  }

  /** Connects to the current node, or backs off if all nodes have failed in a row. */
  dial(name: Channel<Call>['name']): void {
    const { nodes, clock } = this.#settings;
    if (this.#cancelBackoff !== null) return;
    if (this.#consecutiveFailures >= nodes.length) {
      this.#consecutiveFailures = 0;
      this.#cancelBackoff = clock.after(RETRY_DELAY_MS, () => {
        this.#cancelBackoff = null;
        this.#events.onRetry();
      });
      return;
    }
    const address = nodes[this.#nodeIndex % nodes.length];
    if (address !== undefined) this.#open(name, address);
  }

  recordSuccess(): void {
    this.#consecutiveFailures = 0;
  }

  /** Forgets a connection that the node closed for being idle. */
  forget(channel: Channel<Call>): void {
    if (this[channel.name] === channel) this[channel.name] = null;
  }

  /**
   * Makes the next node the current one. The `busy` connections stay open for up to one call timeout, because responses
   * may still arrive. Only a failure counts toward the backoff.
   */
  switchNode(reason: string, isFailure: boolean, busy: ReadonlySet<unknown>): void {
    const retired = [this.reads, this.writes];
    this.lastFailure = reason;
    this.#nodeIndex++;
    if (isFailure) this.#consecutiveFailures++;
    this.reads = null;
    this.writes = null;
    for (const channel of retired) {
      if (channel === null || !this.#connections.has(channel.connection)) continue;
      if (busy.has(channel.connection)) channel.connection.finish(this.#settings.timeoutMs);
      else channel.connection.destroy();
    }
  }

  /** Closes all connections except `kept`. Resolves when that one is closed too. */
  close(kept: Channel<Call>['connection'] | null): Promise<void> {
    this.#cancelBackoff?.();
    this.#leaveCheck();
    // Retire both channels, so that late events from their connections have no effect.
    this.reads = null;
    this.writes = null;
    for (const connection of this.#connections) if (connection !== kept) connection.destroy();
    if (this.#connections.size === 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#onAllClosed = resolve;
    });
  }

  #open(name: Channel<Call>['name'], address: NodeAddress): void {
    const events = this.#events;
    /** The lines received so far of a multi-line response. */
    let before: Reply[] = [];
    const connection = openConnection<Call | HandshakeRequest>(address, this.#settings, {
      onReady: (cluster) => {
        this.#check.enter(address, cluster, () => {
          if (this[name] === channel && connection.isOpen) events.onConnected(channel);
        });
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
      onSilent: (reason) => events.onUnresponsive(channel, reason),
      onClosed: (reason, refusal) => {
        this.#connections.delete(connection);
        events.onClosed(channel, reason, refusal !== null);
        if (this.#connections.size === 0) this.#onAllClosed();
      },
    });
    const channel: Channel<Call> = {
      name,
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
