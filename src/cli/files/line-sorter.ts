import { LineFile } from './line-file.ts';

/** An external merge sort, for more items than fit in memory. */

/** How much is sorted in memory before it is written to a temporary file as one run. */
const RUN_BYTES_MAX = 4 * 1024 * 1024;
/** The approximate memory of a record, in addition to its characters. */
const RECORD_OVERHEAD_BYTES = 100;
/** How many runs are merged into a longer one. This bounds the open files and their read buffers. */
const RUNS_PER_MERGE = 16;

export interface SortedRecord {
  /** A latin1 string with any bytes. */
  readonly key: string;
  /** A latin1 string without line breaks. */
  readonly text: string;
}

interface SortedRun {
  readonly file: LineFile;
  /** How often its records have been merged. */
  readonly mergeLevel: number;
}

/** Sorts records by key. Records with equal keys stay in the order in which they were added. */
export class LineSorter {
  readonly #runBytesMax: number;
  /** Oldest first. */
  #runs: SortedRun[] = [];
  #buffered: SortedRecord[] = [];
  #bufferedBytes = 0;

  constructor(runBytesMax = RUN_BYTES_MAX) {
    this.#runBytesMax = runBytesMax;
  }

  add(key: string, text: string): void {
    this.#buffered.push({ key, text });
    this.#bufferedBytes += key.length + text.length + RECORD_OVERHEAD_BYTES;
    if (this.#bufferedBytes >= this.#runBytesMax) this.#spillToDisk();
  }

  /** Yields all records in order. May be called repeatedly. */
  read(): Generator<SortedRecord, void> {
    return merge([...this.#runs.map(readRun), this.#sortBuffered().values()]);
  }

  /** Discards all records, and releases the temporary files. */
  clear(): void {
    for (const { file } of this.#runs) file.close();
    this.#runs = [];
    this.#buffered = [];
    this.#bufferedBytes = 0;
  }

  #sortBuffered(): SortedRecord[] {
    return this.#buffered.sort((a, b) => (a.key < b.key ? -1 : Number(a.key > b.key)));
  }

  #spillToDisk(): void {
    this.#runs.push(writeRun(this.#sortBuffered(), 0));
    this.#buffered = [];
    this.#bufferedBytes = 0;
    for (let level = 0; this.#runs.at(-RUNS_PER_MERGE)?.mergeLevel === level; level++) {
      const merged = writeRun(merge(this.#runs.slice(-RUNS_PER_MERGE).map(readRun)), level + 1);
      for (const { file } of this.#runs.splice(-RUNS_PER_MERGE, RUNS_PER_MERGE, merged)) file.close();
    }
  }
}

function writeRun(records: Iterable<SortedRecord>, level: number): SortedRun {
  const file = new LineFile();
  for (const { key, text } of records) file.add(`${btoa(key)} ${text}`);
  return { file, mergeLevel: level };
}

function* readRun({ file }: SortedRun): Generator<SortedRecord, void> {
  for (const line of file.read()) {
    const space = line.indexOf(' ');
    yield { key: atob(line.slice(0, space)), text: line.slice(space + 1) };
  }
}

/** Merges sorted sources pairwise. Among equal keys, the earlier source comes first. */
function* merge(sources: readonly IterableIterator<SortedRecord>[]): Generator<SortedRecord, void> {
  if (sources.length <= 1) return yield* sources[0] ?? [];
  const middle = sources.length >>> 1;
  const later = merge(sources.slice(middle));
  let next = later.next();
  for (const record of merge(sources.slice(0, middle))) {
    for (; !next.done && next.value.key < record.key; next = later.next()) yield next.value;
    yield record;
  }
  for (; !next.done; next = later.next()) yield next.value;
}
