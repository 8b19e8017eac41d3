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
  probesResumeAtMs = 0;
  #latestHandshakeMs = 0;
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** For as long as probes pause, a connection may take twice as long as the latest handshake. */
  connectTimeoutMs(nodeTimeoutMs: number): number {
    if (this.#clock.monotonicMs() >= this.probesResumeAtMs) return nodeTimeoutMs;
    return Math.max(nodeTimeoutMs, Math.min(2 * this.#latestHandshakeMs, TIMEOUT_FACTOR_MAX * nodeTimeoutMs));
  }

  /** `onProgress` is called when the node has answered an earlier handshake, which shows that it is not frozen. */
  enqueue(node: string, onProgress: () => void): PacedHandshake {
    const stopwatch = startStopwatch(this.#clock);
    const queue = queues.get(node) ?? [];
    const entry = {
      start() {},
      onProgress: () => {
        this.#record(stopwatch.read());
        onProgress();
      },
    };
    queues.set(node, queue);
    return {
      turn: queue.push(entry) > CONCURRENT_HANDSHAKES_MAX ? new Promise((resolve) => (entry.start = resolve)) : null,
      end: (outcome) => {
        const index = queue.indexOf(entry);
        if (index < 0) return;
        stopwatch.stop();
        queue.splice(index, 1);
        if (queue.length === 0) queues.delete(node);
        queue[CONCURRENT_HANDSHAKES_MAX - 1]?.start();
        if (outcome === 'answered') for (const later of queue.slice(index)) later.onProgress();
        const ms = stopwatch.read();
        if (outcome === 'answered' || (outcome === 'unanswered' && ms >= SLOW_HANDSHAKE_MS)) this.#record(ms);
      },
    };
  }

  #record(handshakeMs: number): void {
    const pauseMs = Math.min(PROBE_PAUSE_FACTOR * handshakeMs, PROBE_PAUSE_MS_MAX);
    this.#latestHandshakeMs = handshakeMs;
    this.probesResumeAtMs = handshakeMs < SLOW_HANDSHAKE_MS ? 0 : this.#clock.monotonicMs() + pauseMs;
  }
}

/**
 * Reads 0 until a timer has fired twice, so that an application that blocks its event loop once, however long, does not
 * make a handshake count as slow.
 */
function startStopwatch(clock: Clock): { read(): number; stop(): void } {
  const startMs = clock.monotonicMs();
  const afterHalf = (callback: () => void) => clock.after(SLOW_HANDSHAKE_MS / 2, callback, { unref: true });
  let isSlow = false;
  let cancel = afterHalf(() => {
    cancel = afterHalf(() => (isSlow = true));
  });
  return { read: () => (isSlow ? clock.monotonicMs() - startMs : 0), stop: () => cancel() };
}
