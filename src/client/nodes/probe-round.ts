/** The temporary connections and timers of one round of a health check or a login check. */
import { PROBE_KEY } from '../../requests/probe-key.ts';
import { type ClientSettings, type CloseInfo, Connection, PROBE_DELAY_MS } from './connection.ts';
import type { Endpoint } from './endpoints.ts';
import { isNodeFailure } from './outcomes.ts';

/** Every version supports `get`, the key does not need to exist, and every user may request it. */
export const PROBE_REQUEST = `get ${PROBE_KEY}\r\n`;

export interface ProbeEvents {
  onReady(handshakeMs: number): void;
  onAnswer(responseMs: number): void;
  onClosed?(info: CloseInfo): void;
}

/** `problem` is null if the node has answered the greeting. */
type ContactListener = (node: Endpoint, problem: string | null) => void;

export class ProbeRound {
  readonly #settings: ClientSettings;
  readonly #onContact: ContactListener;
  readonly #cleanups: (() => void)[] = [];

  constructor(settings: ClientSettings, onContact: ContactListener) {
    this.#onContact = onContact;
    this.#settings = settings;
  }

  /** Returns a function that sends a probe, to be called after `onReady`. */
  connect(node: Endpoint, events: ProbeEvents): () => void {
    const { clock } = this.#settings;
    const startMs = clock.monotonicMs();
    let isStopped = false;
    let isReady = false;
    const connection: Connection<number> = new Connection<number>(node, this.#settings, {
      onReady: () => {
        isReady = true;
        this.#onContact(node, null);
        events.onReady(clock.monotonicMs() - startMs);
      },
      onSlowChange: (isSlow) => {
        if (isSlow && !isReady) this.#onContact(node, `${node.label} does not answer new connections`);
      },
      onReply(sentAtMs, { line }) {
        if (isNodeFailure(line)) connection.fail(line);
        else events.onAnswer(clock.monotonicMs() - sentAtMs);
      },
      onClosed: (info) => {
        if (isStopped) return;
        if (!isReady) this.#onContact(node, info.message);
        events.onClosed?.(info);
      },
    });
    this.#cleanups.push(() => {
      isStopped = true;
      connection.destroy();
    });
    return () => {
      if (connection.isOpen) connection.send(clock.monotonicMs(), Buffer.from(PROBE_REQUEST));
    };
  }

  /** Keeps probing `node`. After each answer, `onTimes` gets the growing list of response times. */
  measure(node: Endpoint, onClosed: () => void, onTimes: (timesMs: number[], handshakeMs: number) => void): void {
    const { random } = this.#settings;
    const timesMs: number[] = [];
    let handshakeMs = 0;
    const keepProbing = () => {
      probe();
      // Regular probes could fall in step with the period of a CPU limit.
      this.after((PROBE_DELAY_MS * (0.5 + random())) / 2, keepProbing);
    };
    const probe = this.connect(node, {
      onReady(ms) {
        handshakeMs = ms;
        keepProbing();
      },
      onAnswer(responseMs) {
        timesMs.push(responseMs);
        onTimes(timesMs, handshakeMs);
      },
      onClosed,
    });
  }

  after(delayMs: number, callback: () => void): void {
    this.#cleanups.push(this.#settings.clock.after(delayMs, callback));
  }

  stop(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }
}
