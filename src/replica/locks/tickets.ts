/**
 * A lock's tickets, as its queue reads and changes them (docs/internals/design/locks.md, Tickets).
 *
 * Their owners know nothing of the queue, but leave a free lock alone for a while if other tickets are ahead of theirs.
 * A *barrier* keeps them from winning a waiter's turn: a run of tickets in front of all others.
 */
import { isLock } from '../../base/lock-id.ts';
import {
  canBeTickets,
  emptyTicketsFrom,
  parseTickets,
  parseTicketTimeoutMs,
  TICKET_TIMEOUT_MS,
  TICKETS_TTL,
  ticketsKeyOf,
  ticketTimeoutKeyOf,
} from '../../base/lock-tickets.ts';
import { KEY_BYTES_MAX } from '../../kv/operations/batch.ts';
import { type Cas, type Item, Op, WriteCommand } from '../../kv/operations/operations.ts';
import type { StateMachine } from '../../kv/state-machine.ts';

export interface TicketsHost {
  readonly state: Pick<StateMachine, 'get' | 'appliedIndex' | 'timeMs'>;
  /** Proposes the commands together. Calls `onSettled` when they have been applied or have failed. */
  write(commands: readonly WriteCommand[], onSettled?: () => void): void;
}

/** If none of this many open turns in a row serves a ticket, the first has no owner, or none that can win. */
const FRUITLESS_TURNS_MAX = 3;

export class LockTickets {
  barrier: 'down' | 'rising' | 'up' = 'down';
  readonly #lockKey: string;
  readonly #key: string;
  readonly #host: TicketsHost;
  #barrierLength = 0;
  /** The version of the tickets when they were last found to be abandoned. */
  #abandonedCas: Cas | undefined;
  #servedAtLastTurn: number | undefined;
  #fruitlessTurnCount = 0;

  constructor(lockKey: string, host: TicketsHost) {
    this.#lockKey = lockKey;
    this.#key = ticketsKeyOf(lockKey);
    this.#host = host;
  }

  /** Null if there are no tickets, or only abandoned ones. */
  get waitingCount(): number | null {
    const item = this.#item;
    if (item === undefined || item.cas === this.#abandonedCas) return null;
    const { served, issued } = parseTickets(item.value);
    return issued - served;
  }

  /** The time that each ticket's owner gets. */
  get timeoutMs(): number {
    return parseTicketTimeoutMs(this.#host.state.get(ticketTimeoutKeyOf(this.#lockKey))?.value);
  }

  raiseBarrier(turnMs: number, onUp: () => void): void {
    if (this.barrier !== 'down' || !this.#mayWrite()) return;
    const { state } = this.#host;
    const { served } = parseTickets(this.#item?.value ?? '');
    // The inverse of `skipDelayMs`.
    this.#barrierLength = Math.ceil(2 ** (turnMs / TICKET_TIMEOUT_MS)) - 1;
    const restart = served < this.#barrierLength ? [this.#command(Op.set, emptyTicketsFrom(state.appliedIndex))] : [];
    this.barrier = 'rising';
    this.#host.write([...restart, this.#command(Op.decr).setArg(this.#barrierLength, 0)], () => {
      if (this.barrier === 'rising') this.barrier = 'up';
      onUp();
    });
  }

  lowerBarrier(): void {
    if (this.barrier === 'down') return;
    this.barrier = 'down';
    const count = this.waitingCount ?? 0;
    if (count === this.#barrierLength) this.#delete();
    // With fewer tickets, a client has waited for long enough to skip the barrier.
    if (count >= this.#barrierLength) this.#host.write([this.#command(Op.incr).setArg(this.#barrierLength, 0)]);
  }

  /** Owners skip an abandoned ticket only if the lock stays free, which clients that poll can prevent. */
  recordOpenTurn(outcome: 'used' | 'missed'): void {
    const item = this.#item;
    const served = item && parseTickets(item.value).served;
    this.#fruitlessTurnCount = served === this.#servedAtLastTurn ? this.#fruitlessTurnCount + 1 : 0;
    this.#servedAtLastTurn = served;
    if (outcome === 'missed' || this.#fruitlessTurnCount >= FRUITLESS_TURNS_MAX) this.#abandonedCas = item?.cas;
  }

  /** They would make every newcomer queue. An owner who is still there takes a new ticket. */
  deleteIfAbandoned(): void {
    if (this.#abandonedCas !== undefined && this.waitingCount === null && this.#mayWrite()) this.#delete();
  }

  /** The key of the tickets is reserved only if a Node.js client uses the lock. */
  #mayWrite(): boolean {
    const { state } = this.#host;
    const [holder, item] = [state.get(this.#lockKey), state.get(this.#key)];
    if (this.#key.length > KEY_BYTES_MAX || (item && !this.#item)) return false;
    return parseTickets(item?.value ?? '').served > 0 || (holder !== undefined && isLock(holder));
  }

  /** Has no effect if a client changes the tickets first. */
  #delete(): void {
    const cas = this.#item?.cas;
    if (cas === undefined) return;
    const [high, low] = [Number(BigInt(cas) >> 32n), Number(BigInt.asUintN(32, BigInt(cas)))];
    this.#host.write([this.#command(Op.cas, '', -1).setArg(high, low)]);
  }

  /** Undefined also if the item is the application's. */
  get #item(): Item | undefined {
    const { state } = this.#host;
    const item = state.get(this.#key);
    return item && canBeTickets(item.value, Math.floor((item.expiresAtMs - state.timeMs) / 1000)) ? item : undefined;
  }

  /** A negative TTL deletes the item. */
  #command(op: Op, value?: string, ttlSeconds = TICKETS_TTL.ttlSeconds): WriteCommand {
    const source = Buffer.from(this.#key + (value ?? ''), 'latin1');
    const command = new WriteCommand().begin(op, source, 0, this.#key.length);
    return value === undefined ? command : command.setStorageFields(0, ttlSeconds, this.#key.length, source.length);
  }
}
