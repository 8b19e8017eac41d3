import { Command } from '../../src/requests/commands.ts';
import type { Request } from '../../src/requests/request.ts';
import { SkippedDataBlock } from '../../src/requests/skipped-data-block.ts';

export interface StreamOptions<Parser extends Request> {
  readonly parser: Parser;
  /** Padding around each chunk, which the parser must not read. */
  readonly surroundings: string;
  /** The size of the largest request that the parser may need to have in full. */
  readonly requestBytesMax: number;
  /** Describes one parsed request as text. */
  describe(parser: Parser, bytes: Buffer): string;
}

/**
 * Parses all requests from a stream that arrives in chunks, as a connection does. With each chunk, the bytes move to a
 * new offset and are surrounded by padding, so that the parser can neither rely on positions nor read past the end.
 */
export function requestsOfStream<Parser extends Request>(
  { parser, surroundings, requestBytesMax, describe }: StreamOptions<Parser>,
  pieces: readonly Buffer[],
): string[] {
  const around = Buffer.from(surroundings, 'latin1');
  const requests: string[] = [];
  let left: Buffer = Buffer.alloc(0);
  let scanned = 0;
  let needBytes = 0;
  let swallowed: SkippedDataBlock | null = null;
  for (const piece of pieces) {
    const margin = (left.length % 3) + 1;
    const bytes = Buffer.concat([around.subarray(-margin), left, piece, around]);
    const end = margin + left.length + piece.length;
    let start = margin;
    while (start < end) {
      if (swallowed !== null) {
        start += swallowed.skip(bytes, start, end);
        if (swallowed.isDone) swallowed = null;
        continue;
      }
      if (end - start < needBytes) break;
      const consumed = parser.parse(bytes, start, end, scanned);
      scanned = parser.scannedBytes;
      needBytes = parser.needBytes;
      if (consumed === 0) {
        // `expect` is too slow to call for each byte of a stream.
        const isPossible = needBytes === 0 ? scanned > 0 : needBytes > end - start && needBytes <= requestBytesMax;
        if (!isPossible) throw new Error(`the parser wants ${needBytes} bytes when it has ${end - start}`);
        break;
      }
      start += consumed;
      if (start > end) throw new Error(`the parser has read ${start - end} bytes beyond the end`);
      requests.push(describe(parser, bytes));
      if (parser.command === Command.hangUp || parser.command === Command.lastReply) return requests;
      if (parser.skipBytes >= 0) swallowed = new SkippedDataBlock(parser.skipBytes, parser.skipEndBytes);
    }
    left = bytes.subarray(start, end);
  }
  return requests;
}
