import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { ServerAccess } from '../admin/text-server.ts';
import { type LoadConnection, openLoadConnection } from './connection.ts';
import type { Outcome } from './reply-scanner.ts';
import type { Request } from './workload.ts';

/** A part of a run: which requests are sent, and what becomes of their replies. */
interface Phase {
  /** Requests of one connection that may be without a reply. */
  readonly depth: number;
  /** Returns the next request; or when to ask again, in `performance.now`; or null if it was the last one. */
  take(nowMs: number): Request | number | null;
  /** The reply to a request, or `error` and the reason if its connection broke. */
  onReply(request: Request, outcome: Outcome, line: string, nowMs: number): void;
}

export interface Generator {
  /** Sends the requests of a phase. Resolves when it is over and no request is without a reply. */
  run(phase: Phase): Promise<void>;
  /** Ends the phase: no more requests are sent. */
  stop(): void;
  close(): void;
}

interface Lane {
  /** Null while it is not ready. */
  connection: LoadConnection | null;
  /** Without a reply, oldest first. */
  readonly requests: Request[];
}

const REDIAL_DELAY_MS = 100;
const IDLE: Phase = { depth: 0, take: () => null, onReply() {} };

/**
 * Opens `count` connections, spread over the servers. One that breaks later is opened again at the
 * next server, so that a run can show what a dying node costs.
 * @throws RaftkvError ACCESS_REFUSED, PEER_UNREACHABLE if no server can be used
 */
export async function createGenerator(servers: readonly ServerAccess[], count: number): Promise<Generator> {
  const lanes: Lane[] = Array.from({ length: count }, () => ({ connection: null, requests: [] }));
  const open = new Set<LoadConnection>();
  let phase: Phase = IDLE;
  let isOver = true;
  let unanswered = 0;
  let finish = () => {};
  let alarm: NodeJS.Timeout | undefined;
  /** The lane that gets the next request after a wake-up. */
  let turn = 0;
  let isClosed = false;

  const cancelWake = () => {
    clearTimeout(alarm);
    alarm = undefined;
  };
  const finishIfDone = () => {
    if (isOver && unanswered === 0) finish();
  };
  /** Sends up to `limit` requests. Returns whether there may be more to send now. */
  const fill = (lane: Lane, limit: number, nowMs: number): boolean => {
    const { connection, requests } = lane;
    if (connection === null) return true;
    const lengthMax = Math.min(phase.depth, requests.length + limit);
    let text = '';
    let hasMore = true;
    while (!isOver && hasMore && requests.length < lengthMax) {
      const next = phase.take(nowMs);
      if (next === null) isOver = true;
      else if (typeof next === 'number') {
        hasMore = false;
        alarm ??= setTimeout(wake, next - nowMs);
      } else {
        requests.push(next);
        unanswered++;
        text += next.text;
      }
    }
    if (text !== '') connection.send(text);
    return hasMore && !isOver;
  };
  /** Spreads the requests that are due over the lanes. */
  const wake = () => {
    alarm = undefined;
    const nowMs = performance.now();
    for (let passes = 0; passes < phase.depth; passes++) {
      for (let i = 0; i < lanes.length; i++) {
        const lane = lanes[turn++ % lanes.length];
        if (lane !== undefined && !fill(lane, 1, nowMs)) return;
      }
    }
  };

  const dial = (lane: Lane, server: number, onFirst: (failure: RaftkvError | null) => void) => {
    const access = servers[server % servers.length];
    if (access === undefined || isClosed) return;
    let nowMs = 0;
    const connection = openLoadConnection(access, {
      onReady() {
        lane.connection = connection;
        onFirst(null);
        fill(lane, phase.depth, performance.now());
      },
      onReply(outcome, line) {
        const request = lane.requests.shift();
        if (request === undefined) throw new Error('the server sent a reply without a request');
        unanswered--;
        // One look at the clock for all replies that arrived together.
        if (nowMs === 0) nowMs = performance.now();
        phase.onReply(request, outcome, line, nowMs);
      },
      onRead() {
        fill(lane, phase.depth, nowMs === 0 ? performance.now() : nowMs);
        nowMs = 0;
        finishIfDone();
      },
      owesReply: () => lane.requests.length > 0,
      onClosed(why, isRefused) {
        open.delete(connection);
        lane.connection = null;
        const reason = `${placeOf(access)}: ${why}`;
        onFirst(isRefused ? refused(reason) : unreachable(reason));
        const lost = lane.requests.splice(0);
        unanswered -= lost.length;
        for (const request of lost) phase.onReply(request, 'error', reason, performance.now());
        finishIfDone();
        if (!isClosed) setTimeout(() => dial(lane, server + 1, onFirst), REDIAL_DELAY_MS);
      },
    });
    open.add(connection);
  };
  const close = () => {
    isClosed = true;
    cancelWake();
    for (const connection of open) connection.destroy();
  };

  const failures = await Promise.all(lanes.map((lane, i) => firstResult((onFirst) => dial(lane, i, onFirst), servers)));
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
        isOver = false;
        wake();
        finishIfDone();
      });
    },
    stop() {
      isOver = true;
      cancelWake();
      finishIfDone();
    },
    close,
  };
}

export const placeOf = ({ address }: ServerAccess) => hostAndPort(address.host, address.port);

/** Resolves with null when the lane is ready, or with the last failure when each server has failed once. */
function firstResult(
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

function refused(why: string): RaftkvError {
  return new RaftkvError('ACCESS_REFUSED', `the login was refused: ${why}`, 'Check the user and the password.');
}

function unreachable(why: string): RaftkvError {
  return new RaftkvError('PEER_UNREACHABLE', `no server can be used: ${why}`, 'Start one, or name others.');
}
