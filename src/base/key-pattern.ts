/** A pattern for whole keys, in which `*` stands for any bytes, or none. Nothing else is special. */
export class KeyPattern {
  readonly source: Buffer;
  /** What precedes the first wildcard, and so starts every matching key. */
  readonly prefix: Buffer;
  readonly hasWildcard: boolean;
  /** What follows the last wildcard. */
  readonly #suffix: Buffer;
  /** The parts between wildcards, joined. The leftmost occurrence of each leaves the most room for the next. */
  readonly #middle: Buffer;
  /**
   * For each position in `#middle`, where to continue after a mismatch (Knuth-Morris-Pratt). The start of a part refers
   * to itself. Backtracking instead would take thousands of comparisons for one key and a pattern like `*aaa…ab*`.
   */
  readonly #fallbacks: Uint32Array;

  constructor(source: Buffer) {
    const [prefix = '', ...parts] = source.toString('latin1').split('*');
    this.source = source;
    this.prefix = Buffer.from(prefix, 'latin1');
    this.hasWildcard = parts.length > 0;
    this.#suffix = Buffer.from(parts.pop() ?? '', 'latin1');
    this.#middle = Buffer.from(parts.join(''), 'latin1');
    this.#fallbacks = new Uint32Array(this.#middle.length);
    let start = 0;
    for (const { length } of parts) {
      this.#fallbacks.fill(start, start, start + length);
      for (let at = start + 2; at < start + length; at++)
        this.#fallbacks[at] = this.#advance(this.#fallbacks[at - 1] as number, this.#middle[at - 1]);
      start += length;
    }
  }

  /** Returns the start of all keys that both match and start with `prefix`, or null if there can be none. */
  narrow(prefix: Buffer): Buffer | null {
    if (occursAt(prefix, this.prefix, 0)) return this.prefix;
    return this.hasWildcard && occursAt(this.prefix, prefix, 0) ? prefix : null;
  }

  /** Takes time linear in the key's length, and allocates nothing. */
  matches(bytes: Uint8Array, start = 0, end: number = bytes.length): boolean {
    const { length } = this.#middle;
    const from = start + this.prefix.length;
    const to = end - this.#suffix.length;
    if (this.hasWildcard ? to - from < length : to !== from) return false;
    if (!occursAt(this.prefix, bytes, start) || !occursAt(this.#suffix, bytes, to)) return false;
    let matched = 0;
    for (let at = from; at < to && matched < length; at++) matched = this.#advance(matched, bytes[at]);
    return matched === length;
  }

  /** Returns how much of `#middle` is matched after one more byte. */
  #advance(matched: number, byte: number | undefined): number {
    let at = matched;
    while (this.#middle[at] !== byte) {
      const fallback = this.#fallbacks[at] as number;
      if (fallback === at) return at;
      at = fallback;
    }
    return at + 1;
  }
}

function occursAt(part: Buffer, bytes: Uint8Array, start: number): boolean {
  for (let i = 0; i < part.length; i++) if (bytes[start + i] !== part[i]) return false;
  return true;
}
