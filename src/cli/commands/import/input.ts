import { RaftkvError } from '../../../base/errors.ts';
import { countText, formatCountWithNoun } from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { decodeStream, NotTextError } from '../../../config/text-decoding.ts';
import { ITEM_OVERHEAD_BYTES } from '../../../requests/request.ts';
import { InvalidLineError, type PortableItem, parseFields, parseItem, parseTtl } from '../../files/export-format.ts';
import { LineSorter, type SortedRecord } from '../../files/line-sorter.ts';
import { FAILED_EXPORT_MARKER } from '../../files/pipe-output.ts';
import { keyText } from '../../terminal/output.ts';
import { ConsulLineDetector } from './consul-lines.ts';
import { type DumpFormat, decodeKey, type ImportFormat, readDump, skipItemsRemedy } from './dump-formats.ts';
import { explainForeignInput } from './foreign-input.ts';
import { readLines } from './input-lines.ts';
import { formatContents, type PackedItem, packItem, parseContents } from './packed-item.ts';
import { ImportWarnings, quoteKey } from './warnings.ts';

/** Validates the whole input of `raftkv import`, and keeps its items in temporary files, since a pipe is read once. */

/** A byte takes up to six characters in JSON, as in `\u0000`. */
const JSON_BYTES_PER_BYTE_MAX = 6;
/** Allows for the field names, the metadata and white space. */
const LINE_EXTRA_BYTES = 4_096;
const PROBLEMS_SHOWN_MAX = 10;
/** An input with this many problems is probably the wrong file, so the rest of it is not read. */
const PROBLEMS_MAX = 1_000;
/** Finds the key even in a line that is not valid JSON. */
const KEY_FIELD = /"key(Base64)?"\s*:\s*("(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[\da-fA-F]{4}){0,2000}")/u;
/** `redis-cli` prints errors to standard output, and exits with 0. */
const REDIS_ERROR = /^(ERR|NOAUTH|NOPERM|BUSY|LOADING|MASTERDOWN|OOM) .{1,1000}$/;

interface InputOptions {
  /** Describes the input in errors. */
  readonly name: string;
  readonly format: ImportFormat;
  readonly itemBytesMax: number;
  /** Returns the time from which a `ttl` counts. */
  clusterTimeMs(): number;
}

interface InputItem extends PortableItem {
  /** Whether the expiration time comes from a `ttl`, and so depends on when the item was listed and read. */
  readonly hasTtl?: true;
}

export class ImportInput {
  readonly #options: InputOptions;
  /** What the numbers in errors count. A dump may be on a single line. */
  readonly #unit: 'line' | 'item';
  readonly warnings = new ImportWarnings();
  readonly #consulLines = new ConsulLineDetector();
  /** Each record has the line or item number, the item's contents, and `hasTtl`, separated by commas. */
  readonly #sorter = new LineSorter();
  readonly #problems: string[] = [];
  readonly #invalidNumbers: number[] = [];
  /** The number of distinct keys. Read-only for callers. */
  distinctKeyCount = 0;

  constructor(options: InputOptions) {
    this.#options = options;
    this.#unit = options.format === 'jsonl' ? 'line' : 'item';
  }

  /** @throws RaftkvError IMPORT_INVALID */
  load(input: AsyncIterable<Buffer>, onProgress: () => void): Promise<void> {
    const { format } = this.#options;
    return explainForeignInput(input, format, async (chunks) => {
      const text = decodeStream(chunks, { isJson: true });
      try {
        if (format === 'jsonl') await this.#loadLines(text, onProgress);
        else await this.#loadDump(text, format);
      } catch (error) {
        if (!(error instanceof NotTextError)) throw error;
        const message = `cannot read ${this.#options.name}: ${error.message}`;
        throw new RaftkvError(
          'IMPORT_INVALID',
          message,
          'Nothing was imported. Convert the input, and run the import again.',
        );
      }
      this.#consulLines.rejectIfDetected(this.#options.name);
      this.#checkDuplicates();
      if (this.#invalidNumbers.length > 0) throw this.#invalidInputError();
    });
  }

  /** Yields each item once, in key order. */
  *items(): Generator<PackedItem, void> {
    let lastKey = '';
    for (const record of this.#sorter.read()) {
      if (record.key !== lastKey) yield parseContents(record.key, splitRecord(record).contents);
      lastKey = record.key;
    }
  }

  close(): void {
    this.#sorter.clear();
  }

  async #loadDump(input: AsyncIterable<string>, format: DumpFormat): Promise<void> {
    const { items, warnings } = await readDump(input, format);
    this.warnings.add(warnings);
    for (const { number, key, parse } of items) this.#addItem(number, parse, () => key);
  }

