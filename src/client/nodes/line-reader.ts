import { RaftkvError } from '../../base/errors.ts';

/** The longest valid line has a 250-byte key that is percent-encoded, at three characters per byte. */
const LINE_BYTES_MAX = 4096;
/** `watch` ends its lines with a bare `\n`; nearly all other lines end with `\r\n`. */
const LF = 0x0a;
const CR = 0x0d;
const VALUE_END_BYTES = '\r\n'.length;

/**
 * Creates a streaming parser for memcached's text protocol. It reports each complete line, together with the value that
 * follows a line such as `VALUE <key> <flags> <bytes>` or `VA <bytes> …`. The value is a view of the input, so copy it
 * to keep it. The parser throws a RaftkvError MESSAGE_INVALID on malformed input.
 */
export function createLineReader(
  encoding: 'utf8' | 'latin1',
  onLine: (line: string, value: Buffer | null) => void,
): (chunk: Buffer) => void {
  let chunks: Buffer[] = [];
  let received = 0;
  /** How many bytes the parser needs to make progress, so that a large value is concatenated only once. */
  let needed = 1;

  /** Reads one line and its value. Returns the offset after them, or -1 if they are incomplete. */
  const readLine = (bytes: Buffer, start: number): number => {
    const lineEnd = bytes.indexOf(LF, start);
    if ((lineEnd < 0 ? bytes.length : lineEnd) - start > LINE_BYTES_MAX)
      throw new RaftkvError('MESSAGE_INVALID', 'a line of the reply is too long');
    if (lineEnd < 0) {
      needed = bytes.length - start + 1;
      return -1;
    }
    const line = bytes.toString(encoding, start, bytes[lineEnd - 1] === CR ? lineEnd - 1 : lineEnd);
    const next = lineEnd + 1;
    const length = parseValueLength(line);
    if (length === null) {
      onLine(line, null);
      return next;
    }
    const valueEnd = next + length;
    if (bytes.length < valueEnd + VALUE_END_BYTES) {
      needed = valueEnd + VALUE_END_BYTES - start;
      return -1;
    }
    onLine(line, bytes.subarray(next, valueEnd));
    return valueEnd + VALUE_END_BYTES;
  };

  return (chunk) => {
    chunks.push(chunk);
    received += chunk.length;
    if (received < needed) return;
    const bytes = chunks.length === 1 ? chunk : Buffer.concat(chunks);
    let position = 0;
    needed = 1;
    while (position < bytes.length) {
      const next = readLine(bytes, position);
      if (next < 0) break;
      position = next;
    }
    const rest = bytes.subarray(position);
    chunks = rest.length === 0 ? [] : [rest];
    received = rest.length;
  };
}

/** Like `line.split(' ')[index]`, without creating the other words. */
export function wordAt(line: string, index: number): string | undefined {
  let start = 0;
  for (let skipped = 0; skipped < index; skipped++) {
    start = line.indexOf(' ', start) + 1;
    if (start === 0) return undefined;
  }
  const end = line.indexOf(' ', start);
  return line.slice(start, end < 0 ? line.length : end);
}

/** Null if no value follows the line. */
function parseValueLength(line: string): number | null {
  const isClassic = line.startsWith('VALUE ');
  if (!isClassic && !line.startsWith('VA ')) return null;
  const length = Number(wordAt(line, isClassic ? 3 : 1));
  if (Number.isSafeInteger(length) && length >= 0) return length;
  throw new RaftkvError('MESSAGE_INVALID', `the reply has a value without a length: ${line}`);
}
