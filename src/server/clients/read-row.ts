import { Op } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';
import { kindOf } from '../../requests/commands.ts';
import { proposeRead } from '../requests/requests.ts';
import type { Slot, SlotQueue } from '../requests/slots.ts';

/**
 * The reads among the requests of one connection. Each is confirmed by the leader, and then executed from the front of
 * the row. All reads of one pass over the input had arrived before the first of them asked for its confirmation, so
 * that the one moment it stands for is within each of them.
 *
 * If a write comes behind reads that were not executed, these are proposed in front of it. Otherwise reads and writes
 * of a connection that mixes them would take turns.
 */
export class ReadRow {
  /** Each read that was neither proposed nor executed is this slot or behind it, and so is no write. */
  #first: Slot | null = null;
  /** This pass has asked the replica to confirm a read. */
  #isAsked = false;
  /** Why the last read could not be confirmed; null if it was. */
  #failure: Failure | null = null;

  /** A pass over the input begins. */
  begin(): void {
    this.#isAsked = false;
  }

  /** The last slot of the row is a read. */
  place(slot: Slot, replica: Replica): void {
    this.#first ??= slot;
    slot.confirms = !this.#isAsked;
    if (this.#isAsked) return;
    this.#isAsked = true;
    slot.awaited = 1;
    replica.read(slot);
  }

  /**
   * Gives all reads that wait their place in the log. False if one of them has to be executed first. `hasRoom`: for
   * what they find.
   */
  propose(queue: SlotQueue, replica: Replica, hasRoom: () => boolean): boolean {
    for (let slot = this.#first; slot !== null; slot = slot.next) {
      this.#first = slot;
      if (kindOf(slot.command) !== 'read') continue;
      // A part of its reply may have been written.
      const isBegun = slot === queue.head && slot.awaited === 0;
      if (isBegun || !hasRoom() || !replica.mayPropose(Op.get) || !proposeRead(slot, replica)) return false;
    }
    this.#first = null;
    return true;
  }

  /** The reply to the head of the row is about to be written. */
  confirm(slot: Slot): void {
    if (slot.confirms) this.#failure = slot.failure;
    else if (slot.found === null) slot.failure = this.#failure;
  }

  /** The last byte of the reply is written, and the head leaves the row, whatever it is: its slot is used again. */
  leaves(slot: Slot): void {
    if (slot === this.#first) this.#first = slot.next;
  }
}
