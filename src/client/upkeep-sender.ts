/**
 * Sends the requests that keep locks and ephemeral items alive. They must not wait behind the application's calls, not
 * even behind transactions that check the same lock, so they are unordered and skip the connection's queue.
 *
 * Requests that were already sent can still delay them, such as large values or thousands of reads. A slow request is
 * therefore *hedged*: it is repeated on spare connections, and so it must be safe to apply twice. Always using those
 * would cost every holder another session, and would lose locks at a node's connection limit.
 */
import type { Clock } from '../base/clock.ts';
import { PROBE_DELAY_MS } from './nodes/connection.ts';
import type { GracefulSender, Send } from './nodes/failover.ts';

export class UpkeepSender {
  readonly #main: GracefulSender;
  readonly #createSpare: () => GracefulSender;
  readonly #clock: Clock;
  #spare: GracefulSender | undefined;
  #spareClosed: Promise<unknown> | undefined;
  #pendingCount = 0;

  constructor(main: GracefulSender, createSpare: () => GracefulSender, clock: Clock) {
    this.#main = main;
    this.#createSpare = createSpare;
    this.#clock = clock;
  }

  readonly send: Send = (_keys, bytes, effect, shape, options) =>
    new Promise((resolve, reject) => {
      let hedge: AbortController | undefined;
      const cancelTimer = this.#clock.after(PROBE_DELAY_MS, () => {
        // Without other calls, the cluster or the network is slow, and another connection would not help.
        if (this.#main.pendingCount <= this.#pendingCount) return;
        hedge = new AbortController();
        this.#spare ??= this.#createSpare();
        this.#spare.send([], bytes, effect, shape, { signal: hedge.signal }).then(resolve, () => {});
      });
      this.#pendingCount++;
      const reply = this.#main.send([], bytes, effect, shape, { ...options, priority: 'urgent' });
      void reply.then(resolve, reject).then(() => {
        cancelTimer();
        hedge?.abort();
        if (--this.#pendingCount === 0 && hedge === undefined) void this.closeSpare();
      });
    });

  async closeSpare(): Promise<void> {
    this.#spareClosed = this.#spare?.close() ?? this.#spareClosed;
    this.#spare = undefined;
    await this.#spareClosed;
  }
}
