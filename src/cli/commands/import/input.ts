import { previewValue, RaftkvError } from '../../../base/errors.ts';
import { countText } from '../../../base/format.ts';
import { ITEM_OVERHEAD_BYTES } from '../../../requests/request.ts';
import {
  expirySeconds,
  type Fields,
  InvalidLineError,
  type PortableItem,
  parseFields,
  parseItem,
} from '../../files/export-format.ts';
import { LineSorter, type SortedRecord } from '../../files/line-sorter.ts';
import { FAILED_EXPORT_MARKER } from '../../files/pipe-output.ts';
import { formatCountWithNoun, keyText } from '../../terminal/output.ts';
import { type ImportFormat, readDump } from './dump-formats.ts';
import { explainForeignInput } from './foreign-input.ts';
import { readLines } from './input-lines.ts';
import { ImportWarnings } from './warnings.ts';

/** Validates the whole input of `raftkv import`, and keeps its items in temporary files, since a pipe is read once. */

/** A byte takes up to six characters in JSON, as in `\u0000`. */
const JSON_BYTES_PER_BYTE_MAX = 6;
/** Allows for the field names, the metadata and white space. */
const LINE_EXTRA_BYTES = 4_096;
const PROBLEMS_SHOWN_MAX = 10;
/** An input with this many problems is probably the wrong file, so the rest of it is not read. */
const PROBLEMS_MAX = 1_000;

interface InputOptions {
  /** Describes the input in errors. */
  readonly name: string;
  readonly format: ImportFormat;
  readonly itemBytesMax: number;
}

/** Serializes an item without its key, for a temporary file. Items that import identically have the same text. */
export function packItem({ value, flags, expiresAtMs }: PortableItem): string {
  return `${flags} ${expirySeconds(expiresAtMs)} ${value.toString('base64')}`;
}

export function unpackItem(key: string, packed: string): PortableItem {
  const [flags, seconds, value = ''] = packed.split(' ');
  return { key, value: Buffer.from(value, 'base64'), flags: Number(flags), expiresAtMs: Number(seconds) * 1000 };
}

export class ImportInput {
  readonly #options: InputOptions;
  /** What the numbers in errors count. A dump may be on a single line. */
  readonly #unit: 'line' | 'item';
  readonly warnings: ImportWarnings;
  /** Each record has the line or item number, a space, and the packed item. */
  readonly #sorter = new LineSorter();
  readonly #problems: string[] = [];
  #problemCount = 0;
  /** The number of distinct keys. Read-only for callers. */
  distinctKeyCount = 0;

  constructor(options: InputOptions) {
    this.#options = options;
    this.#unit = options.format === 'jsonl' ? 'line' : 'item';
    this.warnings = new ImportWarnings(options.format);
  }

  /** @throws RaftkvError IMPORT_INVALID */
  load(input: AsyncIterable<Buffer>, onProgress: () => void): Promise<void> {
    const { format } = this.#options;
    return explainForeignInput(input, format, async (chunks) => {
      if (format === 'jsonl') await this.#loadLines(chunks, onProgress);
      else for (const [i, fields] of (await readDump(chunks, format)).entries()) this.#addItem(i + 1, () => fields);
      this.#checkDuplicates();
      if (this.#problemCount > 0) throw this.#invalidInputError();
    });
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

  async #loadLines(input: AsyncIterable<Buffer>, onProgress: () => void): Promise<void> {
    const lineBytesMax = this.#options.itemBytesMax * JSON_BYTES_PER_BYTE_MAX + LINE_EXTRA_BYTES;
    for await (const lines of readLines(input, lineBytesMax)) {
      for (const line of lines) {
        if ('problem' in line) this.#reportProblem(line.number, line.problem);
        else this.#addLine(line.number, line.text);
      }
      onProgress();
    }
  }

  #addLine(number: number, text: string): void {
    if (text.endsWith(FAILED_EXPORT_MARKER)) {
      const message = `${this.#options.name} comes from an export that failed; nothing was imported`;
      throw new RaftkvError('IMPORT_INVALID', message, 'Fix the cause, and run `raftkv export` again.');
    }
    this.warnings.checkLine(text);
    this.#addItem(number, () => parseFields(text));
  }

  #addItem(number: number, readFields: () => Fields): void {
    const { itemBytesMax } = this.#options;
    try {
      const item = parseItem(readFields());
      const bytes = item.key.length + item.value.length + ITEM_OVERHEAD_BYTES;
      if (bytes > itemBytesMax)
        throw new InvalidLineError(
          `the item takes ${countText(bytes)} bytes, but limits.itemBytesMax is ${countText(itemBytesMax)}`,
        );
      this.warnings.checkItem(item);
      this.#sorter.add(item.key, `${number} ${packItem(item)}`);
      this.distinctKeyCount++;
    } catch (error) {
      if (!(error instanceof InvalidLineError)) throw error;
      this.#reportProblem(number, error.message);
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
      this.#reportProblem(
        later.number,
        `the key ${key} is also on ${this.#unit} ${earlier.number}, with different contents`,
      );
    }
  }

  #reportProblem(number: number, problem: string): void {
    if (++this.#problemCount <= PROBLEMS_SHOWN_MAX) this.#problems.push(`  ${this.#unit} ${number}: ${problem}`);
    if (this.#problemCount === PROBLEMS_MAX) throw this.#invalidInputError();
  }

  #invalidInputError(): RaftkvError {
    const { name, format } = this.#options;
    const count = formatCountWithNoun(this.#problemCount, `invalid ${this.#unit}`);
    const heading = `${name} has ${this.#problemCount === PROBLEMS_MAX ? 'at least ' : ''}${count}; nothing was imported`;
    const hidden = this.#problemCount - this.#problems.length;
    const lines = [heading, ...this.#problems, ...(hidden > 0 ? [`  and ${countText(hidden)} more`] : [])];
    return new RaftkvError('IMPORT_INVALID', lines.join('\n'), format === 'jsonl' ? FORMAT_REMEDY : DUMP_REMEDY);
  }
}

const DUMP_REMEDY = 'Correct or remove these items. They are numbered from 1, in the order of the dump.';
const FORMAT_REMEDY =
  'Each line must be a JSON object such as {"key":"a","value":"1"}. To import a backup, convert it with `raftkv export --backup`.';

function splitRecord({ text }: SortedRecord): { readonly number: number; readonly packed: string } {
  const space = text.indexOf(' ');
  return { number: Number(text.slice(0, space)), packed: text.slice(space + 1) };
}
