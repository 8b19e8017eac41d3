/**
 * Keeps slow TLS handshakes from causing more handshakes. When many clients connect at once, those that give up or
 * probe lengthen the queue that they are waiting in, until no handshake finishes in time. So the clients of one process
 * take turns, and each client backs off in case the crowd is in other processes.
 */
import type { Clock } from '../../base/clock.ts';

/** Per process and node. Enough to keep a node busy, and few enough not to stall the event loop. */
const CONCURRENT_HANDSHAKES_MAX = 4;
/** A handshake takes a few round trips and milliseconds, so a longer one has been queued. */
const SLOW_HANDSHAKE_MS = 250;
/** 24 s by default, in which a node completes thousands of handshakes. */
const TIMEOUT_FACTOR_MAX = 8;
/** After a slow handshake, probes pause this many times as long, so that the rest of the crowd can connect. */
const PROBE_PAUSE_FACTOR = 10;
/** Meanwhile, only the node timeout detects a frozen node. */
const PROBE_PAUSE_MS_MAX = 60_000;

export interface PacedHandshake {
  /** Null if the handshake may start at once. */
  readonly turn: Promise<void> | null;
  /** `unreachable` means that there was no TCP connection, which is no sign of overload. */
  end(outcome: 'answered' | 'unanswered' | 'unreachable'): void;
}

/** For each node, the handshakes in progress and then those that wait. */
const queues = new Map<string, { start(): void; onProgress(): void }[]>();

export class TlsPacing {
  /** Stretches the time allowed for connecting. A slow handshake doubles it, and a fast one resets it. */
  timeoutFactor = 1;
  probesResumeAtMs = 0;
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** `onProgress` is called when the node has answered an earlier handshake, which shows that it is not frozen. */
  enqueue(node: string, onProgress: () => void): PacedHandshake {
    const startMs = this.#clock.monotonicMs();
    const queue = queues.get(node) ?? [];
    const entry = {
      start() {},
      onProgress: () => {
        this.#pauseProbes(startMs);
        onProgress();
      },
    };
    queues.set(node, queue);
    return {
      turn: queue.push(entry) > CONCURRENT_HANDSHAKES_MAX ? new Promise((resolve) => (entry.start = resolve)) : null,
      end: (outcome) => {
        const index = queue.indexOf(entry);
        if (index < 0) return;
        queue.splice(index, 1);
        if (queue.length === 0) queues.delete(node);
        queue[CONCURRENT_HANDSHAKES_MAX - 1]?.start();
        if (outcome === 'answered') for (const later of queue.slice(index)) later.onProgress();
        const isSlow = this.#clock.monotonicMs() - startMs >= SLOW_HANDSHAKE_MS;
        if (outcome === 'unreachable' || (outcome === 'unanswered' && !isSlow)) return;
        this.timeoutFactor = isSlow ? Math.min(2 * this.timeoutFactor, TIMEOUT_FACTOR_MAX) : 1;
        this.#pauseProbes(startMs);
      },
    };
  }

  #pauseProbes(handshakeStartMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    const ms = nowMs - handshakeStartMs;
    this.probesResumeAtMs = ms < SLOW_HANDSHAKE_MS ? 0 : nowMs + Math.min(PROBE_PAUSE_FACTOR * ms, PROBE_PAUSE_MS_MAX);
  }
}
