/**
 * What all connections of one client know about the nodes. Sharing it means that 200 subscriptions make one reconnect
 * attempt instead of 200, and that they all leave a failed node as soon as one connection has noticed the failure.
 *
 * The network layer, from the bottom up:
 *
 * - `connection.ts`: one socket to one node. `line-reader.ts` and `reply-reader.ts` parse its responses.
 * - `endpoints.ts`, `health-check.ts`, `cluster-check.ts`, `tls-check.ts`, `login-check.ts` and this file: which nodes
 *   exist, and which are usable. `standby.ts` keeps that knowledge current while the client is idle.
 * - `selector.ts`: which node a sender or a subscription uses, and when it retries.
 * - `failover.ts` (calls), `subscription-stream.ts` and `watch-stream.ts`: what is resent after a failure.
 */
import { defer } from '../../base/clock.ts';
import { RaftkvError } from '../../base/errors.ts';
import { ClusterCheck } from './cluster-check.ts';
import {
  type ClientObserver,
  type ClientSettings,
  type CloseInfo,
  Connection,
  type ConnectionEvents,
} from './connection.ts';
import { type Endpoint, Endpoints } from './endpoints.ts';
import type { ClusterIdentity, ClusterNotice } from './greeting.ts';
import { HealthCheck } from './health-check.ts';
import { LoginCheck } from './login-check.ts';
import { connectionError, type Failure, unreachableError } from './outcomes.ts';
import { ProbeRound } from './probe-round.ts';
import { Standby } from './standby.ts';
import { backoffMs } from './timers.ts';
import { TLS_REMEDY, TlsCheck } from './tls-check.ts';
import { TlsPacing } from './tls-pacing.ts';

export interface PoolListener {
  /** `isAvailable` has become true for some node. */
  onNodeAvailable?(): void;
  /** An attempt to connect has failed, whoever made it. */
  onConnectFailed?(error: RaftkvError): void;
  /** A health check has found that `node` does not respond, while `alternative` does. It may be the same node. */
  onNodeFailed(node: Endpoint, alternative: Endpoint, reason: string): void;
  /** A health check has found that `node` responds, but `alternative` is much faster. */
  onNodeSlow?(node: Endpoint, alternative: Endpoint, reason: string): void;
  /** Retrying will not help: the nodes belong to different clusters, or the TLS options are wrong. */
  onMisconfigured?(error: RaftkvError): void;
}

interface NodeState {
  /**
   * A circuit breaker. After a failed attempt to connect, the node is in `backoff` and then `retryable`. The next
   * attempt puts it on `trial`, and everyone else waits for the result.
   */
  status: 'up' | 'backoff' | 'retryable' | 'trial';
  /** Failed attempts since the node was last up. */
  retries: number;
  cancelBackoff: () => void;
  /** Whether the observer was last told that the client is connected to this node. */
  isConnected: boolean;
  /** How the latest connection has failed. Null if the node has answered a greeting since; undefined until either. */
  problem: string | null | undefined;
  /** Whether the latest connection that has failed did so because of TLS. */
  hasTlsMistake: boolean;
  silentConnectionCount: number;
}

const OLD_DATA_REMEDY = 'Run `raftkv status`, which shows how to use that data or to start empty.';

/** A pool needs no `close`: it has no timers or sockets once its listeners are removed and its connections closed. */
export class NodePool {
  readonly settings: ClientSettings;
  readonly endpoints: Endpoints;
  readonly #clusterCheck: ClusterCheck;
  readonly #healthCheck: HealthCheck;
  readonly #tlsCheck: TlsCheck;
  readonly #loginCheck: LoginCheck;
  readonly #standby: Standby;
  /** The connections that have passed the cluster check, except the standby's. */
  readonly #readyConnections = new Set<Pick<Connection<never>, 'fail'>>();
  readonly #states = new WeakMap<Endpoint, NodeState>();
  readonly #nodesInBackoff = new Set<NodeState>();
  readonly #listeners = new Set<PoolListener>();
  /** The start of a failover that has not reached another node yet. */
  #failoverStart: { readonly node: Endpoint; readonly reason: string } | null = null;
  readonly #hasConnectListener: () => boolean;
  /** Whether a connection has failed since the last `connect` event. */
  #owesConnect = false;
  /** A node that waits because of old data, unless a node has since reported that it is in a cluster. */
  #nodeBesideOldData: Endpoint | null = null;

