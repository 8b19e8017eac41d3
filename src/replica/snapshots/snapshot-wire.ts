import { COUNTER_VALUE_MAX, readUint64 } from '../../base/uint64.ts';
import type { NodeId, SnapshotPosition } from '../../raft/state/types.ts';
import { invalidMessageError } from '../peers/messages.ts';
import { encodeNumbers } from '../peers/wire.ts';

/**
 * Encodes and decodes the messages on the snapshot connection, one per frame. All integers are little-endian:
 *
 * ```
 *  0  u8  kind             1 read (request), 2 piece (a chunk of the file), 3 gone
 *  1  u8  × 3              zero
 *  4  u64 index, u64 term  identify the snapshot
 * 20  u64 offset           position in the snapshot file
 * 28  u64                  read: bytes requested; piece: total file size; gone: 0
 * 36  data                 piece only
 * ```
 */
export interface SnapshotChunkRequest extends SnapshotPosition {
  readonly kind: 'read';
  readonly offset: number;
  readonly length: number;
}
export interface SnapshotChunkMessage extends SnapshotPosition {
  readonly kind: 'piece';
  readonly offset: number;
  readonly byteLength: number;
  readonly bytes: Buffer;
}
/** The response when the sender no longer has the requested snapshot. */
export interface SnapshotGone extends SnapshotPosition {
  readonly kind: 'gone';
}
export type SnapshotMessage = SnapshotChunkRequest | SnapshotChunkMessage | SnapshotGone;

const MESSAGE_KIND_CODES = { read: 1, piece: 2, gone: 3 } as const;
const HEADER_BYTES = 36;

export function encodeSnapshotMessage(message: SnapshotMessage): Buffer[] {
  const { index, term } = message;
  switch (message.kind) {
    case 'read':
      return [encodeNumbers(MESSAGE_KIND_CODES.read, index, [term, message.offset, message.length])];
    case 'piece':
      return [
        encodeNumbers(MESSAGE_KIND_CODES.piece, index, [term, message.offset, message.byteLength]),
        message.bytes,
      ];
    case 'gone':
      return [encodeNumbers(MESSAGE_KIND_CODES.gone, index, [term, 0, 0])];
  }
}

/**
 * Decodes a snapshot message. A chunk's bytes share memory with the frame.
 *
 * @throws RaftkvError MESSAGE_INVALID if the frame is not a valid message
 */
export function decodeSnapshotMessage(frame: Buffer, from: NodeId): SnapshotMessage {
  if (frame.length < HEADER_BYTES) throw invalidMessageError(from, 'is truncated');
  const [index, term, offset, length] = [4, 12, 20, 28].map((at) => readUint64(frame, at)) as HeaderFields;
  for (const number of [index, term, offset, length]) {
    if (number > COUNTER_VALUE_MAX) throw invalidMessageError(from, 'has a number out of range');
  }
  switch (frame.readUInt32LE(0)) {
    case MESSAGE_KIND_CODES.read:
      return { kind: 'read', index, term, offset, length };
    case MESSAGE_KIND_CODES.piece:
      return { kind: 'piece', index, term, offset, byteLength: length, bytes: frame.subarray(HEADER_BYTES) };
    case MESSAGE_KIND_CODES.gone:
      return { kind: 'gone', index, term };
    default:
      throw invalidMessageError(from, 'has unknown kind');
  }
}

type HeaderFields = [number, number, number, number];
