/**
 * One connection to one node: the greeting and login, request pipelining, and timeouts. It knows nothing about other
 * nodes, and never reconnects.
 */
import { type LookupFunction, Socket } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import { type Clock, defer } from '../../base/clock.ts';
import { type ErrorReason, previewValue, type RaftkvError, reasonOf } from '../../base/errors.ts';
import { NODE_HAS_STOPPED, UNAUTHENTICATED } from '../../memcached/reply-texts.ts';
import {
  asOperator,
  type ClusterIdentity,
  type ClusterNotice,
  GREETING,
  GREETING_REPLY,
  isClusterNotice,
  LOGIN_GREETING,
  type NodeAddress,
  parseClusterNotice,
} from './greeting.ts';
import { describeReply, type Failure, reasonOfReply } from './outcomes.ts';
import { createReplyReader, type Reply } from './reply-reader.ts';
import { findTlsMistake, isHangUp, openSocket, type TlsMistake, type TlsSettingNames } from './socket.ts';
import { IdleTimer } from './timers.ts';
import type { PacedHandshake, TlsPacing } from './tls-pacing.ts';

export type { NodeAddress };

/** Receives a client's connection events. Nodes are given as `host:port`. */
export interface ClientObserver {
  /** The client has connected to a node, for the first time or after losing it. */
  onConnect(node: string): void;
  /** The client has connected to `to` after losing `from`. */
  onFailover(from: string, to: string, reason: string): void;
  /** A node is unreachable, refuses the login, or belongs to another cluster. The client keeps retrying. */
  onError(error: RaftkvError): void;
  /** The client has adopted a new cluster id. */
  onRestore?(node: string, previousClusterId: string, clusterId: string): void;
}

/** How a client reaches the nodes of its cluster. */
export interface ClientSettings {
  readonly nodes: readonly NodeAddress[];
  /** Whether to learn the addresses of other members. */
  readonly discovery?: boolean;
  /** Whether to use the connections that nodes reserve for `raftkv` commands. */
  readonly isOperator?: boolean;
  /** The name of the intended cluster; by default, that of the first node used. */
  readonly clusterName?: string | undefined;
  /** If set, a connection to a node with another cluster id fails. */
  readonly requiredClusterId?: string;
  /** A function is called for each connection, as is that of `login`. */
  readonly tls: ConnectionOptions | (() => Promise<ConnectionOptions>) | null;
  /** For error messages, if the user has not set `tls` as an option of the library. */
  readonly tlsSettingNames?: TlsSettingNames | undefined;
  /** `user password`, or null for none. It is sent only to nodes that require a login. */
  readonly login: string | (() => Promise<string>) | null;
  /** Called with a login that a node has refused. True means that `login` now gives another, so calls can retry. */
  readonly switchLogin?: (refused: string) => boolean;
  /** The longest time to wait for a response before failing over. */
  readonly nodeTimeoutMs: number;
  /** The timeout of a call, including all retries. */
  readonly timeoutMs: number;
  /** How long to wait for a response before starting a health check. `PROBE_DELAY_MS` by default. */
  readonly probeDelayMs?: number;
  readonly clock: Clock;
  /** Returns a number in [0, 1), to choose the first node and to add jitter. */
  readonly random: () => number;
  /** Set by the pool, for all of its connections. */
  readonly tlsPacing?: TlsPacing;
  readonly observer?: ClientObserver;
  /** Replaces the system's resolver. */
  readonly lookup?: LookupFunction;
  /** Replaces the system's network, including name resolution and TLS. */
  readonly dial?: (address: NodeAddress) => Socket;
}

/** Where to connect. */
export interface Destination {
  readonly address: NodeAddress;
  /** Identifies the node in messages and events. */
  readonly label: string;
  readonly lookup: LookupFunction;
}

/** The message includes the node's label. */
export interface CloseInfo extends Failure {
  readonly cause:
    | 'closed-by-client'
    | 'failed'
    /** The server closed the connection without sending anything. */
    | 'hung-up'
    | TlsMistake['kind']
    | 'not-raftkv'
    /** The node answered the greeting with an error, for example because it has too many connections. */
    | 'rejected'
    | 'login-refused';
}