  async #loadLines(input: AsyncIterable<string>, onProgress: () => void): Promise<void> {
    const lineBytesMax = this.#options.itemBytesMax * JSON_BYTES_PER_BYTE_MAX + LINE_EXTRA_BYTES;
    for await (const lines of readLines(input, lineBytesMax)) {
      for (const { number, text, problem } of lines) {
        if (problem === undefined) this.#addLine(number, text);
        else this.#reportProblem(number, problem, keyOfLine(text));
      }
      onProgress();
    }
  }

  #addLine(number: number, text: string): void {
    if (text.endsWith(FAILED_EXPORT_MARKER.trim())) {
      const message = `${this.#options.name} comes from an export that failed; nothing was imported`;
      throw new RaftkvError('IMPORT_INVALID', message, 'Fix the cause, and run `raftkv export` again.');
    }
    if (REDIS_ERROR.test(text)) {
      const message = `${this.#options.name} has an error from Redis on line ${number}; nothing was imported\n  ${printable(text)}`;
      throw new RaftkvError('IMPORT_INVALID', message, 'Fix the cause, and export from Redis again.');
    }
    this.#addItem(
      number,
      () => {
        const fields = parseFields(text);
        this.#consulLines.add(fields);
        this.warnings.checkFields(fields);
        const item = parseItem(fields);
        const expiresAtMs = parseTtl(fields, this.#options.clusterTimeMs());
        return expiresAtMs === null ? item : { ...item, expiresAtMs, hasTtl: true };
      },
      () => keyOfLine(text),
    );
  }

  #addItem(number: number, parse: () => InputItem, findKey: () => string | undefined): void {
    const { itemBytesMax } = this.#options;
    try {
      const item = parse();
      const bytes = item.key.length + item.value.length + ITEM_OVERHEAD_BYTES;
      if (bytes > itemBytesMax)
        throw new InvalidLineError(
          `the item takes ${countText(bytes)} bytes, but limits.itemBytesMax is ${countText(itemBytesMax)}; raise it on all nodes to import this item`,
        );
      this.warnings.checkItem(item);
      this.#sorter.add(item.key, `${number},${formatContents(packItem(item))},${item.hasTtl ?? ''}`);
      this.distinctKeyCount++;
    } catch (error) {
      if (!(error instanceof InvalidLineError)) throw error;
      this.#reportProblem(number, error.message, findKey());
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
      if (earlier.contents === later.contents) continue;
      if (earlier.hasTtl && later.hasTtl && withoutExpiry(earlier.contents) === withoutExpiry(later.contents)) continue;
      const key = quoteKey(keyText(record.key));
      this.#reportProblem(
        later.number,
        `the key ${key} is also on ${this.#unit} ${earlier.number}, with different contents`,
      );
    }
  }

  #reportProblem(number: number, problem: string, key?: string): void {
    const count = this.#invalidNumbers.push(number);
    const name = key === undefined ? '' : ` (key ${quoteKey(key)})`;
    if (count <= PROBLEMS_SHOWN_MAX) this.#problems.push(`  ${this.#unit} ${number}: ${problem}${name}`);
    if (count === PROBLEMS_MAX) throw this.#invalidInputError();
  }

  #invalidInputError(): RaftkvError {
    const { name, format } = this.#options;
    const total = this.#invalidNumbers.length;
    const count = formatCountWithNoun(total, `invalid ${this.#unit}`);
    const heading = `${name} has ${total === PROBLEMS_MAX ? 'at least ' : ''}${count}; nothing was imported`;
    const hidden = total - this.#problems.length;
    const lines = [heading, ...this.#problems, ...(hidden > 0 ? [`  and ${countText(hidden)} more`] : [])];
    const remedy = format === 'jsonl' ? FORMAT_REMEDY : skipItemsRemedy(format, this.#invalidNumbers);
    return new RaftkvError('IMPORT_INVALID', lines.join('\n'), remedy);
  }
}

const FORMAT_REMEDY =
  'Correct or remove these lines, and run the import again. Each must be a JSON object such as {"key":"a","value":"1"}. To import a backup, convert it with `raftkv export --backup`.';

function keyOfLine(line: string): string | undefined {
  const [, isBase64, quoted] = KEY_FIELD.exec(line) ?? [];
  if (quoted === undefined) return undefined;
  const key: string = JSON.parse(quoted);
  return isBase64 ? decodeKey(key) : key;
}

function splitRecord({ text }: SortedRecord): { number: number; contents: string; hasTtl: boolean } {
  const [number, contents = '', hasTtl] = text.split(',');
  return { number: Number(number), contents, hasTtl: hasTtl === 'true' };
}

function withoutExpiry(contents: string): string {
  return formatContents({ ...parseContents('', contents), expiresAtMs: 0 });
}
