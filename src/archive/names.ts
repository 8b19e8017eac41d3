/**
 * The layout of an archive directory. It has one folder per cluster id, with these files:
 *
 * ```
 * INDEX.snapshot   a base: the state after entry INDEX, in the ordinary backup format
 * FIRST-LAST.log   a finished log file with the entries FIRST to LAST (log-format.ts)
 * FIRST.open       the log file that is being written; the only file that changes
 * FIRST-LAST.gap   empty; records that the nodes had compacted these entries before they were archived
 * INDEX.start      empty; records that the archive starts at the base INDEX, so earlier files are not missing
 * *.part           an incomplete file, which the archiver removes when it starts
 * ```
 *
 * The two markers only distinguish expected holes from lost files. They have no effect on what a restore produces.
 */

export type FileKind = 'snapshot' | 'log' | 'open' | 'gap' | 'start';

export interface FileName {
  readonly name: string;
  readonly kind: FileKind;
  readonly first: number;
  /** Equal to `first` if the name has only one index. */
  readonly last: number;
}

export const PART_SUFFIX = '.part';

const KINDS: readonly FileKind[] = ['snapshot', 'log', 'open', 'gap', 'start'];
const NAME = /^(\d{16})(?:-(\d{16}))?\.([a-z]+)$/;

/** Indexes are zero-padded so that names sort in log order. */
export function fileName(kind: FileKind, ...indexes: readonly number[]): string {
  return `${indexes.map((index) => String(index).padStart(16, '0')).join('-')}.${kind}`;
}

/** Returns null for any name that the archiver does not use. Such files are ignored and never removed. */
export function parseFileName(name: string): FileName | null {
  const [, first, last, extension] = NAME.exec(name) ?? [];
  const kind = KINDS.find((each) => each === extension);
  if (kind === undefined || (last !== undefined) !== (kind === 'log' || kind === 'gap')) return null;
  return { name, kind, first: Number(first), last: Number(last ?? first) };
}

export function isClusterId(name: string): boolean {
  return /^[0-9a-f]{32}$/.test(name);
}
