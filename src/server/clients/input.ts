import { THRESHOLDS } from '../sharing/limits.ts';
import type { PortMemory } from '../sharing/memory.ts';

const { trustedLengthBytes, retainedChunkBytes, reusedBufferBytes } = THRESHOLDS;

/** What was last free of that size: enough for clients that send one large value after the other. */
let free: Buffer | null = null;

function canReuse(capacity: number): boolean {
  return free !== null && free.length >= capacity && free.length <= 2 * capacity;
}

function allocate(capacity: number): Buffer {
  if (free === null || !canReuse(capacity)) return Buffer.allocUnsafe(capacity);
  const memory = free;
  free = null;
  return memory;
}

/**
 * The bytes of one connection that came and are not yet taken, from `start` to `end` of `buffer`. A chunk is worked on
 * where it came in; only the unfinished request at its end is copied, into a buffer that is sized for it. A request
 * whose length is known stays in large chunks as they came until it is complete, unless memory is free that was in use
 * before. Many clients may never finish theirs, and new memory costs time (docs/why/speed.md, "A long request stays in
 * pieces until it is complete").
 */
export class Input {
  /** Null while nothing is left over, which is most of the time and always in a silent connection. */
  buffer: Buffer | null = null;
  start = 0;
  end = 0;
  /** The length of the unfinished request, if known; else 0. */
  needBytes = 0;
  /** The number of bytes of the unfinished line that were searched for its end. */
  scanned = 0;
  /** The buffer is ours: nobody else uses it, and it may hold room behind `end`. Otherwise it is a chunk as it came. */
  #owned = false;
  /** The chunks of the unfinished request that came after those in `buffer`. */
  #retained: Buffer[] = [];
  #retainedBytes = 0;
  readonly #memory: PortMemory;

  constructor(memory: PortMemory) {
    this.#memory = memory;
  }

  get length(): number {
    return this.end - this.start + this.#retainedBytes;
  }

  /** The memory that it uses. */
  get heldBytes(): number {
    return this.buffer === null ? 0 : this.buffer.length + this.#retainedBytes;
  }

  append(chunk: Buffer): void {
    const { buffer } = this;
    if (buffer === null) {
      this.#set(chunk, chunk.length, false);
      return;
    }
    const wanted = this.length + chunk.length;
    const hasCapacity = this.#owned && wanted <= buffer.length;
    const isKept = chunk.length >= retainedChunkBytes && wanted < this.needBytes;
    if (!hasCapacity && isKept && (this.#memory.isUnderPressure || !canReuse(this.needBytes))) {
      this.#retained.push(chunk);
      this.#retainedBytes += chunk.length;
      this.#memory.add(chunk.length);
      return;
    }
    if (hasCapacity) {
      if (this.end + chunk.length > buffer.length) this.#compact(buffer);
    } else {
      this.#move(buffer, this.#capacityFor(wanted));
    }
    chunk.copy(this.buffer ?? buffer, this.end);
    this.end += chunk.length;
  }

  /** Takes bytes off the front. */
  consume(bytes: number): void {
    // A request that is nothing but a line may go on using its bytes (`Request.keyList`), so nothing is written there
    // any more.
    if (this.needBytes === 0 && this.buffer !== null && 2 * bytes >= this.buffer.length) this.#owned = false;
    this.start += bytes;
    this.scanned = 0;
    this.needBytes = 0;
    if (this.start === this.end) this.clear();
  }

  clear(): void {
    if (this.buffer === null) return;
    this.#memory.add(-this.heldBytes);
    this.#recycle();
    this.buffer = null;
    this.#clearRetained();
    this.start = 0;
    this.end = 0;
    this.needBytes = 0;
    this.scanned = 0;
  }

  /** Keeps an unfinished request without the rest of the chunk it came in, and in no more memory than it needs. */
  shrink(): void {
    const { buffer } = this;
    if (buffer === null || this.#retainedBytes > 0) return;
    if (this.needBytes > 0 && this.length >= Math.max(retainedChunkBytes, buffer.length / 2)) return;
    const capacity = this.#capacityFor(this.length);
    if (!this.#owned || buffer.length > 2 * capacity) this.#move(buffer, capacity);
  }

  /** Room for the whole request is made at once, to copy it only once, but only while the port has plenty of memory. */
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

  #move(from: Buffer, capacity: number): void {
    const to = allocate(capacity);
    let end = from.copy(to, 0, this.start, this.end);
    for (const chunk of this.#retained) end += chunk.copy(to, end);
    this.#set(to, end, true);
  }

  #set(buffer: Buffer, length: number, owned: boolean): void {
    this.#memory.add(buffer.length - this.heldBytes);
    this.#recycle();
    this.#clearRetained();
    this.buffer = buffer;
    this.start = 0;
    this.end = length;
    this.#owned = owned;
  }

  #recycle(): void {
    if (!this.#owned || this.buffer === null || this.buffer.length < reusedBufferBytes) return;
    free = this.buffer;
  }

  #clearRetained(): void {
    if (this.#retainedBytes === 0) return;
    this.#retained = [];
    this.#retainedBytes = 0;
  }
}
