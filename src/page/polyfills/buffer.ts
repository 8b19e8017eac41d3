/**
 * A browser polyfill for the parts of Node's `Buffer` that the Raft core uses. It produces the same bytes, and
 * therefore the same digests. The build injects it as the global `Buffer` (scripts/page.js).
 */
class Bytes extends Uint8Array {
  static alloc(length: number): Bytes {
    return new Bytes(length);
  }

  static byteLength(text: string): number {
    return new TextEncoder().encode(text).length;
  }

  write(text: string, offset = 0, encoding: 'utf8' | 'latin1' = 'utf8'): void {
    this.set(encoding === 'utf8' ? new TextEncoder().encode(text) : Uint8Array.from(text, charCode), offset);
  }

  override toString(encoding: 'utf8' | 'latin1' = 'utf8', from = 0, to = this.length): string {
    const bytes = this.subarray(from, to);
    return encoding === 'utf8' ? new TextDecoder().decode(bytes) : String.fromCharCode(...bytes);
  }

  writeUInt32LE(value: number, offset: number): void {
    this.#view.setUint32(offset, value, true);
  }

  readUInt32LE(offset: number): number {
    return this.#view.getUint32(offset, true);
  }

  get #view(): DataView {
    return new DataView(this.buffer, this.byteOffset, this.byteLength);
  }
}

const charCode = (letter: string): number => letter.charCodeAt(0);

export { Bytes as Buffer };
