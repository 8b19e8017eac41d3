import { hostAndPort } from '../../../base/addresses.ts';
import { type ErrorReason, RaftkvError } from '../../../base/errors.ts';
import { isFinalOnClientPorts } from '../../admin/refused-login.ts';
import { SILENCE_WARNING_MS, warnOfSilence, watchSilence } from '../../admin/silence.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { type LoadConnection, openLoadConnection } from './connection.ts';
import type { Outcome } from './reply-scanner.ts';
import type { Request } from './workload.ts';

/** The load generator: keeps a pool of connections open, fills their pipelines, and matches replies to requests. */

/** One stage of a benchmark run. It supplies the requests and handles their replies. */
interface LoadPhase {
  /** The maximum number of in-flight requests per connection. */
  readonly pipelineDepth: number;
  /** Returns the next request, the `performance.now()` time at which it will be due, or null if there are no more. */
  nextRequest(nowMs: number): Request | number | null;
  /** Called with the reply to a request, or with `error` and the reason if its connection broke. */
  onReply(request: Request, outcome: Outcome, line: string, nowMs: number): void;
}

export interface LoadGenerator {
  /** The servers that have accepted a connection. */
  readonly reachedServers: ReadonlySet<ServerAccess>;
  /** Runs a phase. Resolves once the phase has ended and no requests are in flight. */
  run(phase: LoadPhase): Promise<void>;
  /** Ends the current phase, so that no more requests are sent. */
  stop(): void;
  close(): void;
}

interface ConnectionState {
  /** Null while connecting or reconnecting. */
  connection: LoadConnection | null;
  /** In-flight requests, oldest first. */
  readonly requests: Request[];
}

const RECONNECT_DELAY_MS = 100;
const IDLE_PHASE: LoadPhase = { pipelineDepth: 0, nextRequest: () => null, onReply() {} };

/**
 * Opens `count` connections, spread across the servers. A connection that breaks later reconnects to the next server,
 * so a run can measure the impact of a node failure.
 * @throws RaftkvError ACCESS_REFUSED; PEER_UNREACHABLE if no server is usable, or a connection limit is reached
 */
