import type { Clock } from '../../base/clock.ts';
import { DurationHistogram } from '../../base/metrics.ts';
import { Command } from '../../requests/commands.ts';
import { DelayHistory, type ReplicaState, SLOW_CAUSES, type SlowCause } from './delay-history.ts';
import { RequestClock } from './request-clock.ts';
import type { RequestTrace } from './request-trace.ts';
import { SlowLog } from './slow-log.ts';
import type { StallDetector } from './stall-detector.ts';

/**
 * Finds a node's slow requests, in any protocol, and records them with their likely cause.
 *
 *   StallDetector ─ each check ─┬─▶ RequestClock ─ timestamps ─▶ RequestTrace ─ if slow ─┐
 *                               └─▶ DelayHistory ─ cause ────────────────────────────────┴─▶ SlowLog
 */

const SLOW_BOUNDS_SECONDS = [0.1, 0.25, 0.5, 1, 2.5, 5, 10];
/** Keeps the response of `GET /slowlog` small whatever the user names are. */
const USER_CHARACTERS_MAX = 64;

export interface SlowRequestsOptions {
  readonly clock: Clock;
  readonly stalls: Pick<StallDetector, 'check' | 'onCheck'>;
  readonly replica: ReplicaState;
  readonly thresholdMs: number;
}

interface TracedRequest {
  readonly trace: RequestTrace;
  readonly author: string | null;
}

interface TracedConnection {
  readonly id: number;
  readonly remoteAddress: string;
}

/** In a flood, every request is slow, but those that a connection has sent together need classifying only once. */
interface Burst {
  readonly connectionId: number;
  readonly endMs: number;
  readonly durationMs: number;
  readonly throttledMs: number;
  readonly cause: SlowCause;
}

export class SlowRequests {
  readonly clock: RequestClock;
  readonly thresholdMs: number;
  readonly log = new SlowLog();
  /** Counts every slow request, including those that the log does not keep. */
  readonly durations = new Map(SLOW_CAUSES.map((cause) => [cause, new DurationHistogram(SLOW_BOUNDS_SECONDS)]));
  readonly #history: DelayHistory;
  readonly #wallClock: Pick<Clock, 'wallMs'>;
  #lastBurst: Burst | null = null;

  constructor({ clock, stalls, replica, thresholdMs }: SlowRequestsOptions) {
    this.clock = new RequestClock(clock, stalls);
    this.thresholdMs = thresholdMs;
    this.#history = new DelayHistory(replica);
    this.#wallClock = clock;
    stalls.onCheck((previousMs, nowMs, lateMs) => {
      this.clock.checked(previousMs, nowMs, lateMs);
      this.#history.sample(previousMs, nowMs, lateMs);
    });
  }

  /** This is all that a fast request costs when it ends. */
  isSlow(trace: RequestTrace, nowMs: number): boolean {
    return nowMs - trace.receivedAtMs >= this.thresholdMs && trace.command !== Command.reply;
  }

  /** @param replyBlockedAtMs since when the connection's replies have been held back; Infinity if they are not */
  record(
    request: TracedRequest,
    connection: TracedConnection,
    outcome: string,
    nowMs: number,
    replyBlockedAtMs: number,
  ): void {
    const { receivedAtMs, submittedAtMs } = request.trace;
    const durationMs = nowMs - receivedAtMs;
    const replyWaitMs = Math.max(0, nowMs - Math.max(replyBlockedAtMs, submittedAtMs));
    const throttledMs = submittedAtMs - receivedAtMs + replyWaitMs;
    let burst = this.#lastBurst;
    if (
      burst?.connectionId === connection.id &&
      burst.endMs === nowMs &&
      burst.durationMs === durationMs &&
      burst.throttledMs === throttledMs
    ) {
      this.log.repeatLast();
    } else {
      const cause = this.#history.causeOf(receivedAtMs, nowMs, throttledMs);
      burst = { connectionId: connection.id, endMs: nowMs, durationMs, throttledMs, cause };
      this.#startBurst(burst, request, connection, outcome);
    }
    this.durations.get(burst.cause)?.recordMs(durationMs);
  }

  #startBurst(burst: Burst, { trace, author }: TracedRequest, connection: TracedConnection, outcome: string): void {
    const { endMs, cause, durationMs } = burst;
    this.#lastBurst = burst;
    this.log.add(endMs, connection.id, cause, durationMs, () => ({
      atMs: this.#wallClock.wallMs(),
      durationMs,
      cause,
      ...trace.describe(),
      user: author?.slice(0, USER_CHARACTERS_MAX) ?? null,
      client: connection.remoteAddress === ':' ? '' : connection.remoteAddress,
      outcome,
    }));
  }
}
