import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { ServerAccess } from '../admin/text-connection.ts';
import { type LoadConnection, openLoadConnection } from './connection.ts';
import type { Outcome } from './reply-scanner.ts';
import type { Request } from './workload.ts';

/** A part of a run: which requests are sent, and what becomes of their replies. */
interface Phase {
  /** Requests of one connection that may be without a reply. */
  readonly depth: number;
  /** Returns the next request; or when to ask again, in `performance.now`; or null if it was the last one. */
  nextRequest(nowMs: number): Request | number | null;
  /** The reply to a request, or `error` and the reason if its connection broke. */
  onReply(request: Request, outcome: Outcome, line: string, nowMs: number): void;
}

export interface LoadGenerator {
  /** Sends the requests of a phase. Resolves when it is over and no request is without a reply. */
  run(phase: Phase): Promise<void>;
  /** Ends the phase: no more requests are sent. */
  stop(): void;
  close(): void;
}

interface ConnectionState {
  /** Null while it is not ready. */
  connection: LoadConnection | null;
  /** Without a reply, oldest first. */
  readonly requests: Request[];
}

const RECONNECT_DELAY_MS = 100;
const IDLE: Phase = { depth: 0, nextRequest: () => null, onReply() {} };

/**
 * Opens `count` connections, spread over the servers. One that breaks later is opened again at the
 * next server, so that a run can show what a dying node costs.
 * @throws RaftkvError ACCESS_REFUSED, PEER_UNREACHABLE if no server can be used
 */
export async function createGenerator(servers: readonly ServerAccess[], count: number): Promise<LoadGenerator> {
  const states: ConnectionState[] = Array.from({ length: count }, () => ({ connection: null, requests: [] }));
  const open = new Set<LoadConnection>();
  let phase: Phase = IDLE;
  let isPhaseOver = true;
  let inFlight = 0;
  let finish = () => {};
  let wakeTimer: NodeJS.Timeout | undefined;
  /** The lane that gets the next request after a wake-up. */
  let cursor = 0;
  let isClosed = false;

  const cancelWake = () => {
    clearTimeout(wakeTimer);
    wakeTimer = undefined;
  };
  const finishIfDone = () => {
    if (isPhaseOver && inFlight === 0) finish();
  };
  /** Sends up to `limit` requests. Returns whether there may be more to send now. */
  const fillPipeline = (state: ConnectionState, limit: number, nowMs: number): boolean => {
    const { connection, requests } = state;
    if (connection === null) return true;
    const lengthMax = Math.min(phase.depth, requests.length + limit);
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
  /** Spreads the requests that are due over the lanes. */
  const sendDueRequests = () => {
    wakeTimer = undefined;
    const nowMs = performance.now();
    for (let passes = 0; passes < phase.depth; passes++) {
      for (let i = 0; i < states.length; i++) {
        const state = states[cursor++ % states.length];
        if (state !== undefined && !fillPipeline(state, 1, nowMs)) return;
      }
    }
  };

  const connect = (state: ConnectionState, server: number, onConnectResult: (failure: RaftkvError | null) => void) => {
    const access = servers[server % servers.length];
    if (access === undefined || isClosed) return;
    let nowMs = 0;
    const connection = openLoadConnection(access, {
      onReady() {
        state.connection = connection;
        onConnectResult(null);
        fillPipeline(state, phase.depth, performance.now());
      },
      onReply(outcome, line) {
        const request = state.requests.shift();
        if (request === undefined) throw new Error('the server sent a reply without a request');
        inFlight--;
        // One look at the clock for all replies that arrived together.
        if (nowMs === 0) nowMs = performance.now();
        phase.onReply(request, outcome, line, nowMs);
      },
      onRead() {
        fillPipeline(state, phase.depth, nowMs === 0 ? performance.now() : nowMs);
        nowMs = 0;
        finishIfDone();
      },
      hasPendingRequests: () => state.requests.length > 0,
      onClosed(cause, isLoginRejected) {
        open.delete(connection);
        state.connection = null;
        const reason = `${formatAddress(access)}: ${cause}`;
        onConnectResult(isLoginRejected ? loginError(reason) : unreachableError(reason));
        const lost = state.requests.splice(0);
        inFlight -= lost.length;
        for (const request of lost) phase.onReply(request, 'error', reason, performance.now());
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

  const failures = await Promise.all(
    states.map((state, i) => waitForFirstConnect((onConnectResult) => connect(state, i, onConnectResult), servers)),
  );
  const [failure] = failures.filter((each) => each !== null);
  if (failure !== undefined && (failure.code === 'ACCESS_REFUSED' || !failures.includes(null))) {
    close();
    throw failure;
  }
  return {
    run(next) {
      return new Promise((resolve) => {
        finish = () => {
          finish = () => {};
          phase = IDLE;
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

/** Resolves with null when the lane is ready, or with the last failure when each server has failed once. */
function waitForFirstConnect(
  start: (onResult: (failure: RaftkvError | null) => void) => void,
  servers: readonly ServerAccess[],
): Promise<RaftkvError | null> {
  return new Promise((resolve) => {
    let failures = 0;
    start((failure) => {
      failures++;
      if (failure === null || failure.code === 'ACCESS_REFUSED' || failures >= servers.length) resolve(failure);
    });
  });
}

function loginError(cause: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', `the login was refused: ${cause}`, 'Check the user and the password.');
}

function unreachableError(cause: string): RaftkvError {
  return new RaftkvError('PEER_UNREACHABLE', `no server can be used: ${cause}`, 'Start one, or name others.');
}
