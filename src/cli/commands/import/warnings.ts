import { isUtf8 } from 'node:buffer';
import { previewValue } from '../../../base/errors.ts';
import { NOT_IN_TEXT_KEY, type PortableItem } from '../../files/export-format.ts';
import { formatCountWithNoun, keyText } from '../../terminal/output.ts';
import type { ImportFormat } from './dump-formats.ts';

/** An entry of `consul kv export`, as `jq -c '.[]'` prints it. An export has the flags after the value. */
const CONSUL_LINE = /^\{"key":".*","flags":\d+,"value":"([A-Za-z0-9+/]*=*)"\}$/;
const BASE64_GROUP_CHARACTERS = 4;
const SAMPLE_KEYS_MAX = 3;

/** Finds input that is valid, but may not give the user what they expect. */
export class ImportWarnings {
  readonly #format: ImportFormat;
  #isEmpty = true;
  #hasFlags = false;
  #hasOnlyConsulLines: boolean;
  #binaryKeyCount = 0;
  readonly #binaryKeySamples: string[] = [];

  constructor(format: ImportFormat) {
    this.#format = format;
    this.#hasOnlyConsulLines = format === 'jsonl';
  }

  checkLine(line: string): void {
    if (!this.#hasOnlyConsulLines) return;
    const value = CONSUL_LINE.exec(line)?.[1];
    this.#hasOnlyConsulLines = value !== undefined && value.length % BASE64_GROUP_CHARACTERS === 0;
  }

  checkItem({ key, flags }: PortableItem): void {
    this.#isEmpty = false;
    this.#hasFlags ||= flags !== 0;
    if (!NOT_IN_TEXT_KEY.test(key) && isUtf8(Buffer.from(key, 'latin1'))) return;
    if (++this.#binaryKeyCount <= SAMPLE_KEYS_MAX) this.#binaryKeySamples.push(previewValue(keyText(key)));
  }

  *messages(): Generator<string, void> {
    if (this.#isEmpty) return yield 'the input has no items; check that the command that wrote it succeeded';
    if (this.#hasOnlyConsulLines)
      yield 'the lines look like entries of `consul kv export`, but their values are not decoded from base64.\n' +
        'If they are from Consul, import its unchanged output with --format consul --overwrite.';
    if (this.#format === 'consul' && this.#hasFlags)
      yield 'some items have Consul flags, which memcached clients may take to mean a serialized or compressed value.\n' +
        "To clear them, pipe the dump through `jq '.[].flags = 0'`, and import it with --overwrite.";
    if (this.#binaryKeyCount > 0)
      yield `the input has ${formatCountWithNoun(this.#binaryKeyCount, 'key')} with spaces, control characters or ` +
        `binary data, such as ${this.#binaryKeySamples.join(', ')}.\n` +
        'Most memcached clients cannot use such keys, and the client library cannot write those with spaces, line ' +
        'breaks or binary data. Rename them, unless you only read and delete them, which `raftkv cli` can do for any key.';
  }
}
