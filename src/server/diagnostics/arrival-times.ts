/**
 * Knows when the request at the front of a connection's input arrived. Requests can wait there under backpressure while
 * more input arrives. Two timestamps stand in for one per chunk, so the estimate errs toward too early, by at most the
 * time that it takes to work through the buffer once.
 */
export class ArrivalTimes {
  /** When the last byte of the front request arrived. */
  frontMs = 0;
  /** When the input after `#frontBytes` began to arrive. */
  #laterMs = 0;
  /** How many bytes `frontMs` applies to; 0 if it applies to all. */
  #frontBytes = 0;

  /** @param waitingBytes the buffered input if it starts with a complete request that has to wait; otherwise 0 */
  received(atMs: number, waitingBytes: number): void {
    if (waitingBytes === 0) {
      this.frontMs = atMs;
      this.#frontBytes = 0;
    } else if (this.#frontBytes === 0) {
      this.#laterMs = atMs;
      this.#frontBytes = waitingBytes;
    }
  }

  consumed(bytes: number): void {
    if (this.#frontBytes === 0) return;
    this.#frontBytes = Math.max(0, this.#frontBytes - bytes);
    if (this.#frontBytes === 0) this.frontMs = this.#laterMs;
  }
}
