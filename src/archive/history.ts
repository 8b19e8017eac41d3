import { RaftkvError } from '../base/errors.ts';
import { readEntry } from '../raft/state/entry.ts';
import type { Entry } from '../raft/state/types.ts';
import type { Base, History, Moment, RestorableRange } from '../replay/history.ts';
import { formatTime } from '../replay/times.ts';
import { type Disk, readFile } from '../storage/disk/disk.ts';
import { type Catalog, type Chain, chainsOf, isMissingFile, rangeOf } from './catalog.ts';
import { advance, digestsConflict, type Position, splitEntries } from './entries.ts';
import { type BaseFile, inspectBase, LOG_FILE_BYTES_MAX, type LogFile } from './files.ts';
import { decompress, LOG_HEADER_BYTES, readBlocks, readLogHeader } from './log-format.ts';

/**
 * Presents an archive as a `History`. The catalog has looked only at the ends of each file, so every byte is verified
 * here before it is used. A damaged base is skipped in favor of an older one, and a damaged log fails the replay.
 */
export class ArchiveHistory implements History {
  readonly clusterName: string;
  readonly clusterId: string;
  readonly ranges: readonly RestorableRange[];
  readonly #disk: Disk;
  readonly #catalog: Catalog;
  readonly #chains: readonly Chain[];

  /** @param completeUntilMs a time up to which the cluster is known to have no entries beyond the catalog's */
  constructor(disk: Disk, catalog: Catalog, completeUntilMs = 0) {
    this.clusterName = catalog.clusterName;
    this.clusterId = catalog.clusterId;
    this.#disk = disk;
    this.#catalog = catalog;
    this.#chains = chainsOf(catalog);
    const ranges = this.#chains.map(rangeOf);
    const last = ranges.at(-1);
    this.ranges = last ? ranges.with(-1, { ...last, lastTimeMs: Math.max(last.lastTimeMs, completeUntilMs) }) : [];
  }

  /** @throws RaftkvError ARCHIVE_DAMAGED if no intact base leads to `moment` */
  async baseAt(moment: Moment): Promise<Base> {
    const isNotLater = ({ position }: BaseFile) =>
      'index' in moment ? position.index <= moment.index : position.timeMs <= moment.timeMs;
    const chain = this.#chains.findLast(({ bases }) => isNotLater(bases[0]));
    const damaged: BaseFile[] = [];
    let problem = 'the archive has no base snapshot for that moment';
    for (const base of chain?.bases.filter(isNotLater).reverse() ?? []) {
      problem = await this.#verify(base);
      if (problem === '') return { snapshotFile: base.path, entries: () => this.entriesAfter(base, chain?.logs ?? []) };
      damaged.push(base);
    }
    throw damagedError(problem, { ...this.#catalog, bases: this.#catalog.bases.filter((b) => !damaged.includes(b)) });
  }

  async #verify({ path }: BaseFile): Promise<string> {
    if (path === null) return '';
    try {
      return (await inspectBase(this.#disk, path, this.clusterId, 'full')).problem;
    } catch (error) {
      if (isMissingFile(error)) return `${path} was removed while the archive was being read`;
      throw error;
    }
  }

  /** Yields the entries of a chain's `logs` that follow `base`, without reading the base itself. */
  async *entriesAfter(base: BaseFile, logs: readonly LogFile[]): AsyncGenerator<Entry> {
    let position = base.position;
    for (const log of logs) {
      if (log.end.index <= position.index) continue;
      const content = await this.#read(log);
      // The file may start before `position`, if it overlaps the previous file or contains the base.
      let blockStart = log.start;
      for (const block of readBlocks(content)) {
        if (block.end.index > position.index) {
          const run = decompress(block);
          const unread = run && skipEntries(run, position.index - blockStart.index);
          const end = unread && advance(position, unread, block.end.timeMs);
          if (unread === null || end === null || typeof end === 'string') break;
          if (digestsConflict(end.digest, block.end.digest)) break;
          for (const bytes of splitEntries(unread)) yield readEntry(bytes, 0);
          position = end;
        }
        blockStart = block.end;
      }
      if (position.index < log.end.index) throw this.#logError(log, position);
    }
  }

  /** Returns the file's content, or a header without blocks if the file is gone or is no longer the listed one. */
  async #read({ path, content }: LogFile): Promise<Buffer> {
    const empty = Buffer.alloc(LOG_HEADER_BYTES);
    try {
      const bytes = content ?? (await readFile(this.#disk, path, LOG_FILE_BYTES_MAX));
      return readLogHeader(bytes)?.clusterId === this.clusterId ? bytes : empty;
    } catch (error) {
      if (isMissingFile(error)) return empty;
      throw error;
    }
  }

  #logError(log: LogFile, end: Position): RaftkvError {
    const logs = this.#catalog.logs.map((each) => (each === log ? { ...log, end } : each));
    return damagedError(`${log.path} is damaged or missing after entry ${end.index}`, { ...this.#catalog, logs });
  }
}

function skipEntries(run: Buffer, count: number): Buffer {
  let offset = 0;
  let skipped = 0;
  for (const entry of splitEntries(run)) {
    if (skipped++ >= count) break;
    offset += entry.length;
  }
  return run.subarray(offset);
}

export function damagedError(problem: string, usable: Catalog): RaftkvError {
  const ranges = chainsOf(usable).map((chain) => describeRange(rangeOf(chain)));
  return new RaftkvError(
    'ARCHIVE_DAMAGED',
    `${problem}; ${ranges.length === 0 ? 'nothing is restorable' : `still restorable: ${ranges.join(', and ')}`}`,
    'Replace the file from a copy of the archive, or choose a restorable time. `raftkv archive verify` checks all files.',
  );
}

export function describeRange({ firstIndex, firstTimeMs, lastIndex, lastTimeMs }: RestorableRange): string {
  const from = firstTimeMs === 0 ? "the cluster's first write" : formatTime(firstTimeMs);
  const to = lastTimeMs === 0 ? 'now' : formatTime(lastTimeMs);
  return `from ${from} to ${to} (entries ${firstIndex} to ${lastIndex})`;
}
