import { checksumOfImmutable, checksumOfSmallRange } from '../base/checksum.ts';
import { RaftkvError } from '../base/errors.ts';

/**
 * Encodes and decodes frames, the unit of transmission between peers. All integers are little-endian:
 *
 * ```
 *  0  u8  version   FRAME_VERSION
 *  1  u8  type      1 hello, 2 refuse, 3 ping, 4 pong, 5 data
 *  2  u16 reserved  zero
 *  4  u32 length    bytes of the payload
 *  8  u32 crc32     over bytes 0 to 7 of this header, then the payload
 * 12  payload
 * ```
 *
 * The checksum covers the header fields, so that a flipped bit cannot silently change a frame's type.
 */
export const FRAME_VERSION = 1;
export const FRAME_HEADER_BYTES = 12;
const CHECKSUMMED_HEADER_BYTES = 8;

/**
 * Maximum payload size, well above that of entries (about 9 MiB) and snapshot chunks (4 MiB). It bounds the memory that
 * a receiver allocates per connection when a length field is corrupt.
 */
export const FRAME_BYTES_MAX = 32 * 1024 * 1024;

export type FrameType = 'hello' | 'refuse' | 'ping' | 'pong' | 'data';

const TYPE_CODES: Record<FrameType, number> = { hello: 1, refuse: 2, ping: 3, pong: 4, data: 5 };
const TYPES_BY_CODE: readonly (FrameType | undefined)[] = [undefined, 'hello', 'refuse', 'ping', 'pong', 'data'];

const INVALID_FRAME_REMEDY =
  'Check that only raftkv nodes of one version connect to the peer ports. Faulty network hardware is another cause.';

/**
 * Writes a frame header, including the checksum, at `offset`.
 *
 * @param payloadBytes the total length of `parts`
 */
export function writeFrameHeader(
  target: Buffer,
  offset: number,
  type: FrameType,
  parts: readonly Buffer[],
  payloadBytes: number,
): void {
  target.writeUInt32LE(FRAME_VERSION | (TYPE_CODES[type] << 8), offset);
  target.writeUInt32LE(payloadBytes, offset + 4);
  let checksum = checksumOfSmallRange(target, offset, offset + CHECKSUMMED_HEADER_BYTES);
  for (const part of parts) checksum = checksumOfImmutable(part, checksum);
  target.writeUInt32LE(checksum, offset + 8);
}

/**
 * Splits a byte stream into frames. A payload contained in one chunk is delivered without copying. For a payload that
 * spans chunks, the full buffer is allocated as soon as the header is read, so the size limit must stay small until the
 * sender is authenticated.
 */
export class FrameDecoder {
  /** Maximum payload size. A change applies to all frames whose header has not been read yet. */
  payloadBytesMax: number;
  readonly #onFrame: (type: FrameType, payload: Buffer) => void;
  #isClosed = false;

  /** Buffer for a header that spans chunks, and how many of its bytes have arrived. */
  readonly #partialHeader = Buffer.alloc(FRAME_HEADER_BYTES);
  #partialHeaderBytes = 0;
  /** Buffer for a payload that spans chunks (null if there is none), and how many of its bytes have arrived. */
  #partialPayload: Buffer | null = null;
  #partialPayloadBytes = 0;

  /** The fields of the most recently read header. */
  #type: FrameType = 'data';
  #payloadLength = 0;
  #expectedChecksum = 0;
  #headerChecksum = 0;

  constructor(payloadBytesMax: number, onFrame: (type: FrameType, payload: Buffer) => void) {
    this.payloadBytesMax = payloadBytesMax;
    this.#onFrame = onFrame;
  }

  /**
   * Decodes the next chunk of the stream and delivers every completed frame in order.
   *
   * @throws RaftkvError FRAME_INVALID if a frame is invalid, after which all input is ignored
   */
  push(chunk: Buffer): void {
    if (this.#isClosed) return;
    let at = this.#partialPayload === null ? 0 : this.#fillPartialPayload(this.#partialPayload, chunk);
    while (!this.#isClosed && at < chunk.length) {
      const start = this.#consumeHeader(chunk, at);
      if (start < 0) return;
      if (chunk.length - start < this.#payloadLength) {
        this.#partialPayload = Buffer.allocUnsafe(this.#payloadLength);
        this.#partialPayloadBytes = chunk.copy(this.#partialPayload, 0, start);
        return;
      }
      at = start + this.#payloadLength;
      this.#deliver(chunk.subarray(start, at));
    }
  }

  /** Ignores all further input, including the remainder of the current chunk. */
  close(): void {
    this.#isClosed = true;
    this.#partialPayload = null;
  }

  /**
   * Reads the header at offset `at`, buffering it if it is incomplete. Returns the payload's offset, or -1 if more
   * header bytes are needed.
   */
  #consumeHeader(chunk: Buffer, at: number): number {
    if (this.#partialHeaderBytes === 0 && chunk.length - at >= FRAME_HEADER_BYTES) {
      this.#readHeader(chunk, at);
      return at + FRAME_HEADER_BYTES;
    }
    const copied = chunk.copy(this.#partialHeader, this.#partialHeaderBytes, at);
    this.#partialHeaderBytes += copied;
    if (this.#partialHeaderBytes < FRAME_HEADER_BYTES) return -1;
    this.#partialHeaderBytes = 0;
    this.#readHeader(this.#partialHeader, 0);
    return at + copied;
  }

  #readHeader(source: Buffer, at: number): void {
    const fields = source.readUInt32LE(at);
    const version = fields & 0xff;
    if (version !== FRAME_VERSION) throw this.#invalidFrameError(`frame version ${version}, expected ${FRAME_VERSION}`);
    const known = TYPES_BY_CODE[fields >>> 8];
    if (known === undefined) throw this.#invalidFrameError(`unknown type ${fields >>> 8}`);
    const length = source.readUInt32LE(at + 4);
    if (length > this.payloadBytesMax) {
      throw this.#invalidFrameError(`${length} bytes, more than the limit of ${this.payloadBytesMax}`);
    }
    this.#type = known;
    this.#payloadLength = length;
    this.#expectedChecksum = source.readUInt32LE(at + 8);
    this.#headerChecksum = checksumOfSmallRange(source, at, at + CHECKSUMMED_HEADER_BYTES);
  }

  /** Continues filling a payload that spans chunks. Returns the offset of the next frame in `chunk`. */
  #fillPartialPayload(payload: Buffer, chunk: Buffer): number {
    const copied = chunk.copy(payload, this.#partialPayloadBytes);
    this.#partialPayloadBytes += copied;
    if (this.#partialPayloadBytes === payload.length) {
      this.#partialPayload = null;
      this.#deliver(payload);
    }
    return copied;
  }

  #deliver(payload: Buffer): void {
    if (checksumOfImmutable(payload, this.#headerChecksum) !== this.#expectedChecksum) {
      throw this.#invalidFrameError(`checksum mismatch in a ${this.#type} frame`);
    }
    this.#onFrame(this.#type, payload);
  }

  #invalidFrameError(what: string): RaftkvError {
    this.close();
    return new RaftkvError('FRAME_INVALID', `invalid frame from a peer: ${what}`, INVALID_FRAME_REMEDY);
  }
}
