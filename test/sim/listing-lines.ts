/** One line of the reply to `list` or `follow`, with the value that follows it. */
export type ListingLine =
  | { readonly kind: 'item'; readonly key: string; readonly unique: number; readonly value: string }
  | { readonly kind: 'deleted'; readonly key: string }
  | { readonly kind: 'end'; readonly word: string }
  | { readonly kind: 'restart' | 'current' }
  /** Only on a connection that subscriptions share. */
  | { readonly kind: 'header' | 'heartbeat' | 'paused' | 'ok'; readonly word: string }
  /** The node runs an older version, or is currently unavailable. */
  | { readonly kind: 'refusal'; readonly text: string };

/** Parses `ListingLine`s from a byte stream. */
export class ListingLineReader {
  #bytes = '';

  append(bytes: Buffer): void {
    this.#bytes += bytes.toString('latin1');
  }

  /** Returns the next line, or null if it is incomplete. Throws on a protocol violation. */
  next(): ListingLine | null {
    const end = this.#bytes.indexOf('\r\n');
    if (end === -1) return null;
    const line = this.#bytes.slice(0, end);
    const [name = '', ...words] = line.split(' ');
    if (name !== 'VA') {
      this.#bytes = this.#bytes.slice(end + 2);
      return parseLine(line, name, words);
    }
    const [length = '', key = '', unique = ''] = words;
    const start = end + 2;
    const after = start + Number(length);
    if (this.#bytes.length < after + 2) return null;
    if (this.#bytes.slice(after, after + 2) !== '\r\n')
      throw new Error(`the value after "${line}" is not terminated by CRLF`);
    const value = this.#bytes.slice(start, after);
    this.#bytes = this.#bytes.slice(after + 2);
    return { kind: 'item', key: key.slice(1), unique: Number(unique.slice(1)), value };
  }
}

function parseLine(line: string, name: string, [word = '']: readonly string[]): ListingLine {
  switch (name) {
    case 'NF':
      return { kind: 'deleted', key: word.slice(1) };
    case 'EN':
      return { kind: 'end', word };
    case 'RS':
      return { kind: 'restart' };
    case 'MN':
      return { kind: 'current' };
    case 'ID':
      return { kind: 'header', word };
    case 'HB':
      return { kind: 'heartbeat', word };
    case 'PS':
      return { kind: 'paused', word };
    case 'OK':
      return { kind: 'ok', word };
    case 'ERROR':
    case 'SERVER_ERROR':
      return { kind: 'refusal', text: line };
    default:
      throw new Error(`"${line}" is not a valid line in a list or follow reply`);
  }
}
