import { Op } from '../../kv/operations/operations.ts';
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';
import { proposeRead } from '../requests/proposals.ts';
import type { Slot, SlotQueue } from '../requests/slots.ts';

/**
 * The reads in one connection's pipeline. A read is confirmed by the leader (ReadIndex), and executed when it reaches
 * the head of the queue. The reads of one pass over the input share a confirmation. That is linearizable because all of
 * them had arrived before it was requested, so the moment that it stands for lies within each of them.
 *
 * If a write follows reads that have not been executed, the reads are proposed ahead of it. Otherwise a connection that
 * mixes reads and writes would wait for a round trip at every switch.
 *
 * Listings, large multi-gets, and all reads that the node may not propose are executed first instead, while the write
 * waits in the input buffer.
 */
export class PendingReads {
  /** Every read that is neither proposed nor executed is at or after this slot, and no write is. */
  #firstPendingSlot: Slot | null = null;
  /** The slot that has requested the confirmation of the current pass, if any has. */
  #confirmingSlot: Slot | null = null;
  /** Why the last confirmation failed; null if it succeeded. */
  #confirmationFailure: Failure | null = null;

  get isEmpty(): boolean {
    return this.#firstPendingSlot === null;
  }

  beginPass(): void {
    this.#confirmingSlot = null;
  }

  /** Registers the read at the tail of the queue. */
  add(slot: Slot, replica: Replica): void {
    slot.startRead();
    this.#firstPendingSlot ??= slot;
    if (this.#confirmingSlot !== null) return;
    this.#confirmingSlot = slot;
    slot.requestReadConfirmation(replica);
  }

  /** Counts the read that was just added against the `RequestWindow`, until it is confirmed. */
  chargeWindow(): void {
    this.#confirmingSlot?.chargeReadWindow();
  }

  /**
   * Proposes all pending reads. Returns false if one of them has to be executed first.
   * @param hasCapacity whether the connection may hold the values that another read finds
   */
  propose(queue: SlotQueue, replica: Replica, hasCapacity: () => boolean): boolean {
    for (let slot = this.#firstPendingSlot; slot !== null; slot = slot.next) {
      this.#firstPendingSlot = slot;
      if (slot.execution !== 'read') continue;
      // Part of its reply may already be written.
      const hasStarted = slot === queue.head && slot.pendingResultCount === 0;
      if (hasStarted || !hasCapacity() || !replica.mayPropose(Op.get) || !proposeRead(slot, replica)) return false;
    }
    this.#firstPendingSlot = null;
    return true;
  }

  /** Passes the outcome of a shared confirmation from its owner to the other reads, as each reaches the head. */
  applyConfirmation(slot: Slot): void {
    if (slot.ownsReadConfirmation) {
      this.#confirmationFailure = slot.failure;
      // The owner may still be proposed. A failure of that write must not spread to the reads after it.
      slot.ownsReadConfirmation = false;
    } else if (slot.execution === 'read') slot.failure = this.#confirmationFailure;
  }

  /** Must be called for every slot that leaves the queue, read or not, because slots are reused. */
  remove(slot: Slot): void {
    if (slot === this.#firstPendingSlot) this.#firstPendingSlot = slot.next;
  }
}
