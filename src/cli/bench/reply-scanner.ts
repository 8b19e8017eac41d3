/**
 * What a reply says: `done` if the request found or changed an item; `miss` if there was none, or one where `add` needs
 * none; `error` if the server refused the request.
 */
export type Outcome = 'done' | 'miss' | 'error';

const LINE_FEED = 0x0a;
const SPACE = 0x20;
const LINE_END_BYTES = '\r\n'.length;
const MISSES = ['END', 'NOT_FOUND', 'NOT_STORED'];
const ERROR = /^(ERROR|CLIENT_ERROR|SERVER_ERROR)/;
/** The first bytes with which a line that needs no look at its text begins. */
const VALUE = Buffer.from('VA').readUInt16BE();
const STORED = Buffer.from('ST').readUInt16BE();
const END = Buffer.from('EN').readUInt16BE();

/**
 * Returns a function that takes the bytes of a connection as they arrive and reports each reply that they complete,
 * with its last line if it is an error. It copies and decodes next to nothing, because a load generator must cost less
 * than the server that it measures. It knows the replies of memcached's classic text commands, with one value at most.
 */
export function createReplyScanner(onReply: (outcome: Outcome, line: string) => void): (chunk: Buffer) => void {
  /** Bytes of a value, and the line end after it, that are not read yet. */
  let bytesToSkip = 0;
  let hasValue = false;
  /** The beginning of a line whose end has not arrived. */
  let partialLine = '';

  const readLine = (line: string) => {
    if (line.startsWith('VALUE ')) {
      const length = Number(line.split(' ')[3]);
      if (!Number.isSafeInteger(length)) throw new Error(`the reply has a value without a length: ${line}`);
      bytesToSkip = length + LINE_END_BYTES;
      hasValue = true;
      return;
    }
    if (ERROR.test(line)) onReply('error', line);
    else onReply(!hasValue && MISSES.includes(line) ? 'miss' : 'done', '');
    hasValue = false;
  };
  /** As `readLine`, for the most frequent lines. Returns false if the line is another one. */
  const readKnownLine = (chunk: Buffer, start: number, end: number): boolean => {
    if (end - start < 4) return false;
    const kind = ((chunk[start] ?? 0) << 8) | (chunk[start + 1] ?? 0);
    if (kind === STORED) onReply('done', '');
    else if (kind === END) {
      onReply(hasValue ? 'done' : 'miss', '');
      hasValue = false;
    } else if (kind === VALUE) {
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
