/** Decides when a waiter cannot rely on the queue, and takes a ticket too (docs/internals/design/locks.md, Tickets). */
import type { Context } from './context.ts';
import { TicketWait } from './ticket-wait.ts';
import type { TurnWait } from './turn-wait.ts';

/** After this many lost turns, a client also takes a ticket, because an older leader lets ticket owners win. */
const LOSSES_BEFORE_TICKET = 2;

export class TicketFallback {
  readonly #context: Context;
  readonly #key: string;
  #ticket: TicketWait | undefined;

  constructor(context: Context, key: string) {
    this.#context = context;
    this.#key = key;
  }

  /** Resolves when the ticket is due, and so never while the queue serves this waiter. */
  next(wait: TurnWait, losses: number, turnMs: number): Promise<'fallback'> {
    const needsTicket = this.#ticket || losses >= LOSSES_BEFORE_TICKET ? Promise.resolve() : wait.whenRefused;
    return needsTicket.then(() => {
      this.#ticket ??= new TicketWait(this.#context, this.#key, turnMs);
      return this.#ticket.next();
    });
  }

  leave(): void {
    this.#ticket?.leave();
  }
}