export async function createGenerator(servers: readonly ServerAccess[], count: number): Promise<LoadGenerator> {
  const states: ConnectionState[] = Array.from({ length: count }, () => ({ connection: null, requests: [] }));
  const open = new Set<LoadConnection>();
  const reachedServers = new Set<ServerAccess>();
  let phase: LoadPhase = IDLE_PHASE;
  let isPhaseOver = true;
  let inFlight = 0;
  let finish = () => {};
  let wakeTimer: NodeJS.Timeout | undefined;
  /** Round-robin position: the connection that gets the next due request. */
  let cursor = 0;
  let isClosed = false;
  /** How often a connection has become ready or has closed. */
  let resultCount = 0;

  const cancelWake = () => {
    clearTimeout(wakeTimer);
    wakeTimer = undefined;
  };
  const finishIfDone = () => {
    if (isPhaseOver && inFlight === 0) finish();
  };
  /** Sends up to `limit` requests on one connection. Returns whether more requests may be due now. */
  const fillPipeline = (state: ConnectionState, limit: number, nowMs: number): boolean => {
    const { connection, requests } = state;
    if (connection === null) return true;
    const lengthMax = Math.min(phase.pipelineDepth, requests.length + limit);
    let text = '';
    let hasMore = true;
    while (!isPhaseOver && hasMore && requests.length < lengthMax) {
      const next = phase.nextRequest(nowMs);
      if (next === null) isPhaseOver = true;
      else if (typeof next === 'number') {
        hasMore = false;
        wakeTimer ??= setTimeout(sendDueRequests, next - nowMs);
      } else {
        requests.push(next);
        inFlight++;
        text += next.text;
      }
    }
    if (text !== '') connection.send(text);
    return hasMore && !isPhaseOver;
  };
  /** Distributes the requests that are due across the connections, round-robin. */
  const sendDueRequests = () => {
    wakeTimer = undefined;
    const nowMs = performance.now();
    for (let passes = 0; passes < phase.pipelineDepth; passes++) {
      for (let i = 0; i < states.length; i++) {
        const state = states[cursor++ % states.length];
        if (state !== undefined && !fillPipeline(state, 1, nowMs)) return;
      }
    }
  };

  const connect = (state: ConnectionState, server: number, onConnectResult: OnConnectResult) => {
    const access = servers[server % servers.length];
    if (access === undefined || isClosed) return;
    let nowMs = 0;
    const connection = openLoadConnection(access, {
      onReady() {
        state.connection = connection;
        reachedServers.add(access);
        resultCount++;
        onConnectResult(access, null);
        fillPipeline(state, phase.pipelineDepth, performance.now());
      },
      onReply(outcome, line) {
        const request = state.requests.shift();
        if (request === undefined) throw new Error('the server sent a reply without a request');
        inFlight--;
        // Read the clock once for all replies that arrived together.
        if (nowMs === 0) nowMs = performance.now();
        phase.onReply(request, outcome, line, nowMs);
      },
      onRead() {
        fillPipeline(state, phase.pipelineDepth, nowMs === 0 ? performance.now() : nowMs);
        nowMs = 0;
        finishIfDone();
      },
      hasPendingRequests: () => state.requests.length > 0,
      onClosed({ message, reason }, isLoginRejected) {
        open.delete(connection);
        resultCount++;
        state.connection = null;
        const cause = `${formatAddress(access)}: ${message}`;
        onConnectResult(access, isLoginRejected ? loginError(cause) : connectError(cause, reason));
        const lost = state.requests.splice(0);
        inFlight -= lost.length;
        for (const request of lost) phase.onReply(request, 'error', cause, performance.now());
        finishIfDone();
        if (!isClosed) setTimeout(() => connect(state, server + 1, onConnectResult), RECONNECT_DELAY_MS);
      },
    });
    open.add(connection);
  };
  const close = () => {
    isClosed = true;
    cancelWake();
    for (const connection of open) connection.destroy();
  };

  const warnOfUnreached = (silentMs: number): void => {
    // Before the first result, this process may still be busy with its own TLS handshakes.
    if (resultCount === 0 || silentMs < SILENCE_WARNING_MS) return;
    for (const server of servers.slice(0, count)) if (!reachedServers.has(server)) warnOfSilence(formatAddress(server));
  };
  const stopWatching = watchSilence(() => resultCount, warnOfUnreached);
  const waitForFirstConnect = createFirstConnectWaiter(servers);
  const failures = await Promise.all(
    states.map((state, i) => waitForFirstConnect((onConnectResult) => connect(state, i, onConnectResult))),
  ).finally(stopWatching);
  // With fewer connections than requested, the result would describe a different load.
  const isFatal = (each: RaftkvError | null) => each?.code === 'ACCESS_REFUSED' || each?.reason === 'CONNECTIONS_FULL';
  const failure = failures.find(isFatal) ?? (failures.includes(null) ? null : failures[0]);
  if (failure) {
    close();
    throw failure;
  }
  return {
    reachedServers,
    run(next) {
      return new Promise((resolve) => {
        finish = () => {
          finish = () => {};
          phase = IDLE_PHASE;
          resolve();
        };
        phase = next;
        isPhaseOver = false;
        sendDueRequests();
        finishIfDone();
      });
    },
    stop() {
      isPhaseOver = true;
      cancelWake();
      finishIfDone();
    },
    close,
  };
}

export const formatAddress = ({ address }: ServerAccess) => hostAndPort(address.host, address.port);

type OnConnectResult = (server: ServerAccess, failure: RaftkvError | null) => void;

/**
 * Returns a function that resolves with null once a connection is ready, or with the last error once every server has
 * failed or a refused login is final.
 */
function createFirstConnectWaiter(servers: readonly ServerAccess[]) {
  /** All connections share one verdict, so that a thousand refusals do not cause a thousand polls. */
  let isRefusalFinal: Promise<boolean> | undefined;
  return (start: (onResult: OnConnectResult) => void) =>
    new Promise<RaftkvError | null>((resolve) => {
      let failures = 0;
      start((server, failure) => {
        if (failure === null || ++failures >= servers.length) return resolve(failure);
        if (failure.code !== 'ACCESS_REFUSED') return;
        isRefusalFinal ??= isFinalOnClientPorts(server, servers);
        void isRefusalFinal.then((isFinal) => isFinal && resolve(failure));
      });
    });
}

function loginError(cause: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', `the login was rejected: ${cause}`, 'Check the user and the password.');
}

function connectError(cause: string, reason: ErrorReason | undefined): RaftkvError {
  if (reason === 'CONNECTIONS_FULL') {
    const remedy =
      'Reduce --connections, or raise connectionsMax on the servers and the open file limit (ulimit -n) on both sides.';
    return new RaftkvError('PEER_UNREACHABLE', `the connection limit was reached: ${cause}`, remedy, undefined, reason);
  }
  return new RaftkvError(
    'PEER_UNREACHABLE',
    `no server is available: ${cause}`,
    'Start a server, or select a different one with --server or --config.',
  );
}