export interface ConnectionEvents<Request> {
  /** Whether a response may take much longer than a probe although the connection works. */
  readonly waitsForDisk?: boolean;
  /** Whether the link has lately been so slow that the oldest request may not have reached the node yet. */
  mayStillBeSending?(): boolean;
  /** The node has answered the greeting. */
  onReady(cluster: ClusterIdentity): void;
  /** `clusterNotice` has changed since `onReady`. */
  onClusterNotice?(notice: ClusterNotice): void;
  /** Receives each line of a response, and returns whether more follow. `onReply` receives only the last line. */
  hasMoreLines?(request: Request, reply: Reply): boolean;
  onReply?(request: Request, reply: Reply): void;
  /** The connection has now waited longer than the probe delay for a response, or has stopped doing so. */
  onSlowChange?(isSlow: boolean): void;
  /** Reports on a sample of the requests: one at a time is timed. */
  onResponseTime?(responseMs: number): void;
  /** A response has timed out. The connection stays open, because the response may still arrive. */
  onTimeout?(reason: string): void;
  /** `destroy` was called, possibly after `onClosed`. */
  onDestroy?(): void;
  /** The last event of the socket. Pending requests get no response. */
  onClosed(info: CloseInfo): void;
}

/** Far above normal latency, and short enough to complete a failover in under a second. */
export const PROBE_DELAY_MS = 250;
/** TCP keepalive detects a machine that has disappeared while a stream is idle. */
const KEEPALIVE_DELAY_MS = 10_000;
/** A larger request may still be on its way when a probe is answered, and sending it again would only delay it. */
const SMALL_REQUEST_BYTES_MAX = 16 * 1024;
/** Answered requests are removed from the queue in batches, because each removal moves all the others. */
const COMPLETED_REQUESTS_KEPT_MAX = 1024;

/**
 * Requests must wait until the node has answered the greeting. A node at its connection limit accepts a connection and
 * then closes it, which would leave the outcome of an earlier request unknown.
 */
export class Connection<Request> {
  readonly #destination: Destination;
  readonly #settings: ClientSettings;
  readonly #events: ConnectionEvents<Request>;
  #socket: Socket;
  readonly #readReplies = createReplyReader();
  readonly #greetingTimer: IdleTimer;
  readonly #responseTimer: IdleTimer;
  readonly #slowResponseTimer: IdleTimer;
  readonly #handshake: PacedHandshake | undefined;
  #isTcpConnected = false;
  #state: 'greeting' | 'logging-in' | 'ready' | 'draining' = 'greeting';
  #clusterNotice: ClusterNotice | null = null;
  /** The pending requests, oldest first, start at `#firstPendingIndex`. */
  #requests: Request[] = [];
  #firstPendingIndex = 0;
  /** The number of responses up to and including that of the timed request; 0 if none is timed. */
  #responsesUntilTimed = 0;
  #timedSinceMs = 0;
  #isSlow = false;
  /** Null until the server has sent something. */
  #receivedAtMs: number | null = null;
  #silentSinceMs = 0;
  #mayBeDropped = false;
  #hasAnswered = false;
  #hasCertificate = false;
  #sentLogin = '';
  #isStreamIdle = false;
  #closeInfo: CloseInfo | null = null;
  #cancelDrainTimeout = () => {};
  #isCorked = false;
  readonly #flush = () => {
    if (this.#isCorked) this.#socket.uncork();
    this.#isCorked = false;
  };

