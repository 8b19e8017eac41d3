/**
 * Classifies a reply. `done`: the request found or changed an item. `miss`: the item did not exist or, for `add`,
 * already existed. `error`: the server rejected the request.
 */
export type Outcome = 'done' | 'miss' | 'error';

const LINE_FEED = 0x0a;
const SPACE = 0x20;
const LINE_END_BYTES = '\r\n'.length;
const MISS_REPLIES = ['END', 'NOT_FOUND', 'NOT_STORED'];
const ERROR_REPLY_PATTERN = /^(ERROR|CLIENT_ERROR|SERVER_ERROR)/;
/** The first two bytes of the most common reply lines, which are recognized without decoding them. */
const VALUE_FIRST_TWO_BYTES = Buffer.from('VA').readUInt16BE();
const STORED_FIRST_TWO_BYTES = Buffer.from('ST').readUInt16BE();
const END_FIRST_TWO_BYTES = Buffer.from('EN').readUInt16BE();

/**
 * Returns an incremental parser that consumes a connection's bytes and reports each complete reply, including the reply
 * line for errors. It avoids copying and decoding, because a load generator must be cheaper than the server it
 * measures. It handles replies to the classic memcached text commands that contain at most one value.
 */
export function createReplyScanner(onReply: (outcome: Outcome, line: string) => void): (chunk: Buffer) => void {
  /** Remaining bytes of the current value, including its trailing CRLF. */
  let bytesToSkip = 0;
  let hasValue = false;
  /** The start of a line whose end has not arrived yet. */
  let partialLine = '';

  const readLine = (line: string) => {
    if (line.startsWith('VALUE ')) {
      const length = Number(line.split(' ')[3]);
      if (!Number.isSafeInteger(length)) throw new Error(`the reply has a value without a length: ${line}`);
      bytesToSkip = length + LINE_END_BYTES;
      hasValue = true;
      return;
    }
    if (ERROR_REPLY_PATTERN.test(line)) onReply('error', line);
    else onReply(!hasValue && MISS_REPLIES.includes(line) ? 'miss' : 'done', '');
    hasValue = false;
  };
  /** Fast path of `readLine` for the most common lines. Returns false for any other line. */
  const readKnownLine = (chunk: Buffer, start: number, end: number): boolean => {
    if (end - start < 4) return false;
    const kind = ((chunk[start] ?? 0) << 8) | (chunk[start + 1] ?? 0);
    if (kind === STORED_FIRST_TWO_BYTES) onReply('done', '');
    else if (kind === END_FIRST_TWO_BYTES) {
      onReply(hasValue ? 'done' : 'miss', '');
      hasValue = false;
    } else if (kind === VALUE_FIRST_TWO_BYTES) {
      let length = 0;
      let unit = 1;
      for (let i = end - LINE_END_BYTES; chunk[i] !== SPACE && i > start; i--) {
        length += ((chunk[i] ?? 0) - 0x30) * unit;
        unit *= 10;
      }
      bytesToSkip = length + LINE_END_BYTES;
      hasValue = true;
    } else return false;
    return true;
  };

  return (chunk) => {
    let position = 0;
    while (position < chunk.length) {
      if (bytesToSkip > 0) {
        const skipped = Math.min(bytesToSkip, chunk.length - position);
        bytesToSkip -= skipped;
        position += skipped;
        continue;
      }
      let end = position;
      while (end < chunk.length && chunk[end] !== LINE_FEED) end++;
      if (end === chunk.length) {
        partialLine += chunk.toString('latin1', position);
        return;
      }
      if (partialLine !== '' || !readKnownLine(chunk, position, end)) {
        const line = `${partialLine}${chunk.toString('latin1', position, end)}`;
        partialLine = '';
        readLine(line.replace(/\r$/, ''));
      }
      position = end + 1;
    }
  };
}
