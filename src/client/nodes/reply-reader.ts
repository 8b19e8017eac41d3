import { createLineReader, wordAt } from './line-reader.ts';

/** A node's response to one request. */
export interface Reply {
  /** The status line, without its line break: `STORED`, `END`, `VA 5 f0`, `SERVER_ERROR no quorum`. */
  readonly line: string;
  /** By key. The value of a meta command has the key `''`. */
  readonly values: ReadonlyMap<string, Buffer>;
  /** The preceding lines of a multi-line response. */
  readonly before?: readonly Reply[];
}

const NO_VALUES: Reply['values'] = new Map();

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
  let values: Map<string, Buffer> | null = null;
  const read = createLineReader('utf8', (line, value) => {
    if (value !== null) {
      const key = line.startsWith('VALUE ') ? wordAt(line, 1) : undefined;
      values ??= new Map();
      // Copy the value, so that a caller who keeps it does not keep the whole chunk in memory.
      values.set(key ?? '', Buffer.from(value));
      if (key !== undefined) return;
    }
    replies.push({ line, values: values ?? NO_VALUES });
    values = null;
  });
  return (chunk) => {
    replies = [];
    read(chunk);
    return replies;
  };
}
