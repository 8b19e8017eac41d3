import { previewValue, RaftkvError } from '../../base/errors.ts';
import { countText } from '../../page/model/text.ts';
import { ITEM_OVERHEAD_BYTES } from '../../requests/request.ts';
import { formatCountWithNoun, keyText } from '../terminal/output.ts';
import { expirySeconds, InvalidLineError, type PortableItem, parseItem } from './format.ts';
import { readLines } from './input-lines.ts';
import { LineSorter, type SortedRecord } from './line-sorter.ts';

/** Validates the whole input of `raftkv import`, and keeps its items in temporary files, since a pipe is read once. */

/** A byte takes up to six characters in JSON, as in `\u0000`. */
const JSON_BYTES_PER_BYTE_MAX = 6;
/** Allows for the field names, the metadata and white space. */
const LINE_EXTRA_BYTES = 4_096;
const PROBLEMS_SHOWN_MAX = 10;

/** Serializes an item without its key, for a temporary file. Items that import identically have the same text. */
export function packItem({ value, flags, expiresAtMs }: PortableItem): string {
  return `${flags} ${expirySeconds(expiresAtMs)} ${value.toString('base64')}`;
}

export function unpackItem(key: string, packed: string): PortableItem {
  const [flags, seconds, value = ''] = packed.split(' ');
  return { key, value: Buffer.from(value, 'base64'), flags: Number(flags), expiresAtMs: Number(seconds) * 1000 };
}

export class ImportInput {
  /** Each record has the line number, a space, and the packed item. */
  readonly #sorter = new LineSorter();
  readonly #problems: string[] = [];
  #problemCount = 0;
  /** The number of distinct keys. Read-only for callers. */
  distinctKeyCount = 0;

  /**
   * @param name describes the input in errors
   * @throws RaftkvError IMPORT_INVALID
   */
  async load(input: AsyncIterable<Buffer>, name: string, itemBytesMax: number, onProgress: () => void): Promise<void> {
    for await (const lines of readLines(input, itemBytesMax * JSON_BYTES_PER_BYTE_MAX + LINE_EXTRA_BYTES)) {
      for (const line of lines) {
        const problem = 'problem' in line ? line.problem : this.#addLine(line.number, line.text, itemBytesMax);
        if (problem !== null) this.#reportProblem(line.number, problem);
      }
      onProgress();
    }
    this.#checkDuplicates();
    if (this.#problemCount === 0) return;
    const hidden = this.#problemCount - this.#problems.length;
    const heading = `${name} has ${formatCountWithNoun(this.#problemCount, 'invalid line')}; nothing was imported`;
    const lines = [heading, ...this.#problems, ...(hidden > 0 ? [`  and ${countText(hidden)} more`] : [])];
    throw new RaftkvError('IMPORT_INVALID', lines.join('\n'), FORMAT_REMEDY);
  }

  /** Yields each item once, in key order. */
  *items(): Generator<PortableItem, void> {
    let lastKey = '';
    for (const record of this.#sorter.read()) {
      if (record.key !== lastKey) yield unpackItem(record.key, splitRecord(record).packed);
      lastKey = record.key;
    }
  }

  close(): void {
    this.#sorter.clear();
  }

  /** Returns the problem with the line, or null if it is valid. */
  #addLine(number: number, text: string, itemBytesMax: number): string | null {
    try {
      const item = parseItem(text);
      const bytes = item.key.length + item.value.length + ITEM_OVERHEAD_BYTES;
      if (bytes > itemBytesMax)
        return `the item takes ${countText(bytes)} bytes, but limits.itemBytesMax is ${countText(itemBytesMax)}`;
      this.#sorter.add(item.key, `${number} ${packItem(item)}`);
      this.distinctKeyCount++;
      return null;
    } catch (error) {
      if (error instanceof InvalidLineError) return error.message;
      throw error;
    }
  }

  /** An item may be repeated, as in overlapping exports. With different contents, either line could be right. */
  #checkDuplicates(): void {
    let first: SortedRecord | null = null;
    for (const record of this.#sorter.read()) {
      if (first?.key !== record.key) {
        first = record;
        continue;
      }
      this.distinctKeyCount--;
      const [earlier, later] = [splitRecord(first), splitRecord(record)];
      if (earlier.packed === later.packed) continue;
      const key = previewValue(keyText(record.key));
      this.#reportProblem(later.number, `the key ${key} is also on line ${earlier.number}, with different contents`);
    }
  }

  #reportProblem(number: number, problem: string): void {
    if (++this.#problemCount <= PROBLEMS_SHOWN_MAX) this.#problems.push(`  line ${number}: ${problem}`);
  }
}

const FORMAT_REMEDY =
  'Each line must be a JSON object such as {"key":"a","value":"1"}. To import a backup, convert it with `raftkv export --backup`.';

function splitRecord({ text }: SortedRecord): { readonly number: number; readonly packed: string } {
  const space = text.indexOf(' ');
  return { number: Number(text.slice(0, space)), packed: text.slice(space + 1) };
}
