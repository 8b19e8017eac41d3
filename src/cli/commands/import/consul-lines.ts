import { isUtf8 } from 'node:buffer';
import { RaftkvError } from '../../../base/errors.ts';
import type { Fields } from '../../files/export-format.ts';

/** The fields of an entry of `consul kv export`, in order. `raftkv export` has the flags after the value. */
const CONSUL_FIELDS = 'key,flags,value';

/** Recognizes a Consul export that was converted to JSON Lines, whose values would be stored still in base64. */
export class ConsulLineDetector {
  #hasOtherLine = false;
  #hasEncodedValue = false;

  add(fields: Fields): void {
    if (this.#hasOtherLine) return;
    const { value } = fields;
    const decoded = Buffer.from(typeof value === 'string' ? value : '', 'base64');
    this.#hasOtherLine = Object.keys(fields).join() !== CONSUL_FIELDS || decoded.toString('base64') !== value;
    // Plain values such as "true" and "8080" are valid base64 too, but have no padding and do not decode to text.
    this.#hasEncodedValue ||= decoded.length > 0 && (String(value).endsWith('=') || isUtf8(decoded));
  }

  /** @throws RaftkvError IMPORT_INVALID */
  rejectIfDetected(inputName: string): void {
    if (this.#hasOtherLine || !this.#hasEncodedValue) return;
    throw new RaftkvError(
      'IMPORT_INVALID',
      `${inputName} looks like entries of \`consul kv export\`, whose values are in base64; nothing was imported`,
      'To decode the values, pipe the lines through `jq -s .`, and import the result with --format consul.\n' +
        "To store the values as they are, pipe the lines through `jq -c '{key, value, flags}'`.",
    );
  }
}
