import { AUTHOR_LEVEL, Op, type SessionPosition, WriteCommand } from '../../kv/operations/operations.ts';
import type { Replica, WriteCompletion } from '../../replica/replica.ts';
import { Command } from '../../requests/commands.ts';
import { NOTHING, type Request, type SessionRequest } from '../../requests/request.ts';
import { propose } from '../requests/proposals.ts';
import { clusterTagOf, type Status } from '../requests/protocol.ts';
import type { Slot } from '../requests/slots.ts';

const command = new WriteCommand();

/**
 * The client session of one connection (docs/reference/memcached-protocol.md). This class only labels each write with
 * its session and sequence number. The state machine decides whether the write is applied.
 */
export class ConnectionSession {
  readonly #replica: Replica;
  readonly #writes: Pick<Replica, 'propose'>;
  /** Null until the client has opened or resumed a session on this connection. */
  #position: { sessionId: number; epoch: number; number: number } | null = null;
  /** Whether the pending `session` command has a user, but may reach the log without an author. */
  #mayLackAuthor = false;

  constructor(replica: Replica, writes: Pick<Replica, 'propose'>) {
    this.#writes = writes;
    this.#replica = replica;
  }

  get isOpen(): boolean {
    return this.#position !== null;
  }

  /** Proposes a numbered write or a `session` command. Returns a status instead if there is nothing to propose. */
  submit(slot: Slot, parser: Request, input: Buffer): Status | null {
    if (parser.command === Command.session) return this.#submitChange(slot, parser.session);
    if (this.#position === null) return 'noSession';
    this.#position.number = parser.number;
    propose(slot, parser, input, this);
    // A retry gets the remembered result, which has no item, and its reply must be the same.
    slot.found = null;
    return null;
  }

  propose(write: WriteCommand, completion: WriteCompletion): void {
    write.session = this.#position;
    this.#writes.propose(write, completion);
  }

  /** Applies the result of a `session` command to this connection, and returns the reply. */
  finishChange(slot: Slot): Status {
    // The command ran as a read, to catch up. If the cluster turns out to have sessions, the client should retry.
    if (slot.ownsConfirmation) return this.#replica.mayPropose(Op.beginSession) ? 'retry' : 'sessionsUnavailable';
    // If this node had not applied the level entry yet, even the session's owner was rejected. A retry has an author.
    if (slot.code === 'sessionEnded' && this.#mayLackAuthor && this.#replica.status().level >= AUTHOR_LEVEL)
      return 'retry';
    if (slot.code !== 'number' && slot.code !== 'ok') return slot.code;
    if (slot.detail?.kind !== 'session') {
      this.#position = null;
      return 'ok';
    }
    const { sessionId, epoch, last } = slot.detail;
    this.#position = { sessionId, epoch, number: 0 };
    return { kind: 'sessionOpened', clusterTag: clusterTagOf(this.#replica), sessionId, last };
  }

  #submitChange(slot: Slot, request: SessionRequest): Status | null {
    switch (request.action) {
      case 'open':
        return this.#proposeChange(slot, Op.beginSession, null);
      case 'resume': {
        const { clusterTag, sessionId, next } = request;
        if (clusterTag !== clusterTagOf(this.#replica)) return 'sessionEnded';
        return this.#proposeChange(slot, Op.resumeSession, { sessionId, epoch: 0, number: next });
      }
      case 'end':
        return this.#position === null ? 'sessionEnded' : this.#proposeChange(slot, Op.endSession, this.#position);
      case 'malformed':
        return 'malformed';
    }
  }

  #proposeChange(slot: Slot, op: Op, place: SessionPosition | null): null {
    command.begin(op, NOTHING, 0, 0);
    command.session = place;
    this.#mayLackAuthor = slot.user !== null && !this.#replica.mayPropose(Op.author);
    slot.awaited = 1;
    this.#replica.propose(command, slot);
    return null;
  }
}
