/**
 * Decides whether a node that is slow to respond has failed, long before its timeout. The rule is: **a node has
 * failed if another node answers four consecutive probes while it answers none.**
 *
 * A probe is a linearizable read on a new connection, so only a node that can reach a leader answers it. The rule
 * compares nodes with each other instead of with a deadline, so the usual causes of slowness do not trigger it:
 *
 * - A large value or a slow disk delays the original connection, but not the probe.
 * - A slow network or an overloaded cluster delays all probes alike, and the other node needs four round trips.
 * - During an election no node answers, and afterwards all of them do.
 * - A paused application sends no probes, and reads the slow node's sockets between any two of them.
 *
 * A NAT or firewall may also drop an idle connection silently. So if the node answers a probe, while a connection that
 * was idle stays silent for another probe delay, the client reconnects to the same node.
 */
import { PROBE_KEY } from '../../requests/probe-key.ts';
import { type ClientSettings, Connection, PROBE_DELAY_MS } from './connection.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { isNodeFailure } from './outcomes.ts';

/** Every version supports `get`, the key does not need to exist, and every user may request it. */
export const PROBE_REQUEST = `get ${PROBE_KEY}\r\n`;
/** With the pauses between them, these probes span 150 ms: more than nodes differ in learning of a new leader. */
const PROBES_BEFORE_FAILOVER = 4;
/** The pause between probes is this fraction of the probe delay: 50 ms by default. */
const PROBE_INTERVAL_RATIO = 1 / 5;

/**
 * A client starts at most one round per this many probe delays: 3 s by default. A round opens a connection to every
 * node, and an overloaded cluster is slow for all of its clients at once, so frequent rounds would keep it overloaded.
 */
const ROUND_INTERVAL_RATIO = 12;
/** When each client may start its next round. This outlives a health check, which ends with the next response. */
const nextRoundAtMs = new WeakMap<Endpoints, number>();

interface HealthCheckOwner {
  /** Whether any slow connection was idle before. */
  mayBeDropped(): boolean;
  onFailed(alternative: Endpoint): void;
}

/** Runs until `suspect` has failed, or until `stop`. */
export class HealthCheck {
  readonly #suspectNode: Endpoint;
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #owner: HealthCheckOwner;
  readonly #probeDelayMs: number;
  /** Closes the connections and cancels the timers of the current round. */
  #cleanups: (() => void)[] = [];

  constructor(suspect: Endpoint, endpoints: Endpoints, settings: ClientSettings, owner: HealthCheckOwner) {
    this.#suspectNode = suspect;
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#owner = owner;
    this.#probeDelayMs = settings.probeDelayMs ?? PROBE_DELAY_MS;
    this.#startRound();
  }

  stop(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  /** The suspect gets a head start, so that a healthy but busy node causes no load on the others. */
  #startRound(): void {
    const nowMs = this.#settings.clock.monotonicMs();
    const waitMs = (nextRoundAtMs.get(this.#endpoints) ?? nowMs) - nowMs;
    if (waitMs > 0) {
      this.#scheduleInRound(waitMs, () => this.#startRound());
      return;
    }
    nextRoundAtMs.set(this.#endpoints, nowMs + this.#probeDelayMs * ROUND_INTERVAL_RATIO);
    const endRound = (hasAnswered: boolean) => {
      this.stop();
      this.#scheduleInRound(this.#probeDelayMs, () => {
        if (hasAnswered && this.#owner.mayBeDropped()) this.#owner.onFailed(this.#suspectNode);
        else this.#startRound();
      });
    };
    // A node that rejects the connection, for example at its connection limit, may still be serving the existing ones.
    this.#probe(
      this.#suspectNode,
      () => endRound(true),
      () => endRound(false),
    );
    this.#scheduleInRound(this.#probeDelayMs * PROBE_INTERVAL_RATIO, () => {
      for (const other of this.#endpoints.all) if (other !== this.#suspectNode) this.#probeAlternative(other);
    });
  }

  #probeAlternative(node: Endpoint): void {
    let answers = 0;
    this.#probe(node, (probeAgain) => {
      if (++answers < PROBES_BEFORE_FAILOVER) {
        this.#scheduleInRound(this.#probeDelayMs * PROBE_INTERVAL_RATIO, probeAgain);
        return;
      }
      this.stop();
      this.#owner.onFailed(node);
    });
  }

  #probe(node: Endpoint, onAnswer: (probeAgain: () => void) => void, onRejected = () => {}): void {
    let isStopped = false;
    const send = () => {
      if (connection.isOpen) connection.send('probe', Buffer.from(PROBE_REQUEST));
    };
    const connection: Connection<'probe'> = new Connection<'probe'>(node, this.#settings, {
      onReady: send,
      onReply(_, { line }) {
        if (!isNodeFailure(line)) onAnswer(send);
      },
      onClosed({ cause }) {
        if (!isStopped && (cause === 'rejected' || cause === 'login-refused')) onRejected();
      },
    });
    this.#cleanups.push(() => {
      isStopped = true;
      connection.destroy();
    });
  }

  #scheduleInRound(delayMs: number, callback: () => void): void {
    this.#cleanups.push(this.#settings.clock.after(delayMs, callback));
  }
}
