import { Op, type SessionPlace, WriteCommand } from '../../kv/operations/operations.ts';
import { BAD_LINE, NO_SESSION, SESSION_ENDED } from '../../memcached/replies.ts';
import type { Replica, WriteCompletion } from '../../replica/replica.ts';
import { Command } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { type Proposer, propose } from '../requests/requests.ts';
import { historyOf } from '../requests/session-answers.ts';
import type { Slot } from '../requests/slots.ts';

const command = new WriteCommand();
const NO_BYTES = Buffer.alloc(0);

/**
 * The session of the client of one connection (docs/protocol.md). The state machine decides which of its writes are
 * applied; this only says which write each one is.
 */
export class ConnectionSession {
  readonly #replica: Replica;
  readonly #writes: Proposer;
  /** Null until the client has begun a session, or gone on with one, over this connection. */
  #place: { sessionId: number; way: number; number: number } | null = null;

  constructor(replica: Replica, writes: Proposer) {
    this.#replica = replica;
    this.#writes = writes;
  }

  get isOpen(): boolean {
    return this.#place !== null;
  }

  goOn(sessionId: number, way: number): void {
    this.#place = { sessionId, way, number: 0 };
  }

  end(): void {
    this.#place = null;
  }

  /** Proposes what the parser holds: a write with a number, or a change of the session. */
  place(slot: Slot, parser: Request, input: Buffer): void {
    if (parser.command !== Command.session && this.#place !== null) {
      this.#place.number = parser.number;
      propose(slot, parser, input, this);
      // Its reply is the same if the write was applied before.
      slot.found = null;
      return;
    }
    const reply = parser.command === Command.session ? this.#change(slot, parser.subject) : NO_SESSION;
    if (reply === null) return;
    slot.command = Command.reply;
    slot.reply = reply;
  }

  propose(write: WriteCommand, completion: WriteCompletion): void {
    write.session = this.#place;
    this.#writes.propose(write, completion);
  }

  /**
   * Proposes what a line asks for: `session`, `session ID N` or `session end`. Returns a reply instead if there is
   * nothing to propose.
   */
  #change(slot: Slot, words: string): Buffer | null {
    if (words === '') return this.#propose(slot, Op.beginSession, null);
    if (words === 'end') return this.#place === null ? SESSION_ENDED : this.#propose(slot, Op.endSession, this.#place);
    const [, history, id = '', next] = /^([0-9a-f]+)-([1-9]\d{0,15}) ([1-9]\d{0,15})$/.exec(words) ?? [];
    if (next === undefined) return BAD_LINE;
    if (history !== historyOf(this.#replica.status().clusterId)) return SESSION_ENDED;
    return this.#propose(slot, Op.resumeSession, { sessionId: Number(id), way: 0, number: Number(next) });
  }

  #propose(slot: Slot, op: Op, place: SessionPlace | null): null {
    command.begin(op, NO_BYTES, 0, 0);
    command.session = place;
    slot.awaited = 1;
    this.#replica.propose(command, slot);
    return null;
  }
}
