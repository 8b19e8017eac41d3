import { THRESHOLDS } from '../sharing/limits.ts';
import type { PortMemory } from '../sharing/memory.ts';

const { trustedLengthBytes, retainedChunkBytes, reusedBufferBytes } = THRESHOLDS;

/** The most recently released large buffer. One is enough for clients that send large values one after another. */
let spareBuffer: Buffer | null = null;

function canReuseSpareBuffer(capacity: number): boolean {
  return spareBuffer !== null && spareBuffer.length >= capacity && spareBuffer.length <= 2 * capacity;
}

function allocateBuffer(capacity: number): Buffer {
  if (spareBuffer === null || !canReuseSpareBuffer(capacity)) return Buffer.allocUnsafe(capacity);
  const memory = spareBuffer;
  spareBuffer = null;
  return memory;
}

/**
 * The unparsed input of one connection: the range from `start` to `end` of `buffer`.
 *
 * A chunk is parsed in place. Only an incomplete request at its end is copied, into a buffer of its own. The large
 * chunks of a request whose length is known are retained as they are until it is complete, unless a recycled buffer is
 * available: many clients may never finish their requests, and touching fresh memory is slow.
 */
export class Input {
  /** Null when no input is pending, which is the normal state of an idle connection. */
  buffer: Buffer | null = null;
  start = 0;
  end = 0;
  /** The length of the incomplete request, if known; otherwise 0. */
  needBytes = 0;
  /** How much of the incomplete line has already been searched for its end. */
  scannedBytes = 0;
  /** Whether `buffer` was allocated here, and so may be written to. Otherwise it is a chunk from the socket. */
  #ownsBuffer = false;
  /** The chunks of the incomplete request that follow the bytes in `buffer`. */
  #retainedChunks: Buffer[] = [];
  #retainedBytes = 0;
  readonly #memory: PortMemory;

  constructor(memory: PortMemory) {
    this.#memory = memory;
  }

  get length(): number {
    return this.end - this.start + this.#retainedBytes;
  }

  get heldBytes(): number {
    return this.buffer === null ? 0 : this.buffer.length + this.#retainedBytes;
  }

  append(chunk: Buffer): void {
    const { buffer } = this;
    if (buffer === null) {
      this.#setBuffer(chunk, chunk.length, false);
      return;
    }
    const wanted = this.length + chunk.length;
    const hasCapacity = this.#ownsBuffer && wanted <= buffer.length;
    const isKept = chunk.length >= retainedChunkBytes && wanted < this.needBytes;
    if (!hasCapacity && isKept && (this.#memory.isUnderPressure || !canReuseSpareBuffer(this.needBytes))) {
      this.#retainedChunks.push(chunk);
      this.#retainedBytes += chunk.length;
      this.#memory.add(chunk.length);
      return;
    }
    if (hasCapacity) {
      if (this.end + chunk.length > buffer.length) this.#compact(buffer);
    } else {
      this.#moveToNewBuffer(buffer, this.#capacityFor(wanted));
    }
    chunk.copy(this.buffer ?? buffer, this.end);
    this.end += chunk.length;
  }

  /** Removes bytes from the front. */
  consume(bytes: number): void {
    // A request without a data block may keep referencing its bytes (`Request.keyList`), so the buffer must not be
    // written to or recycled.
    if (this.needBytes === 0 && this.buffer !== null && 2 * bytes >= this.buffer.length) this.#ownsBuffer = false;
    this.start += bytes;
    this.scannedBytes = 0;
    this.needBytes = 0;
    if (this.start === this.end) this.clear();
  }

  clear(): void {
    if (this.buffer === null) return;
    this.#memory.add(-this.heldBytes);
    this.#recycleBuffer();
    this.buffer = null;
    this.#clearRetained();
    this.start = 0;
    this.end = 0;
    this.needBytes = 0;
    this.scannedBytes = 0;
  }

  /** Moves an incomplete request to a buffer that fits it, so that it does not pin a much larger one. */
  shrink(): void {
    const { buffer } = this;
    if (buffer === null || this.#retainedBytes > 0) return;
    if (this.needBytes > 0 && this.length >= Math.max(retainedChunkBytes, buffer.length / 2)) return;
    const capacity = this.#capacityFor(this.length);
    if (!this.#ownsBuffer || buffer.length > 2 * capacity) this.#moveToNewBuffer(buffer, capacity);
  }

  /** Allocates the whole request at once, to copy it only once, unless the port is short of memory. */
  #capacityFor(bytes: number): number {
    if (this.needBytes === 0) return (this.#memory.isUnderPressure ? 2 : 4) * bytes;
    const isTrusted = bytes >= trustedLengthBytes && !this.#memory.isUnderPressure;
    const trusted = isTrusted ? this.needBytes : Math.max(2 * bytes, trustedLengthBytes);
    return Math.max(bytes, Math.min(this.needBytes, trusted));
  }

  #compact(buffer: Buffer): void {
    buffer.copy(buffer, 0, this.start, this.end);
    this.end -= this.start;
    this.start = 0;
  }

  #moveToNewBuffer(from: Buffer, capacity: number): void {
    const to = allocateBuffer(capacity);
    let end = from.copy(to, 0, this.start, this.end);
    for (const chunk of this.#retainedChunks) end += chunk.copy(to, end);
    this.#setBuffer(to, end, true);
  }

  #setBuffer(buffer: Buffer, length: number, owned: boolean): void {
    this.#memory.add(buffer.length - this.heldBytes);
    this.#recycleBuffer();
    this.#clearRetained();
    this.buffer = buffer;
    this.start = 0;
    this.end = length;
    this.#ownsBuffer = owned;
  }

  #recycleBuffer(): void {
    if (!this.#ownsBuffer || this.buffer === null || this.buffer.length < reusedBufferBytes) return;
    spareBuffer = this.buffer;
  }

  #clearRetained(): void {
    if (this.#retainedBytes === 0) return;
    this.#retainedChunks = [];
    this.#retainedBytes = 0;
  }
}