  constructor(given: ClientSettings, hasConnectListener = () => false) {
    const settings = { ...given, tlsPacing: new TlsPacing(given.clock) };
    this.#hasConnectListener = hasConnectListener;
    this.settings = settings;
    this.endpoints = new Endpoints(settings);
    this.#standby = new Standby(this.endpoints, settings, (node, events) => this.#openVerified(node, events));
    this.#tlsCheck = new TlsCheck(this.endpoints, settings, (error) => this.#reportMisconfiguration(error));
    this.#loginCheck = new LoginCheck(this.endpoints, () => this.#createRound());
    this.#healthCheck = new HealthCheck(this.endpoints, settings, {
      createRound: () => this.#createRound(),
      onFailed: (node, alternative) => this.#handleNodeFailed(node, alternative),
      onSlow: (node, alternative, reason) => this.#handleNodeSlow(node, alternative, reason),
    });
    this.#clusterCheck = new ClusterCheck(this.endpoints, settings, {
      onMismatch: (error) => this.#reportMisconfiguration(error),
      onForeign: (message) => this.#reportForeign(message),
      onRestore: (node, previousId, id) => {
        // A frozen node of the previous cluster could otherwise resume, and serve some of the client's calls.
        for (const connection of this.#readyConnections) connection.fail('the cluster was restored');
        this.#notifyObserver((observer) => observer.onRestore?.(node.label, previousId, id));
      },
    });
  }

  /** Returns a function that removes the listener. */
  addListener(listener: PoolListener): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
      if (this.#listeners.size > 0) return;
      this.#clusterCheck.stop();
      this.#healthCheck.stopComparison();
      this.#standby.stop();
      for (const state of this.#nodesInBackoff) this.#setStatus(state, 'retryable');
    };
  }

  /** False while the node is in backoff, or another connection is finding out whether it has recovered. */
  isAvailable(node: Endpoint): boolean {
    const { status } = this.#stateOf(node);
    return status === 'up' || status === 'retryable';
  }

  /** In an overload, silence is expected, and probes and resends would add to it. The node timeout still applies. */
  postponeProbes(): void {
    this.#healthCheck.postponeRound();
  }

  isSilent(node: Endpoint): boolean {
    return this.#stateOf(node).silentConnectionCount > 0;
  }

  /** Describes all nodes, for a call that none has served. A node answers greetings even without a majority. */
  explainOutage(last: Failure | null): Failure {
    const { all } = this.endpoints;
    const isReachable = all.some((node) => this.#stateOf(node).problem === null);
    const nodes = all.map((node) => {
      const { problem = `${node.label} has not been tried, or is still connecting` } = this.#stateOf(node);
      return problem ?? `${node.label} connects but does not answer`;
    });
    if (last?.reason !== undefined)
      return { message: [...new Set([last.message, ...nodes])].join('; '), reason: last.reason };
    const reason = isReachable ? 'NO_QUORUM' : 'UNREACHABLE';
    if (this.#nodeBesideOldData !== null) {
      const cause = `${this.#nodeBesideOldData.label} waits, because a new cluster would overlook old data in its dataDir`;
      return { message: `${cause} (${nodes.join('; ')})`, reason, remedy: OLD_DATA_REMEDY };
    }
    const unreachable = all.some((node) => this.#stateOf(node).problem === undefined)
      ? 'no node is reachable so far'
      : 'no node is reachable';
    const summary = isReachable ? 'the cluster may have lost its majority' : unreachable;
    const remedy = !isReachable && all.some((node) => this.#stateOf(node).hasTlsMistake) ? TLS_REMEDY : undefined;
    return { message: `${summary} (${nodes.join('; ')})`, reason, remedy };
  }

  /**
   * Opens a connection, and tracks the node's health through it. `onReady` waits for the cluster id check, and
   * `onClosed` reports a refused login only if that is final.
   */
  connect<Request>(node: Endpoint, events: ConnectionEvents<Request>, responseTimeoutMs?: number): Connection<Request> {
    const state = this.#stateOf(node);
    const isTrial = state.status === 'retryable';
    if (isTrial) this.#setStatus(state, 'trial');
    let isReady = false;
    const tracked: ConnectionEvents<Request> = {
      ...events,
      onReady: (cluster) => {
        isReady = true;
        this.#readyConnections.add(connection);
        this.#standby.stop();
        this.#handleConnected(node);
        if (connection.isOpen) events.onReady(cluster);
      },
      onSlowChange: (isSlow) => {
        state.silentConnectionCount += isSlow ? 1 : -1;
        this.#healthCheck.recordSilence(node, connection, isSlow);
      },
      onResponseTime: (responseMs) => this.#healthCheck.recordResponse(node, responseMs),
      onClosed: (info) => {
        this.#readyConnections.delete(connection);
        if (this.#needsStandby()) this.#standby.start();
        // Attempts that were made at the same time count as one failure.
        const isDecisive = !isReady && state.status === (isTrial ? 'trial' : 'up');
        if (isDecisive && info.cause !== 'closed-by-client') this.#handleConnectFailed(node, connectionError(info));
        else if (isDecisive && isTrial) this.#makeAvailable(state, 'retryable');
        if (info.cause !== 'closed-by-client') this.#tlsCheck.recordFailure(node, info);
        events.onClosed(info);
      },
    };
    const connection: Connection<Request> = this.#openVerified(
      node,
      this.#withLoginCheck(node, tracked),
      responseTimeoutMs,
    );
    return connection;
  }

  /** Records that a sender or subscription has left `node`. Only the first to do so is reported to the observer. */
  reportNodeLost(node: Endpoint, { message, reason }: Failure, isFailure: boolean): void {
    const state = this.#stateOf(node);
    if (!state.isConnected) return;
    state.isConnected = false;
    this.#failoverStart = { node, reason: message };
    if (isFailure) this.#reportConnectionError(unreachableError(message, reason));
  }

  /** Delays `onClosed` after a refused login until the verdict. Unless it is final, the node counts as unavailable. */
  #withLoginCheck<Request>(node: Endpoint, events: ConnectionEvents<Request>): ConnectionEvents<Request> {
    let isAbandoned = false;
    let stopWaiting = () => {};
    return {
      ...events,
      onClosed: (info) => {
        const closeAs = (cause: CloseInfo['cause']) => events.onClosed({ ...info, cause });
        const onVerdict = (isFinal: boolean) => closeAs(isFinal ? 'login-refused' : 'rejected');
        if (info.cause !== 'login-refused') return events.onClosed(info);
        if (isAbandoned) return closeAs('closed-by-client');
        stopWaiting = () => {
          if (this.#loginCheck.cancel(onVerdict)) defer(() => closeAs('closed-by-client'));
        };
        this.#loginCheck.start(node, onVerdict);
      },
      onDestroy: () => {
        isAbandoned = true;
        stopWaiting();
      },
    };
  }

  #createRound(): ProbeRound {
    const settings = { ...this.settings, requiredClusterId: this.#clusterCheck.clusterId };
    return new ProbeRound(settings, (node, problem) => (this.#stateOf(node).problem = problem));
  }

  /** Opens a connection that becomes ready only if the node belongs to the client's cluster. */
  #openVerified<Request>(
    node: Endpoint,
    events: ConnectionEvents<Request>,
    responseTimeoutMs?: number,
  ): Connection<Request> {
    const verified: ConnectionEvents<Request> = {
      ...events,
      onReady: (cluster) => {
        this.#tlsCheck.recordSuccess(node);
        this.#stateOf(node).problem = null;
        this.#verify(node, connection, cluster, () => {
          events.onReady(cluster);
          if (this.#owesConnect && connection.isOpen) this.#reportConnect(node);
        });
      },
      // A node that had not joined a cluster at the time of the greeting reports its id here.
      onClusterNotice: (notice) => this.#verify(node, connection, notice, () => {}),
      onClosed: (closed) => {
        const info = this.#tlsCheck.diagnose(node, closed);
        if (info.cause !== 'closed-by-client') {
          this.#stateOf(node).problem = info.message;
          this.#stateOf(node).hasTlsMistake = info.cause === 'tls-refused';
          this.#recordOldData(node, connection.clusterNotice);
        }
        // An idle client emits no error, so only its standby notices an outage.
        this.#owesConnect ||= info.cause === 'failed' && connection.clusterNotice === null;
        if (info.cause === 'not-raftkv') this.#reportForeign(info.message);
        // Whatever now runs at the address of a removed member has its own passwords. Its refusal must not fail calls.
        const isStranger = info.cause === 'login-refused' && node.standing === 'removed';
        events.onClosed(isStranger ? { ...info, cause: 'rejected' } : info);
      },
    };
    const connection: Connection<Request> = new Connection(node, this.settings, verified, responseTimeoutMs);
    return connection;
  }

  #verify<Request>(
    node: Endpoint,
    connection: Connection<Request>,
    cluster: ClusterIdentity,
    onAccepted: () => void,
  ): void {
    this.#recordOldData(node, connection.clusterNotice);
    this.#clusterCheck.verify({
      node,
      cluster,
      accept: () => {
        const notice = connection.clusterNotice;
        const hasNewNodes = notice?.id === this.#clusterCheck.clusterId && this.endpoints.learn(notice);
        if (connection.isOpen) onAccepted();
        if (hasNewNodes) for (const listener of this.#listeners) listener.onNodeAvailable?.();
      },
      reject: (reason, isForeign) => {
        connection.fail(reason);
        if (isForeign) this.#reportForeign(`${node.label}: ${reason}`);
      },
    });
  }

  #recordOldData(node: Endpoint, notice: ClusterNotice | null): void {
    if (notice?.isBesideOldData) this.#nodeBesideOldData = node;
    else if (notice?.id || node === this.#nodeBesideOldData) this.#nodeBesideOldData = null;
  }

  /** An application may make no calls until `connect`, so the standby has to reconnect for it. */
  #reportConnectionError(error: RaftkvError): void {
    this.#notifyObserver((observer) => observer.onError(error));
    this.#owesConnect = true;
    if (!this.#hasConnectListener() || this.#listeners.size === 0) return;
    this.#standby.stop();
    this.#standby.start();
  }

  #reportConnect(node: Endpoint): void {
    this.#owesConnect = false;
    this.#notifyObserver((observer) => observer.onConnect(node.label));
  }

  #reportForeign(message: string): void {
    const remedy = "The client does not use this address. Update the application's list of nodes.";
    this.#notifyObserver((observer) => observer.onError(new RaftkvError('CONFIG_INVALID', message, remedy)));
  }

  #reportMisconfiguration(error: RaftkvError): void {
    this.#notifyObserver((observer) => observer.onError(error));
    for (const listener of [...this.#listeners]) listener.onMisconfigured?.(error);
  }

  #needsStandby(): boolean {
    const isInUse = this.#listeners.size > 0 && this.#clusterCheck.clusterId !== '';
    return isInUse && this.#readyConnections.size === 0 && this.endpoints.canLearn;
  }

  #handleConnected(node: Endpoint): void {
    const state = this.#stateOf(node);
    const lost = this.#failoverStart;
    if (!state.isConnected) this.#reportConnect(node);
    if (lost !== null && lost.node !== node)
      this.#notifyObserver((observer) => observer.onFailover(lost.node.label, node.label, lost.reason));
    this.#failoverStart = null;
    state.isConnected = true;
    state.retries = 0;
    if (state.status !== 'up') this.#makeAvailable(state, 'up');
  }

  #handleConnectFailed(node: Endpoint, error: RaftkvError): void {
    this.#startBackoff(node);
    this.reportNodeLost(node, error, false);
    this.#reportConnectionError(error);
    for (const listener of this.#listeners) listener.onConnectFailed?.(error);
  }

  #handleNodeSlow(node: Endpoint, alternative: Endpoint, reason: string): void {
    this.reportNodeLost(node, { message: reason }, false);
    this.#makeAvailable(this.#stateOf(alternative), 'up');
    for (const listener of [...this.#listeners]) listener.onNodeSlow?.(node, alternative, reason);
  }

  #handleNodeFailed(node: Endpoint, alternative: Endpoint): void {
    const reason =
      alternative === node
        ? `${node.label} answers only on new connections`
        : `${node.label} does not answer, while ${alternative.label} does`;
    // A dropped connection is not the node's fault, and no error.
    if (alternative === node) this.reportNodeLost(node, { message: reason }, false);
    else this.#handleConnectFailed(node, unreachableError(reason));
    this.#makeAvailable(this.#stateOf(alternative), 'up');
    for (const listener of [...this.#listeners]) listener.onNodeFailed(node, alternative, reason);
  }

  #startBackoff(node: Endpoint): void {
    const { clock, random } = this.settings;
    const state = this.#stateOf(node);
    this.#setStatus(state, this.#listeners.size === 0 ? 'retryable' : 'backoff');
    if (state.status !== 'backoff') return;
    this.#nodesInBackoff.add(state);
    state.cancelBackoff = clock.after(backoffMs(state.retries++, random), () =>
      this.#makeAvailable(state, 'retryable'),
    );
  }

  #makeAvailable(state: NodeState, status: 'up' | 'retryable'): void {
    this.#setStatus(state, status);
    for (const listener of this.#listeners) listener.onNodeAvailable?.();
  }

  #setStatus(state: NodeState, status: NodeState['status']): void {
    if (this.#nodesInBackoff.delete(state)) state.cancelBackoff();
    state.status = status;
  }

  #stateOf(node: Endpoint): NodeState {
    let state = this.#states.get(node);
    if (state === undefined) {
      state = {
        status: 'up',
        retries: 0,
        cancelBackoff: () => {},
        isConnected: false,
        problem: undefined,
        hasTlsMistake: false,
        silentConnectionCount: 0,
      };
      this.#states.set(node, state);
    }
    return state;
  }

  /** Defers the call, so that an observer that throws or closes the client cannot interrupt a state change. */
  #notifyObserver(call: (observer: ClientObserver) => void): void {
    const { observer } = this.settings;
    if (observer !== undefined) defer(() => call(observer));
  }
}
