import { writeSync, writevSync } from 'node:fs';
import type { Socket } from 'node:net';
import { descriptorOf } from './receive.ts';

/**
 * Gives bytes to the system past the stream of a socket (docs/why/speed.md, "Replies and frames are written to the
 * descriptor"). The system nearly always takes all of them. The rest has to be written to the stream, which waits for
 * room. So a failed write counts as one that took nothing: the stream then meets the error too, and reports it.
 */

/** Returns how many of the first `length` bytes were taken. */
export function sendAtOnce(socket: Socket, bytes: Buffer, length: number): number {
  const descriptor = descriptorOf(socket);
  try {
    return descriptor === null ? 0 : writeSync(descriptor, bytes, 0, length);
  } catch {
    return 0;
  }
}

/** Sends all pieces in their order, if possible with one system call. They must not change afterwards. */
export function sendAll(socket: Socket, pieces: readonly Buffer[]): void {
  let taken = sendPiecesAtOnce(socket, pieces);
  let isCorked = false;
  for (const piece of pieces) {
    if (taken < piece.length) {
      if (!isCorked) socket.cork();
      isCorked = true;
      socket.write(taken > 0 ? piece.subarray(taken) : piece);
    }
    taken -= piece.length;
  }
  if (isCorked) socket.uncork();
}

function sendPiecesAtOnce(socket: Socket, pieces: readonly Buffer[]): number {
  const [first] = pieces;
  if (first !== undefined && pieces.length === 1) return sendAtOnce(socket, first, first.length);
  const descriptor = descriptorOf(socket);
  try {
    return descriptor === null ? 0 : writevSync(descriptor, pieces);
  } catch {
    return 0;
  }
}
