const UPPER_A = 0x41;
const LOWER_A = 0x61;

/** An unsigned 64-bit number as two halves, because a double can't represent all of them. */
export interface Uint64 {
  high: number;
  low: number;
}

function copyUint64(source: Uint64, target: Uint64): void {
  target.high = source.high;
  target.low = source.low;
}

/**
 * The flags of a meta command: one letter each, some of them directly followed by an argument. As in memcached, every
 * command accepts all letters, and ignores those that have no meaning for it.
 */
export class MetaFlags {
  readonly kind = 'meta';
  /** T */
  exptimeSeconds = 0;
  /** N */
  vivifySeconds = 0;
  /** R */
  recacheSeconds = 0;
  /** F */
  clientFlags = 0;
  /** C */
  readonly cas: Uint64 = { high: 0, low: 0 };
  /** E */
  readonly newCas: Uint64 = { high: 0, low: 0 };
  /** J */
  readonly initialValue: Uint64 = { high: 0, low: 0 };
  /** D; 1 by default. */
  readonly delta: Uint64 = { high: 0, low: 0 };
  /** The letter after M; empty without M, and ` ` if nothing follows M. */
  mode = '';
  /** True if R comes before T. */
  isRecacheBeforeTtl = false;
  /** True if N comes after T. */
  vivifyLast = false;
  #lowercaseFlagBits = 0;
  #uppercaseFlagBits = 0;
  #textEnd = 0;
  #textStart = 0;

  /** Returns a copy that outlives the parser's next request. It has no `text`. */
  copy(): MetaFlags {
    const copy = new MetaFlags();
    copy.exptimeSeconds = this.exptimeSeconds;
    copy.vivifySeconds = this.vivifySeconds;
    copy.recacheSeconds = this.recacheSeconds;
    copy.clientFlags = this.clientFlags;
    copyUint64(this.cas, copy.cas);
    copyUint64(this.newCas, copy.newCas);
    copyUint64(this.initialValue, copy.initialValue);
    copyUint64(this.delta, copy.delta);
    copy.mode = this.mode;
    copy.isRecacheBeforeTtl = this.isRecacheBeforeTtl;
    copy.vivifyLast = this.vivifyLast;
    copy.#lowercaseFlagBits = this.#lowercaseFlagBits;
    copy.#uppercaseFlagBits = this.#uppercaseFlagBits;
    return copy;
  }

  /** For `ma`: whether the mode subtracts the delta. */
  get isDecrement(): boolean {
    return this.mode === 'D' || this.mode === '-';
  }

  has(letter: string): boolean {
    return this.hasCode(letter.charCodeAt(0));
  }

  hasCode(code: number): boolean {
    return code >= LOWER_A
      ? (this.#lowercaseFlagBits & (1 << (code - LOWER_A))) !== 0
      : (this.#uppercaseFlagBits & (1 << (code - UPPER_A))) !== 0;
  }

  /** Returns the flags as they are in the line, one character per byte; empty if there are none. */
  text(buffer: Buffer): string {
    return this.#textStart === this.#textEnd ? '' : buffer.toString('latin1', this.#textStart, this.#textEnd);
  }

  /** Sets these flags for a request that was translated from another protocol. The caller sets their arguments. */
  resetToLetters(letters: string): void {
    this.reset(0, 0);
    for (let i = 0; i < letters.length; i++) this.add(letters.charCodeAt(i));
  }

  add(code: number): void {
    if (code >= LOWER_A) this.#lowercaseFlagBits |= 1 << (code - LOWER_A);
    else this.#uppercaseFlagBits |= 1 << (code - UPPER_A);
  }

  /** Clears all flags. The text of the next ones is in the input from `first` to `end`. */
  reset(first: number, end: number): void {
    this.#textStart = first;
    this.#textEnd = end;
    this.#lowercaseFlagBits = 0;
    this.#uppercaseFlagBits = 0;
    this.isRecacheBeforeTtl = false;
    this.vivifyLast = false;
    this.exptimeSeconds = 0;
    this.vivifySeconds = 0;
    this.recacheSeconds = 0;
    this.clientFlags = 0;
    this.mode = '';
    this.delta.high = 0;
    this.delta.low = 1;
    this.initialValue.high = 0;
    this.initialValue.low = 0;
  }
}
