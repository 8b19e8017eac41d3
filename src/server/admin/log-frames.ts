import { crc32 } from 'node:zlib';
import { RaftkvError } from '../../base/errors.ts';
import type { EntryRun } from '../../replica/snapshots/log-export.ts';

/**
 * The response body of `GET /log`: a sequence of frames. All fields are little-endian.
 *
 * ```
 *  0  u32 crc      CRC-32 of the rest of the frame
 *  4  u32 length   of the entries; 0 in a heartbeat
 *  8  f64 timeMs   the latest cluster time in the entries; 0 if none has a timestamp
 * 16  entries, back to back, as encoded in the log (raft/state/entry.ts)
 * ```
 *
 * The node supplies the time so that a reader never has to decode an entry's payload.
 */
const FRAME_HEADER_BYTES = 16;
/** Twice the size of the largest log entry. Bounds what a reader buffers before it can verify a frame. */
const FRAME_BYTES_MAX = 32 * 1024 * 1024;

/** The response header that carries the cluster id, on both archiving routes. */
export const CLUSTER_ID_HEADER = 'x-raftkv-cluster-id';

export interface LogFrame {
  /** Encoded entries, back to back; empty in a heartbeat. */
  readonly entries: Buffer;
  readonly timeMs: number;
}

export function encodeLogFrame({ entries, timeMs }: EntryRun): Buffer {
  const frame = Buffer.concat([Buffer.alloc(FRAME_HEADER_BYTES), ...entries]);
  frame.writeUInt32LE(frame.length - FRAME_HEADER_BYTES, 4);
  frame.writeDoubleLE(timeMs, 8);
  frame.writeUInt32LE(crc32(frame.subarray(4)), 0);
  return frame;
}

/**
 * Yields the frames of a response body. An incomplete last frame is dropped.
 * @throws RaftkvError FRAME_INVALID
 */
export async function* decodeLogFrames(body: AsyncIterable<Buffer>): AsyncGenerator<LogFrame> {
  let chunks: Buffer[] = [];
  let bufferedBytes = 0;
  let neededBytes = FRAME_HEADER_BYTES;
  for await (const chunk of body) {
    chunks.push(chunk);
    bufferedBytes += chunk.length;
    if (bufferedBytes < neededBytes) continue;
    let rest = Buffer.concat(chunks);
    for (neededBytes = frameBytes(rest); rest.length >= neededBytes; neededBytes = frameBytes(rest)) {
      const frame = rest.subarray(0, neededBytes);
      rest = rest.subarray(neededBytes);
      if (crc32(frame.subarray(4)) !== frame.readUInt32LE(0)) throw invalidFrameError('a wrong checksum');
      yield { entries: frame.subarray(FRAME_HEADER_BYTES), timeMs: frame.readDoubleLE(8) };
    }
    chunks = [rest];
    bufferedBytes = rest.length;
  }
}

/** Returns the length of the frame at the start of `bytes`, or that of a header if the header is incomplete. */
function frameBytes(bytes: Buffer): number {
  const length = bytes.length < FRAME_HEADER_BYTES ? 0 : bytes.readUInt32LE(4);
  if (length > FRAME_BYTES_MAX) throw invalidFrameError('an invalid length');
  return FRAME_HEADER_BYTES + length;
}

function invalidFrameError(problem: string): RaftkvError {
  return new RaftkvError('FRAME_INVALID', `the log stream has a frame with ${problem}`, 'Check the network.');
}
