import { createLineReader } from './line-reader.ts';

/** A node's response to one request. */
export interface Reply {
  /** The status line, without its line break: `STORED`, `END`, `VA 5 f0`, `SERVER_ERROR no quorum`. */
  readonly line: string;
  /** By key. The value of a meta command has the key `''`. */
  readonly values: ReadonlyMap<string, Buffer>;
  /** The preceding lines of a multi-line response. */
  readonly before?: readonly Reply[];
}

/**
 * Creates a streaming parser that returns the replies completed by each chunk. It does not need to know the requests,
 * because the first word of a line determines whether a value follows and whether the reply continues:
 *
 * ```
 *  VALUE <key> <flags> <bytes>[ <unique>]   then the value, then more of the same reply
 *  VA <bytes> …                             then the value, which ends the reply
 *  anything else                            ends the reply
 * ```
 * The parser throws a RaftkvError MESSAGE_INVALID on malformed input.
 */
export function createReplyReader(): (chunk: Buffer) => Reply[] {
  let replies: Reply[] = [];
  let values = new Map<string, Buffer>();
  const read = createLineReader('utf8', (line, value) => {
    const [word, key = ''] = value === null ? [] : line.split(' ', 2);
    const isClassic = word === 'VALUE';
    // Copy the value, so that a caller who keeps it does not keep the whole chunk in memory.
    if (value !== null) values.set(isClassic ? key : '', Buffer.from(value));
    if (isClassic) return;
    replies.push({ line, values });
    values = new Map();
  });
  return (chunk) => {
    replies = [];
    read(chunk);
    return replies;
  };
}
