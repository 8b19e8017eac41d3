/**
 * Dates the elements of a queue, such as the bytes of a socket, in epochs of the request records
 * (`kv/request-records.ts`). It remembers only two epochs, because a request from an earlier one is late anyway.
 */
export class ArrivalEpochs {
  #newer = { position: 0, epoch: 0 };
  #older = this.#newer;

  /** Notes that everything from `position` on reaches the machine in `epoch` or later. */
  mark(position: number, epoch: number): void {
    if (epoch !== this.#newer.epoch) this.#older = this.#newer;
    else if (position >= this.#newer.position) return;
    this.#newer = { position, epoch };
  }

  /** Returns an epoch from before the element at `position` reached the machine. */
  at(position: number): number {
    if (position >= this.#newer.position) return this.#newer.epoch;
    return position >= this.#older.position ? this.#older.epoch : 0;
  }
}
