/**
 * Sends the calls that need an attempt, or starts the connection or handshake that they are waiting for. It never
 * settles a call or fails over, so dispatching cannot trigger further dispatching.
 */
import type { Call } from './call.ts';
import type { Channels } from './channels.ts';
import type { Handshake } from './handshake.ts';
import type { PendingCalls } from './pending-calls.ts';
import type { SessionWindow } from './session-window.ts';

export class Dispatcher {
  readonly #calls: PendingCalls;
  readonly #window: SessionWindow<Call>;
  readonly #channels: Channels<Call>;
  readonly #handshake: Handshake;

  constructor(calls: PendingCalls, window: SessionWindow<Call>, channels: Channels<Call>, handshake: Handshake) {
    this.#calls = calls;
    this.#window = window;
    this.#channels = channels;
    this.#handshake = handshake;
  }

  /** Dispatches the calls whose keys have become free, and then `calls`. */
  dispatch(calls: Iterable<Call> = []): void {
    for (const call of this.#calls.takeUnblocked()) this.#dispatchOne(call);
    for (const call of calls) this.#dispatchOne(call);
  }

  /** Sends as many calls from the session's queue as its capacity allows. */
  fillWindow(): void {
    const { writes, reasonToLeave } = this.#channels;
    if (writes?.state !== 'ready' || reasonToLeave !== null) return;
    for (const call of this.#window.admitQueued()) call.startAttempt(writes);
  }

  #dispatchOne(call: Call): void {
    if (!call.needsAttempt || this.#channels.reasonToLeave !== null) return;
    const channel = this.#channels[call.route];
    if (channel === null) {
      this.#channels.dial(call.route);
      return;
    }
    if (channel.state !== 'ready' || !channel.connection.isOpen) return;
    if (this.#handshake.isNeededFor(call, channel)) {
      this.#handshake.start(channel);
    } else if (call.route === 'reads' || !this.#window.hasSession) {
      call.startAttempt(channel);
    } else if (!call.isNumbered) {
      // Only the handshake resends a numbered write, to keep the sequence in order.
      this.#window.enqueue(call);
      this.fillWindow();
    }
  }
}