  /** `responseTimeoutMs` applies after the greeting. */
  constructor(
    destination: Destination,
    settings: ClientSettings,
    events: ConnectionEvents<Request>,
    responseTimeoutMs = settings.nodeTimeoutMs,
  ) {
    const { clock, tls, tlsPacing, nodeTimeoutMs, probeDelayMs = PROBE_DELAY_MS } = settings;
    this.#destination = destination;
    this.#settings = settings;
    this.#events = events;
    const greetingMs = tlsPacing?.connectTimeoutMs(nodeTimeoutMs) ?? nodeTimeoutMs;
    this.#greetingTimer = new IdleTimer(clock, greetingMs, () => this.fail(`no answer within ${greetingMs} ms`));
    this.#responseTimer = new IdleTimer(clock, responseTimeoutMs, () =>
      events.onTimeout?.(`${destination.label} does not answer`),
    );
    this.#slowResponseTimer = new IdleTimer(clock, probeDelayMs, () => this.#setSlow(true));
    const onProgress = () => {
      this.#setSlow(false);
      this.#resetTimers();
    };
    this.#handshake = tls === null ? undefined : tlsPacing?.enqueue(destination.label, onProgress);
    const turn = this.#handshake?.turn;
    if (typeof tls === 'function' || turn) {
      const load = async () => (await Promise.all([typeof tls === 'function' ? tls() : tls, turn]))[0];
      // An unconnected socket lets the connection time out or be closed while it waits for its options and its turn.
      this.#socket = new Socket().on('close', () => this.#handleClose());
      void this.#withLoaded('tls', load, (options) => {
        this.#socket = this.#open(options);
      });
    } else {
      try {
        this.#socket = this.#open(tls);
      } catch (error) {
        this.#handshake?.end('unreachable');
        throw error;
      }
    }
    this.#resetTimers();
  }

  /** The latest one; null until the node has sent one. */
  get clusterNotice(): ClusterNotice | null {
    return this.#clusterNotice;
  }

  /** Whether the connection was idle until the request that it is waiting for, so a NAT may have forgotten it. */
  get mayBeDropped(): boolean {
    return this.#mayBeDropped;
  }

  get mayStillBeSending(): boolean {
    return this.#events.mayStillBeSending?.() ?? false;
  }

  /** When the latest response arrived. */
  get receivedAtMs(): number {
    return this.#receivedAtMs ?? 0;
  }

  /** Since when the connection has waited for data. During `onReply`, that is the wait which has just ended. */
  get silentSinceMs(): number {
    return this.#silentSinceMs;
  }

  get oldestRequest(): Request | undefined {
    return this.#requests[this.#firstPendingIndex];
  }

  get isInTlsHandshake(): boolean {
    return this.#handshake !== undefined && this.#receivedAtMs === null;
  }

  /** Becomes false as soon as either side has closed the connection, which is before `onClosed`. */
  get isOpen(): boolean {
    return !this.#socket.destroyed && !this.#socket.readableEnded;
  }

  get pendingCount(): number {
    return this.#requests.length - this.#firstPendingIndex;
  }

  /** Only after `onReady`, and while `isOpen`. Requests are pipelined, and responses arrive in the same order. */
  send(request: Request, bytes: Buffer): void {
    const socket = this.#socket;
    const wasIdle = !this.#isAwaitingResponse();
    if (wasIdle || this.#isStreamIdle) this.#mayBeDropped = this.#hasBeenIdle();
    if (bytes.length > SMALL_REQUEST_BYTES_MAX) this.#mayBeDropped = false;
    this.#requests.push(request);
    // A stream keeps one request pending, which the response to the next one completes.
    if (this.#responsesUntilTimed === 0 || this.#isStreamIdle) {
      this.#responsesUntilTimed = this.#isStreamIdle ? 1 : this.pendingCount;
      this.#timedSinceMs = this.#settings.clock.monotonicMs();
    }
    // A system call costs more than a request. While the node is busy with earlier requests anyway, collect those of
    // the whole event loop iteration: in a server, each comes from another callback.
    if (socket.writableCorked === 0) {
      socket.cork();
      this.#isCorked = true;
      if (wasIdle || this.#isStreamIdle) defer(this.#flush);
      else this.#settings.clock.endOfIteration(this.#flush);
    }
    socket.write(bytes);
    // On a slow link, a full packet takes longer than a probe. The connection would be taken for dropped, and the whole
    // burst resent. Alone, the first request is answered in time.
    if (wasIdle && this.#mayBeDropped && this.#events.waitsForDisk) this.#flush();
    if (this.#isStreamIdle) this.#slowResponseTimer.restart();
    this.#isStreamIdle = false;
    if (wasIdle) this.#resetTimers();
  }

  /** Declares that a streaming response has caught up: until the next `send`, silence does not count as slow. */
  markStreamIdle(): void {
    this.#isStreamIdle = true;
    this.#slowResponseTimer.pause();
  }

  /** Call from `onTimeout`, to be called again if the silence lasts as long once more. */
  extendTimeout(): void {
    this.#responseTimer.restart();
  }

  /** Closes the connection when all responses have arrived, or after `timeoutMs`. */
  drain(timeoutMs: number): void {
    if (this.#closeInfo !== null || !this.#isReady() || !this.#isAwaitingResponse()) {
      this.destroy();
      return;
    }
    this.#state = 'draining';
    this.#slowResponseTimer.stop();
    this.#setSlow(false);
    this.#cancelDrainTimeout = this.#settings.clock.after(timeoutMs, () => this.destroy());
  }

  destroy(): void {
    this.#close('closed-by-client', 'the client closed the connection');
    this.#events.onDestroy?.();
  }

  /** Closes the connection because the node has failed. */
  fail(reason: string): void {
    this.#close('failed', reason);
  }

  /** Lets the process exit while the connection is open. */
  unref(): void {
    this.#socket.unref();
  }

  #open(tls: ConnectionOptions | null): Socket {
    const { dial, login, isOperator } = this.#settings;
    this.#hasCertificate = (tls?.cert ?? tls?.pfx) !== undefined;
    const greeting = login === null ? GREETING : LOGIN_GREETING;
    const socket = dial?.(this.#destination.address) ?? openSocket(this.#destination, tls);
    socket.setNoDelay(true);
    socket.once('connect', () => {
      this.#isTcpConnected = true;
      socket.setKeepAlive(true, KEEPALIVE_DELAY_MS);
    });
    socket.on('data', (chunk) => this.#handleData(chunk));
    socket.on('error', (error) => this.#handleFailure(error));
    socket.on('close', () => this.#handleClose());
    // The socket buffers this until it has connected.
    socket.write(isOperator ? asOperator(greeting) : greeting);
    return socket;
  }

  /** An error fails only this connection: the files may be half replaced, and complete by the next attempt. */
  async #withLoaded<Value>(option: string, load: () => Promise<Value>, use: (value: Value) => void): Promise<void> {
    try {
      const value = await load();
      if (this.isOpen) use(value);
    } catch (error) {
      this.fail(`the ${option} function failed: ${error instanceof Error ? error.message : String(error)}`);
    }
  }

  #close(cause: CloseInfo['cause'], message: string, reason?: ErrorReason): CloseInfo {
    this.#closeInfo ??= { cause, message: `${this.#destination.label}: ${message}`, reason };
    for (const timer of [this.#greetingTimer, this.#responseTimer, this.#slowResponseTimer]) timer.stop();
    this.#cancelDrainTimeout();
    this.#handshake?.end(this.#isTcpConnected ? 'unanswered' : 'unreachable');
    this.#socket.destroy();
    this.#setSlow(false);
    return this.#closeInfo;
  }

  #handleClose(): void {
    this.#events.onClosed(this.#closeInfo ?? this.#handleFailure(null));
  }

  /** @param error null if the server has closed the connection without one */
  #handleFailure(error: Error | null): CloseInfo {
    const message = error?.message ?? 'the node closed the connection';
    if (this.#receivedAtMs !== null) return this.#close('failed', message);
    const mistake = findTlsMistake(this.#socket, error, this.#hasCertificate, this.#settings.tlsSettingNames);
    if (mistake !== null) return this.#close(mistake.kind, mistake.message);
    return this.#close(isHangUp(error) ? 'hung-up' : 'failed', message, reasonOf(error));
  }

  /** The requests that follow a greeting, and the next write for a slow disk, come without a pause. */
  #hasBeenIdle(): boolean {
    if (this.#hasAnswered && !this.#events.waitsForDisk) return true;
    const { clock, probeDelayMs = PROBE_DELAY_MS } = this.#settings;
    return clock.monotonicMs() - this.receivedAtMs >= probeDelayMs;
  }

  #isReady(): boolean {
    return this.#state === 'ready' || this.#state === 'draining';
  }

  #isAwaitingResponse(): boolean {
    return !this.#isReady() || this.#firstPendingIndex < this.#requests.length;
  }

  #resetTimers(): void {
    const isWaiting = this.#isAwaitingResponse();
    if (isWaiting) this.#silentSinceMs = this.#settings.clock.monotonicMs();
    if (!this.#isReady()) this.#greetingTimer.restart();
    else if (isWaiting) this.#responseTimer.restart();
    else this.#responseTimer.pause();
    if (isWaiting && !this.#isStreamIdle && this.#state !== 'draining') this.#slowResponseTimer.restart();
    else this.#slowResponseTimer.pause();
  }

  #setSlow(isSlow: boolean): void {
    if (this.#isSlow === isSlow) return;
    this.#isSlow = isSlow;
    this.#events.onSlowChange?.(isSlow);
  }

  #handleData(chunk: Buffer): void {
    // Jest's fake timers would never run the flush that `send` has scheduled.
    this.#flush();
    if (this.#receivedAtMs === null) this.#handshake?.end('answered');
    this.#receivedAtMs = this.#settings.clock.monotonicMs();
    this.#mayBeDropped = false;
    this.#setSlow(false);
    for (const reply of this.#parse(chunk)) {
      if (this.#socket.destroyed) return;
      if (isClusterNotice(reply.line)) this.#handleClusterNotice(parseClusterNotice(reply.line));
      else if (this.#isReady()) this.#handleReply(reply);
      else this.#handleGreetingReply(reply.line);
    }
    if (this.#state === 'draining' && !this.#isAwaitingResponse()) this.destroy();
    if (!this.#socket.destroyed) this.#resetTimers();
  }

  #parse(chunk: Buffer): Reply[] {
    try {
      return this.#readReplies(chunk);
    } catch (error) {
      this.fail(error instanceof Error ? error.message : String(error));
      return [];
    }
  }

  #handleGreetingReply(line: string): void {
    const { login, requiredClusterId } = this.#settings;
    // The password is sent only on request: a login is a `set`, so any other node would store it as an item.
    if (line === UNAUTHENTICATED && login !== null && this.#state === 'greeting') {
      this.#state = 'logging-in';
      if (typeof login === 'string') this.#logIn(login);
      else void this.#withLoaded('password', login, (loaded) => this.#logIn(loaded));
      return;
    }
    if (line === 'STORED' && this.#state === 'logging-in') return;
    const match = GREETING_REPLY.exec(line);
    // memcached answers the greeting too, but only a node sends a cluster notice before it.
    if (match === null || this.#clusterNotice === null) {
      this.#handleRejection(line);
      return;
    }
    const [, id = ''] = match;
    if (requiredClusterId && id !== requiredClusterId)
      this.fail(id === '' ? 'the node has not joined a cluster yet' : 'the node belongs to another cluster');
    else this.#becomeReady({ name: this.#clusterNotice.name, id });
  }

  #logIn(login: string): void {
    this.#sentLogin = login;
    this.#socket.write(`set login 0 0 ${Buffer.byteLength(login)}\r\n${login}\r\n${GREETING}`);
  }

  #handleRejection(line: string): void {
    const reason = reasonOfReply(line);
    const message = describeReply(line);
    if (reason !== undefined || line.startsWith('SERVER_ERROR')) this.#close('rejected', message, reason);
    else if (line.startsWith('CLIENT_ERROR'))
      this.#close(this.#settings.switchLogin?.(this.#sentLogin) ? 'rejected' : 'login-refused', message);
    else this.#close('not-raftkv', `the server is not a raftkv node: it answered ${previewValue(line)}`);
  }

  #becomeReady(cluster: ClusterIdentity): void {
    this.#state = 'ready';
    this.#greetingTimer.stop();
    this.#events.onReady(cluster);
  }

  #handleClusterNotice(notice: ClusterNotice): void {
    this.#clusterNotice = notice;
    if (this.#isReady()) this.#events.onClusterNotice?.(notice);
  }

  #handleReply(reply: Reply): void {
    // The last line from a node that shuts down. It has executed none of the requests that are still unanswered.
    if (reply.line === NODE_HAS_STOPPED) {
      const unprocessed = this.#requests.slice(this.#firstPendingIndex);
      this.#requests = [];
      this.#firstPendingIndex = 0;
      this.fail('the node has stopped');
      for (const request of unprocessed) this.#events.onReply?.(request, reply);
      return;
    }
    const request = this.oldestRequest;
    if (request === undefined) {
      this.fail(`the node sent "${reply.line}" without a request`);
      return;
    }
    if (this.#events.hasMoreLines?.(request, reply)) return;
    this.#hasAnswered = true;
    this.#firstPendingIndex++;
    if (this.#firstPendingIndex === this.#requests.length || this.#firstPendingIndex === COMPLETED_REQUESTS_KEPT_MAX) {
      this.#requests = this.#requests.slice(this.#firstPendingIndex);
      this.#firstPendingIndex = 0;
    }
    if (this.#responsesUntilTimed > 0 && --this.#responsesUntilTimed === 0)
      this.#events.onResponseTime?.(this.receivedAtMs - this.#timedSinceMs);
    this.#events.onReply?.(request, reply);
  }
}
