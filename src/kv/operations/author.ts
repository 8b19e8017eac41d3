import { readUint32 } from '../../base/uint64.ts';
import { AUTHOR_HEADER_BYTES } from './batch.ts';

/**
 * The author of a command is the user who sent it. The replicated state holds authors as byte strings (one character
 * per byte, and empty for none), so that replicas compare exactly what the log contains.
 */

/** Returns the user name for an author's byte string, or null if there is no author. */
export function userNameOf(author: string): string | null {
  return author === '' ? null : Buffer.from(author, 'latin1').toString();
}

const NO_BYTES = Buffer.alloc(0);

/** The author that the latest author marker of a batch names. Refers to the batch, so reading allocates nothing. */
export class CurrentAuthor {
  #bytes: Buffer = NO_BYTES;
  #start = 0;
  #end = 0;

  /** Reads the marker at `offset` and returns the offset of the command that follows it. */
  read(bytes: Buffer, offset: number): number {
    this.#bytes = bytes;
    this.#start = offset + AUTHOR_HEADER_BYTES;
    this.#end = this.#start + (readUint32(bytes, offset) >>> 8);
    return this.#end;
  }

  clear(): void {
    this.#bytes = NO_BYTES;
    this.#start = 0;
    this.#end = 0;
  }

  get isNone(): boolean {
    return this.#start === this.#end;
  }

  /** The user name, or null if there is no author. Each access creates a new string. */
  get name(): string | null {
    return this.isNone ? null : this.#bytes.toString('utf8', this.#start, this.#end);
  }

  toByteString(): string {
    return this.isNone ? '' : this.#bytes.toString('latin1', this.#start, this.#end);
  }

  equals(byteString: string): boolean {
    if (byteString.length !== this.#end - this.#start) return false;
    for (let i = 0; i < byteString.length; i++)
      if (byteString.charCodeAt(i) !== this.#bytes[this.#start + i]) return false;
    return true;
  }
}
