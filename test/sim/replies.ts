/** Parses memcached text protocol replies from a byte stream, one for each pending request. */

export interface Reply {
  /** The last line, without its line ending: `STORED`, `END`, a number or an error. */
  readonly line: string;
  readonly items: readonly { readonly key: string; readonly value: string; readonly unique: number | null }[];
}

/** Whether the server reports that the outcome of the request is unknown. */
export function isOutcomeUnknown({ line }: Reply): boolean {
  return UNKNOWN_OUTCOME_PREFIXES.some((start) => line.startsWith(start));
}

const UNKNOWN_OUTCOME_PREFIXES = [
  'SERVER_ERROR no quorum',
  'SERVER_ERROR node is stopping:',
  'SERVER_ERROR node was behind',
];

/**
 * Whether the server rejected the request without any effect, because all disks are full or the node is shutting down.
 */
export function isRefused({ line }: Reply): boolean {
  return line === 'SERVER_ERROR disk full: nothing was changed' || line === 'SERVER_ERROR node is stopping';
}

export class ReplyReader {
  #bytes = '';
  #items: Reply['items'][number][] = [];

  append(bytes: Buffer): void {
    this.#bytes += bytes.toString('latin1');
  }

  get isEmpty(): boolean {
    return this.#bytes === '';
  }

  /** Returns the next reply, or null if it is incomplete. Throws on a protocol violation. */
  next(): Reply | null {
    for (;;) {
      const end = this.#bytes.indexOf('\r\n');
      if (end === -1) return null;
      const line = this.#bytes.slice(0, end);
      if (!line.startsWith('VALUE ')) {
        this.#bytes = this.#bytes.slice(end + 2);
        const items = this.#items;
        this.#items = [];
        return { line, items };
      }
      const [, key = '', , length = '', unique] = line.split(' ');
      const start = end + 2;
      const after = start + Number(length);
      if (this.#bytes.length < after + 2) return null;
      if (this.#bytes.slice(after, after + 2) !== '\r\n')
        throw new Error(`the value of key ${key} is not terminated by CRLF`);
      const value = this.#bytes.slice(start, after);
      this.#items.push({ key, value, unique: unique === undefined ? null : Number(unique) });
      this.#bytes = this.#bytes.slice(after + 2);
    }
  }
}
