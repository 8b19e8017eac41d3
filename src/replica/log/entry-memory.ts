interface Piece {
  readonly bytes: Buffer;
  /** Where the next entry is written. */
  end: number;
  /** The highest index of an entry in it. */
  lastIndex: number;
}

/**
 * The memory of the entries that a starting node reads from its log. Most of them are applied soon and leave the log's
 * memory. Then the next entries are written over them. See docs/why/speed.md, "New memory costs more than a copy".
 */
export class EntryMemory {
  /** Oldest first. */
  readonly #pieces: Piece[] = [];
  readonly #pieceBytes: number;

  /**
   * @param pieceBytes the memory that is used again at once. A longer entry gets memory of its own, which is not used
   * again.
   */
  constructor(pieceBytes: number) {
    this.#pieceBytes = pieceBytes;
  }

  /**
   * Returns a copy of an entry.
   * @param firstNeeded copies of entries with a lower index are not used any more
   */
  copy(entry: Buffer, index: number, firstNeeded: number): Buffer {
    if (entry.length > this.#pieceBytes) return Buffer.from(entry);
    let piece = this.#pieces.at(-1);
    if (piece === undefined || piece.end + entry.length > this.#pieceBytes) {
      piece = this.#unusedPiece(firstNeeded);
      this.#pieces.push(piece);
    }
    const start = piece.end;
    piece.end += entry.copy(piece.bytes, start);
    piece.lastIndex = Math.max(piece.lastIndex, index);
    return piece.bytes.subarray(start, piece.end);
  }

  /** To be called when no more entries are read. Each piece then lasts as long as a copy in it is used. */
  release(): void {
    this.#pieces.length = 0;
  }

  #unusedPiece(firstNeeded: number): Piece {
    const [oldest] = this.#pieces;
    const isUnused = oldest !== undefined && oldest.lastIndex < firstNeeded;
    if (isUnused) this.#pieces.shift();
    return { bytes: isUnused ? oldest.bytes : Buffer.allocUnsafeSlow(this.#pieceBytes), end: 0, lastIndex: 0 };
  }
}
