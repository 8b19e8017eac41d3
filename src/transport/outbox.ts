import type { Socket } from 'node:net';
import { endOfCallback } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { FRAME_BYTES_MAX, FRAME_HEADER_BYTES, type FrameType, writeFrameHeader } from './frame.ts';

/**
 * Parts up to this length are copied together; longer ones are passed to writev. Measured on loopback, copying saves up
 * to 1 µs per frame at 1 KiB and costs as much at 4 KiB.
 */
const COPIED_PART_BYTES_MAX = 2048;
/** The size of the buffer into which short parts are copied. It is replaced when it is full. */
const SLAB_BYTES = 64 * 1024;
const EMPTY = Buffer.alloc(0);

/**
 * Collects the frames that one callback of the event loop sends, and writes them in one system call when the callback
 * has returned. At the end of the turn there would be more to write together. But batches are sent at the end of a
 * turn, and would then leave a whole turn later.
 */
export class Outbox {
  framesOut = 0;
  bytesOut = 0;

  /** The limit of the buffered bytes. */
  bufferedBytesMax: number;
  readonly #socket: Socket;

  /**
   * The bytes from `#slabStart` to `#slabEnd` wait for the next flush. Earlier ones belong to pieces or earlier writes.
   */
  #slab: Buffer = EMPTY;
  #slabStart = 0;
  #slabEnd = 0;
  #chunks: Buffer[] = [];
  #queuedBytes = 0;
  readonly #flushSoon = endOfCallback(() => this.flush());

  constructor(socket: Socket, bufferedBytesMax: number) {
    this.#socket = socket;
    this.bufferedBytesMax = bufferedBytesMax;
  }

  /** The number of bytes that the operating system has not accepted yet. */
  get bufferedBytes(): number {
    return this.#queuedBytes + this.#socket.writableLength;
  }

  /**
   * Queues a frame. Returns false and drops it if the buffered bytes would exceed the limit.
   * @throws RaftkvError FRAME_INVALID if the payload is longer than `FRAME_BYTES_MAX`
   */
  send(type: FrameType, parts: readonly Buffer[]): boolean {
    let payloadBytes = 0;
    for (const part of parts) payloadBytes += part.length;
    if (payloadBytes > FRAME_BYTES_MAX) throw frameTooLargeError(payloadBytes);
    const frameBytes = FRAME_HEADER_BYTES + payloadBytes;
    if (this.bufferedBytes + frameBytes > this.bufferedBytesMax) return false;

    this.#reserve(FRAME_HEADER_BYTES);
    writeFrameHeader(this.#slab, this.#slabEnd, type, parts, payloadBytes);
    this.#slabEnd += FRAME_HEADER_BYTES;
    for (const part of parts) this.#enqueue(part);
    this.#queuedBytes += frameBytes;
    this.framesOut += 1;
    this.bytesOut += frameBytes;
    this.#flushSoon();
    return true;
  }

  /** Passes everything that is queued to the socket now. */
  flush(): void {
    this.#queueSlabBytes();
    const ready = this.#chunks;
    if (ready.length === 0) return;
    this.#chunks = [];
    this.#queuedBytes = 0;
    const socket = this.#socket;
    if (!socket.writable) return;
    socket.cork();
    for (const chunk of ready) socket.write(chunk);
    socket.uncork();
  }

  /** Adds the copied bytes that wait in the slab to the queue. */
  #queueSlabBytes(): void {
    if (this.#slabEnd > this.#slabStart) this.#chunks.push(this.#slab.subarray(this.#slabStart, this.#slabEnd));
    this.#slabStart = this.#slabEnd;
  }

  #reserve(bytes: number): void {
    if (this.#slab.length - this.#slabEnd >= bytes) return;
    this.#queueSlabBytes();
    this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
    this.#slabStart = 0;
    this.#slabEnd = 0;
  }

  #enqueue(part: Buffer): void {
    if (part.length > COPIED_PART_BYTES_MAX) {
      this.#queueSlabBytes();
      this.#chunks.push(part);
      return;
    }
    this.#reserve(part.length);
    this.#slab.set(part, this.#slabEnd);
    this.#slabEnd += part.length;
  }
}

function frameTooLargeError(payloadBytes: number): RaftkvError {
  return new RaftkvError(
    'FRAME_INVALID',
    `a frame of ${payloadBytes} bytes is larger than the limit of ${FRAME_BYTES_MAX}`,
    'This is a bug in raftkv: please report it.',
  );
}
