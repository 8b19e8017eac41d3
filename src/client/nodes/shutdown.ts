/**
 * Closes a sender. Its session is ended first, which may mean connecting and resuming it: a session that is left open
 * occupies one of the cluster's slots until it expires.
 */
import type { Clock } from '../../base/clock.ts';
import type { Call } from './call.ts';
import type { Channels } from './channels.ts';
import type { SessionWindow } from './session-window.ts';

/** How long to wait for the session to end. Otherwise the session expires within an hour. */
const CLOSE_TIMEOUT_MS = 1000;

export class Shutdown {
  /** Resolves when the sockets are closed. */
  readonly done: Promise<void>;
  readonly #channels: Channels<Call>;
  readonly #window: SessionWindow<Call>;
  readonly #cancelTimeout: () => void;
  #resolveDone: (socketsClosed: Promise<void>) => void = () => {};
  #isFinished = false;

  constructor(channels: Channels<Call>, window: SessionWindow<Call>, clock: Clock) {
    this.#channels = channels;
    this.#window = window;
    this.#cancelTimeout = clock.after(CLOSE_TIMEOUT_MS, () => this.finish());
    this.done = new Promise((resolve) => {
      this.#resolveDone = resolve;
    });
  }

  /** Takes the next step toward ending the session. Must be called whenever the write channel has changed. */
  advance(): void {
    const channel = this.#channels.writes;
    if (this.#isFinished || channel?.state === 'resuming' || channel?.state === 'ending') return;
    if (!this.#window.hasSession || channel?.state === 'awaiting-space') {
      this.finish();
    } else if (channel === null) {
      if (!this.#channels.dial('writes')) this.finish();
    } else if (channel.state === 'ready' && channel.connection.isOpen) {
      channel.enter('ending');
      channel.sendControl('session end');
    }
  }

  /** Closes the connections, whether or not the session has ended. */
  finish(): void {
    if (this.#isFinished) return;
    this.#isFinished = true;
    this.#cancelTimeout();
    this.#resolveDone(this.#channels.close());
  }
}
