import { isUtf8 } from 'node:buffer';
import { formatCountWithNoun } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { type Fields, NOT_IN_TEXT_KEY, type PortableItem } from '../../files/export-format.ts';
import { keyText } from '../../terminal/output.ts';

const SAMPLE_KEYS_MAX = 3;
/** Shows every valid key in full, because keys often differ only at the end. */
const KEY_CHARACTERS_SHOWN = 300;

export function quoteKey(key: string): string {
  return printable(JSON.stringify(key.length > KEY_CHARACTERS_SHOWN ? `${key.slice(0, KEY_CHARACTERS_SHOWN)}…` : key));
}

/** Returns text such as `4 keys ("a", "b", "c", …)`. */
export function describeKeys(keys: readonly string[]): string {
  const shown = keys.slice(0, SAMPLE_KEYS_MAX).map(quoteKey);
  return `${formatCountWithNoun(keys.length, 'key')} (${shown.join(', ')}${keys.length > shown.length ? ', …' : ''})`;
}

/** Finds input that is valid, but may not give the user what they expect. */
export class ImportWarnings {
  readonly #others: string[] = [];
  #isEmpty = true;
  #nullFlagsCount = 0;
  #binaryKeyCount = 0;
  readonly #binaryKeySamples: string[] = [];

  add(messages: readonly string[]): void {
    this.#others.push(...messages);
  }

  checkFields(fields: Fields): void {
    if (fields['flags'] === null) this.#nullFlagsCount++;
  }

  checkItem({ key }: PortableItem): void {
    this.#isEmpty = false;
    if (!NOT_IN_TEXT_KEY.test(key) && isUtf8(Buffer.from(key, 'latin1'))) return;
    if (++this.#binaryKeyCount <= SAMPLE_KEYS_MAX) this.#binaryKeySamples.push(quoteKey(keyText(key)));
  }

  *messages(): Generator<string, void> {
    if (this.#isEmpty) return yield 'the input has no items; check that the command that wrote it succeeded';
    yield* this.#others;
    if (this.#nullFlagsCount > 0)
      yield `"flags" is null on ${formatCountWithNoun(this.#nullFlagsCount, 'line')}, which counts as 0.\n` +
        'If a tool has dropped the flags, memcached clients may no longer be able to decode these values.';
    if (this.#binaryKeyCount > 0)
      yield `the input has ${formatCountWithNoun(this.#binaryKeyCount, 'key')} with spaces, control characters or ` +
        `binary data, such as ${this.#binaryKeySamples.join(', ')}.\n` +
        'Most memcached clients cannot use such keys, and the client library cannot write those with spaces, line ' +
        'breaks or binary data. Rename them, unless you only read and delete them, which `raftkv cli` can do for any key.';
  }
}
