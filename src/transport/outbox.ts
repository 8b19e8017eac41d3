// The send buffer of a peer socket, which coalesces frames into few system calls.

import type { Socket } from 'node:net';
import { coalesceInMicrotask } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import { FRAME_BYTES_MAX, FRAME_HEADER_BYTES, type FrameType, writeFrameHeader } from './frame.ts';

/**
 * Buffers up to this size are copied into a shared slab. Larger buffers are passed to writev directly, which is cheaper
 * than copying them.
 */
const COPIED_PART_BYTES_MAX = 2048;
/** Size of the slab into which small buffers are copied. It is replaced only if it fills up with unsent frames. */
const SLAB_BYTES = 64 * 1024;
const EMPTY_BUFFER = Buffer.alloc(0);

/**
 * Collects the frames sent during one event loop callback and writes them in a single system call after the callback
 * returns. Flushing at the end of the iteration would coalesce more, but batches are themselves sent at that point and
 * would be delayed by a whole iteration.
 */
export class Outbox {
  framesOut = 0;
  bytesOut = 0;

  /** Capacity of the send buffer. Frames that would exceed it are dropped. */
  bufferedBytesMax: number;
  readonly #socket: Socket;

  /**
   * The bytes from `#slabStart` to `#slabEnd` await the next flush. Earlier bytes are already in `#chunks` or written.
   */
  #slab: Buffer = EMPTY_BUFFER;
  #slabStart = 0;
  #slabEnd = 0;
  #chunks: Buffer[] = [];
  #queuedBytes = 0;
  readonly #scheduleFlush = coalesceInMicrotask(() => this.flush());

  constructor(socket: Socket, bufferedBytesMax: number) {
    this.#socket = socket;
    this.bufferedBytesMax = bufferedBytesMax;
  }

  /** The number of bytes that the operating system has not accepted yet. */
  get bufferedBytes(): number {
    return this.#queuedBytes + this.#socket.writableLength;
  }

  /**
   * Queues a frame. Returns false and drops it if the send buffer would overflow.
   *
   * @throws RaftkvError FRAME_INVALID if the payload is larger than `FRAME_BYTES_MAX`
   */
  send(type: FrameType, parts: readonly Buffer[]): boolean {
    let payloadBytes = 0;
    for (const part of parts) payloadBytes += part.length;
    if (payloadBytes > FRAME_BYTES_MAX) throw frameTooLargeError(payloadBytes);
    const frameBytes = FRAME_HEADER_BYTES + payloadBytes;
    if (this.bufferedBytes + frameBytes > this.bufferedBytesMax) return false;

    if (this.bufferedBytes === 0) this.#rewindSlab();
    this.#reserve(FRAME_HEADER_BYTES);
    writeFrameHeader(this.#slab, this.#slabEnd, type, parts, payloadBytes);
    this.#slabEnd += FRAME_HEADER_BYTES;
    for (const part of parts) this.#enqueue(part);
    this.#queuedBytes += frameBytes;
    this.framesOut += 1;
    this.bytesOut += frameBytes;
    this.#scheduleFlush();
    return true;
  }

  /** Writes all queued frames to the socket immediately. */
  flush(): void {
    this.#queueSlabBytes();
    const ready = this.#chunks;
    if (ready.length === 0) return;
    this.#chunks = [];
    this.#queuedBytes = 0;
    const socket = this.#socket;
    if (!socket.writable) return;
    // Corking joins the chunks into one system call, but makes the stream queue them first.
    if (ready.length > 1) socket.cork();
    for (const chunk of ready) socket.write(chunk);
    if (ready.length > 1) socket.uncork();
  }

  /** Moves the slab's pending bytes to `#chunks`. */
  #queueSlabBytes(): void {
    if (this.#slabEnd > this.#slabStart) this.#chunks.push(this.#slab.subarray(this.#slabStart, this.#slabEnd));
    this.#slabStart = this.#slabEnd;
  }

  #reserve(bytes: number): void {
    if (this.#slab.length - this.#slabEnd >= bytes) return;
    this.#queueSlabBytes();
    this.#slab = Buffer.allocUnsafeSlow(SLAB_BYTES);
    this.#rewindSlab();
  }

  /** The socket must not hold any part of the slab, or later frames would overwrite bytes that it has yet to send. */
  #rewindSlab(): void {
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
