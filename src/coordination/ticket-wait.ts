/**
 * Waits for a lock with a ticket, as clients up to 1.0.0-rc.1 do (docs/internals/design/locks.md, Tickets). It follows
 * the lock and its tickets, and reads them while it has no subscriptions.
 */
import { TURN_MS_MAX } from '../base/lock-id.ts';
import {
  parseTicketTimeoutMs,
  skipDelayMs,
  TICKET_TIMEOUT_MS,
  type Tickets,
  ticketsKeyOf,
  ticketTimeoutKeyOf,
} from '../base/lock-tickets.ts';
import type { Item } from '../client/api.ts';
import type { Context } from './context.ts';
import { RETRY_DELAY_MS } from './held-items.ts';
import { watchItem } from './item-watch.ts';
import { readTickets, renewTickets, requestTicketTimeout, serveTickets, takeTicket, ticketsOf } from './tickets.ts';
import { isLockHeld, OUTAGE_CHECK_MS } from './turn-wait.ts';

interface View {
  readonly isHeld: boolean;
  readonly tickets: Item | null;
  /** A slow waiter's request. Absent if the view comes from the subscriptions, which may lag and so justify no skip. */
  readonly request?: Item | null;
}

/** Since when the lock has been free, with the same ticket next. */
interface Stall {
  readonly served: number | null;
  readonly sinceMs: number;
}

const NO_STALL: Stall = { served: null, sinceMs: Number.POSITIVE_INFINITY };

export class TicketWait {
  readonly #context: Context;
  readonly #key: string;
  /** An item is undefined while it has no subscription. */
  readonly #mirror: Partial<Record<'lock' | 'tickets', Item | null | undefined>> = {};
  readonly #cleanups: (() => unknown)[];
  /** Null if none could be taken, in which case the client tries whenever the lock is free. */
  #ticket: number | null = null;
  /** The time that this client needs to take the free lock. */
  #neededMs: number;
  #waiting: Promise<'due' | 'held'> | null = null;
  #isDue = false;
  /** When the client stopped waiting; Infinity until then. */
  #leftAtMs = Number.POSITIVE_INFINITY;
  #hasChanged = false;
  #wake = () => {};

  constructor(context: Context, key: string, neededMs: number) {
    this.#context = context;
    this.#key = key;
    this.#neededMs = neededMs;
    this.#cleanups = [this.#follow('lock', key), this.#follow('tickets', ticketsKeyOf(key))];
  }

  /** Resolves when the lock is free, and the tickets ahead have been served or have timed out. */
  async next(): Promise<'fallback'> {
    this.#isDue = false;
    this.#waiting ??= this.#wait().finally(() => (this.#waiting = null));
    this.#isDue = (await this.#waiting) === 'due';
    return 'fallback';
  }

