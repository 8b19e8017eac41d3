import { Op, type SessionPosition, WriteCommand } from '../../kv/operations/operations.ts';
import type { Replica, WriteCompletion } from '../../replica/replica.ts';
import type { SessionRequest } from '../../requests/arguments.ts';
import { EMPTY_REPLY } from '../../requests/request.ts';
import type { Proposer } from '../requests/proposals.ts';
import { type ConnectionReplyStatus, clusterTagOf } from '../requests/protocol.ts';
import type { Slot } from '../requests/slots.ts';

const scratchCommand = new WriteCommand();

/**
 * The client session of one connection (docs/reference/memcached-protocol.md). This class only labels each write with
 * its session and sequence number. The state machine decides whether the write is applied.
 */
export class ConnectionSession {
  readonly #replica: Replica;
  readonly #writeProposer: Proposer;
  /** Null until the client has opened or resumed a session on this connection. */
  #sessionPosition: { sessionId: number; epoch: number; number: number } | null = null;
  /** The writes up to this sequence number have been applied, abandoned, or proposed by this connection. */
  #lastUsedNumber = 0;
  /** The last write that the pending `session` command abandons, unless it has been applied. */
  #lastAbandonedNumber = 0;

  constructor(replica: Replica, writeProposer: Proposer) {
    this.#writeProposer = writeProposer;
    this.#replica = replica;
  }

  get isOpen(): boolean {
    return this.#sessionPosition !== null;
  }

  /**
   * Whether the session has already used this sequence number. If not, no earlier attempt at the write can take effect,
   * because resuming the session has fenced off the client's other connections.
   */
  isRetry(number: number): boolean {
    return number > 0 && number <= this.#lastUsedNumber;
  }

  /** Whether a write will be out of order, for example because the one before it was rejected. */
  isAfterGap(number: number): boolean {
    return number > this.#lastUsedNumber + 1;
  }

  /**
   * Returns what proposes the next write, or null if the write has a sequence number but no session is open.
   * @param number the write's sequence number; 0 for none
   */
  proposerFor(number: number): Proposer | null {
    if (number === 0) return this.#writeProposer;
    if (this.#sessionPosition === null) return null;
    this.#sessionPosition.number = number;
    if (number === this.#lastUsedNumber + 1) this.#lastUsedNumber = number;
    return this;
  }

  propose(write: WriteCommand, completion: WriteCompletion): void {
    write.session = this.#sessionPosition;
    this.#writeProposer.propose(write, completion);
  }

  /** Applies the result of a `session` command to this connection, and returns the reply. */
  finishSessionCommand(slot: Slot): ConnectionReplyStatus {
    if (slot.execution === 'catchUp')
      return this.#replica.mayPropose(Op.beginSession) ? 'retry' : 'sessionsUnavailable';
    if (slot.code !== 'number' && slot.code !== 'ok') return slot.code;
    if (slot.detail?.kind !== 'session') {
      this.#sessionPosition = null;
      return 'ok';
    }
    const { sessionId, epoch, last } = slot.detail;
    this.#sessionPosition = { sessionId, epoch, number: 0 };
    this.#lastUsedNumber = Math.max(last, this.#lastAbandonedNumber);
    return { kind: 'sessionOpened', clusterTag: clusterTagOf(this.#replica), sessionId, last };
  }

  /** Proposes a `session` command. Returns the reply instead if there is nothing to propose. */
  startSessionCommand(slot: Slot, request: SessionRequest): ConnectionReplyStatus | null {
    // A node that has applied nothing yet, such as a wiped one, would take a live session for another cluster's.
    if (!this.#replica.mayPropose(Op.beginSession)) {
      slot.startCatchUp(this.#replica);
      return null;
    }
    this.#lastAbandonedNumber = request.action === 'resume' ? request.next - 1 : 0;
    switch (request.action) {
      case 'open':
        return this.#proposeSessionCommand(slot, Op.beginSession, null);
      case 'resume': {
        const { clusterTag, sessionId, next } = request;
        if (clusterTag !== clusterTagOf(this.#replica)) return 'sessionEnded';
        return this.#proposeSessionCommand(slot, Op.resumeSession, { sessionId, epoch: 0, number: next });
      }
      case 'end':
        return this.#sessionPosition === null
          ? 'sessionEnded'
          : this.#proposeSessionCommand(slot, Op.endSession, this.#sessionPosition);
      case 'malformed':
        return 'malformed';
    }
  }

  #proposeSessionCommand(slot: Slot, op: Op, position: SessionPosition | null): null {
    scratchCommand.begin(op, EMPTY_REPLY, 0, 0);
    scratchCommand.session = position;
    slot.startProposal();
    this.#replica.propose(scratchCommand, slot);
    return null;
  }
}