  /**
   * Call when the client has the lock, or no longer wants it. The wait continues in the background for a while, to
   * serve the ticket when it is the next, so that nobody has to skip it. It also continues while the lock is free.
   * Otherwise, callers that abort before an abandoned ticket times out would never get past it.
   */
  leave(): void {
    this.#leftAtMs = this.#context.clock.monotonicMs();
    this.#wake();
    void this.#serve()
      .catch(() => {})
      .then(() => Promise.allSettled(this.#cleanups.map((cleanup) => cleanup())));
  }

  async #wait(): Promise<'due' | 'held'> {
    const { clock } = this.#context;
    let stall: Stall = NO_STALL;
    let wasBehind = false;
    for (let view = await this.#read(), timeoutMs = TICKET_TIMEOUT_MS; ; ) {
      const { served } = this.#hasTicket(view.tickets) ? ticketsOf(view.tickets) : await this.#join(view);
      const isRead = view.request !== undefined;
      if (isRead) timeoutMs = parseTicketTimeoutMs(view.request?.value.toString());
      if (view.isHeld) stall = NO_STALL;
      else if (stall.served !== served) stall = { served, sinceMs: clock.monotonicMs() };
      const ahead = (this.#ticket ?? 0) - served - 1;
      const lingerMs = view.isHeld ? this.#leftAtMs + TURN_MS_MAX - clock.monotonicMs() : Number.POSITIVE_INFINITY;
      if (view.isHeld && this.#hasLeft && (ahead <= 0 || lingerMs <= 0)) return 'held';
      // A client that was ahead may have withdrawn the request that this one relied on.
      if (ahead === 0 && wasBehind) this.#requestTime(view, false);
      wasBehind = ahead > 0;
      // The barrier that a stopped leader leaves can be a million tickets, but stands for only one turn.
      const delayMs = Math.min(skipDelayMs(ahead, timeoutMs), timeoutMs + TURN_MS_MAX);
      const leftMs = stall.sinceMs + delayMs - clock.monotonicMs();
      if (leftMs <= 0 && (ahead <= 0 || isRead)) return 'due';
      view = (await this.#awaitChange(Math.min(leftMs, lingerMs))) ?? (await this.#read());
    }
  }

  get #hasLeft(): boolean {
    return Number.isFinite(this.#leftAtMs);
  }

  #hasTicket(item: Item | null | undefined): item is Item {
    const { served, issued } = ticketsOf(item);
    return this.#ticket !== null && served < this.#ticket && this.#ticket <= issued;
  }

  async #join(view: View): Promise<Tickets> {
    const { client } = this.#context;
    const wasSkipped = this.#ticket !== null;
    // Doubling gives a client that was skipped the time that it needs, whatever delays it.
    if (wasSkipped) this.#neededMs = Math.min(2 * this.#neededMs, TURN_MS_MAX);
    const taking = this.#hasLeft ? null : takeTicket(client, this.#key, view.tickets);
    this.#requestTime(view, wasSkipped);
    const tickets = await taking;
    this.#ticket = tickets?.issued ?? null;
    return tickets ?? ticketsOf(view.tickets);
  }

  /** Asks the clients behind to wait long enough for this one. */
  #requestTime(view: View, takesOver: boolean): void {
    if (this.#hasLeft || this.#neededMs <= TICKET_TIMEOUT_MS) return;
    const wanted = { ms: this.#neededMs, known: view.request ?? null, takesOver };
    const request = requestTicketTimeout(this.#context.client, this.#key, wanted);
    request.catch(() => {});
    this.#cleanups.push(() => request.then((withdraw) => withdraw()));
  }

  /** Serving a ticket that is not due would skip the clients ahead. */
  async #serve(): Promise<void> {
    const { client } = this.#context;
    const isDue = this.#isDue || (await this.#waiting) === 'due';
    const item = this.#hasTicket(this.#mirror.tickets) ? this.#mirror.tickets : await readTickets(client, this.#key);
    if (this.#ticket !== null && this.#hasTicket(item) && (isDue || this.#ticket === ticketsOf(item).served + 1))
      await serveTickets(client, this.#key, item, this.#ticket);
  }

  async #read(): Promise<View> {
    const { client } = this.#context;
    const [isHeld, tickets, request] = await Promise.all([
      isLockHeld(client, this.#key),
      readTickets(client, this.#key),
      client.getItem(ticketTimeoutKeyOf(this.#key)).catch(() => null),
    ]);
    if (this.#hasTicket(tickets)) renewTickets(client, this.#key, tickets).catch(() => {});
    return { isHeld, tickets, request };
  }

  /** Returns null if the caller has to read instead, at the latest after `msMax`. */
  async #awaitChange(msMax: number): Promise<View | null> {
    const isFollowing = this.#mirror.lock !== undefined && this.#mirror.tickets !== undefined;
    if (!this.#hasChanged && msMax > 0) {
      const woken = new Promise<void>((resolve) => (this.#wake = resolve));
      const cancel = this.#context.clock.after(
        Math.min(msMax, isFollowing ? OUTAGE_CHECK_MS : RETRY_DELAY_MS),
        this.#wake,
      );
      await woken;
      cancel();
    }
    const { lock, tickets } = this.#hasChanged ? this.#mirror : {};
    this.#hasChanged = false;
    // The mirror may only be too old to have the ticket.
    return lock !== undefined && this.#hasTicket(tickets) ? { isHeld: lock !== null, tickets } : null;
  }

  #follow(name: 'lock' | 'tickets', key: string): () => void {
    return watchItem(this.#context.clock, {
      key,
      startDelayMs: 0,
      subscribe: (signal) => this.#context.client.follow(key, { exact: true, signal }),
      onItem: (item) => {
        this.#mirror[name] = item;
        this.#hasChanged = true;
        this.#wake();
      },
    });
  }
}
