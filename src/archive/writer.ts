import { basename, join } from 'node:path';
import { RaftkvError } from '../base/errors.ts';
import { type Disk, type DiskFile, withFile, writeFully } from '../storage/disk/disk.ts';
import { PendingFile } from '../storage/snapshots/writer.ts';
import { type Catalog, chainsOf, problemsOf, readCatalog } from './catalog.ts';
import { divergedError } from './continuity.ts';
import { advance, digestsConflict, type Position } from './entries.ts';
import { type BaseFile, EMPTY_BASE, inspectBase, type LogFile } from './files.ts';
import { type ClusterIdentity, compress, encodeBlock, encodeLogHeader, encodeTrailer, seedOf } from './log-format.ts';
import { type FileName, fileName, PART_SUFFIX, parseFileName } from './names.ts';
import { filesFrom, oldestBaseToKeep, type Retention } from './retention.ts';

/** A log file is finished at this size. Readers load a whole file into memory. */
const LOG_FILE_BYTES = 8 * 1024 * 1024;
/** Limits the uncompressed size too, so that a highly compressible log is still split and counted in time. */
const LOG_FILE_ENTRY_BYTES = 64 * 1024 * 1024;

export interface WriterOptions {
  readonly disk: Disk;
  readonly folder: string;
  readonly cluster: ClusterIdentity;
  /** Null to keep all files. */
  readonly retention: Retention | null;
  /** Returns a time that has certainly passed. Without it, files age only while the cluster takes writes. */
  readonly presentMs?: () => number;
  /** Where to start in an empty folder that extends another archive. */
  readonly resumeAt?: Position | undefined;
}

interface OpenLog {
  readonly handle: DiskFile;
  readonly seed: number;
  log: LogFile;
}

/** A verified base under a temporary name. */
export interface StagedBase {
  readonly file: PendingFile;
  readonly base: BaseFile;
}

/**
 * Writes the folder of one cluster id. A crash at any point leaves a valid archive:
 *
 * - Entries are appended to the open file in synced, checksummed blocks, so a torn write loses only its own block.
 * - Every other file gets its name only when it is complete and durable, and never changes afterward.
 * - Markers are durable before the hole that they explain appears.
 *
 * Calls must not overlap, except for `stageBase`. After any I/O error, close the writer and open a new one: recovery
 * rewrites the open file instead of trusting a file whose write or sync has failed.
 */
export class ArchiveWriter {
  readonly #disk: Disk;
  readonly #folder: string;
  readonly cluster: ClusterIdentity;
  readonly #retention: Retention | null;
  readonly #presentMs: () => number;
  #stagedBases = 0;
  #bases: readonly BaseFile[] = [];
  #finishedLogs: readonly LogFile[] = [];
  #open: OpenLog | null = null;
  #position: Position | null = null;
  /** The damaged, foreign and missing files that recovery found. */
  problems: readonly string[] = [];

  private constructor({ disk, folder, cluster, retention, presentMs = () => 0 }: WriterOptions) {
    this.#disk = disk;
    this.#folder = folder;
    this.cluster = cluster;
    this.#retention = retention;
    this.#presentMs = presentMs;
  }

  /**
   * Opens the folder, recovers from a crash, and resumes after the last entry that is intact and connected to a base.
   * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
   */
  static async open(options: WriterOptions): Promise<ArchiveWriter> {
    const writer = new ArchiveWriter(options);
    await options.disk.makeDirectory(options.folder);
    await writer.#recover();
    writer.#position ??= options.resumeAt ?? null;
    return writer;
  }

  /** The last archived entry, or null if the archive needs a base first. */
  get position(): Position | null {
    return this.#position;
  }

  get files(): Pick<Catalog, 'bases' | 'logs'> {
    const logs = this.#open ? [...this.#finishedLogs, this.#open.log] : this.#finishedLogs;
    // During a repair, the open file precedes finished ones.
    return { bases: this.#bases, logs: logs.toSorted((a, b) => a.start.index - b.start.index) };
  }

  /** The time by which retention measures the age of files. */
  get nowMs(): number {
    return Math.max(this.#position?.timeMs ?? 0, this.#presentMs());
  }

  /** The path of the log file that is being written, if any. */
  get openPath(): string | null {
    return this.#open?.log.path ?? null;
  }

  /**
   * Checks that no other process has removed a file, or resized one that the newest state depends on.
   * @throws RaftkvError ARCHIVE_DAMAGED, after which a new writer resumes from what is left; I/O errors
   */
  async checkFiles(): Promise<void> {
    const names = new Set(await this.#disk.list(this.#folder));
    const { bases, logs } = this.files;
    const [missing, ...more] = [...bases, ...logs].filter(({ path }) => path !== null && !names.has(basename(path)));
    if (missing !== undefined)
      throw changedFileError(`${missing.path} ${more.length === 0 ? 'was' : `and ${more.length} more were`} removed`);
    const newest = filesFrom({ bases, logs }, bases.at(-1)?.position.index ?? 0);
    for (const { path, bytes } of [...newest.bases, ...newest.logs])
      if (path !== null && (await withFile(this.#disk, path, (file) => file.size())) !== bytes)
        throw changedFileError(`${path} was modified`);
  }

  async #recover(): Promise<void> {
    const catalog = await this.#readVerifiedCatalog();
    // A rename by the previous process may not be durable yet, and new files are about to depend on it.
    await this.#disk.syncDirectory(this.#folder);
    for (const name of await this.#disk.list(this.#folder))
      if (name.endsWith(PART_SUFFIX)) await this.#disk.remove(join(this.#folder, name));
    this.#bases = catalog.bases;
    this.#finishedLogs = catalog.logs;
    this.#position = chainsOf(catalog).at(-1)?.end ?? null;
    this.problems = problemsOf(catalog);
    // Prune first: if the disk is full, a lower limit must be able to free the space that the rest of recovery needs.
    await this.prune();
    const logs: LogFile[] = [];
    for (const log of this.#finishedLogs) logs.push(log.content === null ? log : await this.#rewrite(log, log.content));
    // A rewritten file replaces a damaged one of the same name.
    this.#finishedLogs = [...new Map(logs.map((log) => [log.path, log])).values()];
    for (const { name, kind } of catalog.names) if (kind === 'open') await this.#disk.remove(join(this.#folder, name));
    await this.#disk.syncDirectory(this.#folder);
    await this.#ensureStartMarker();
  }

  /** Fully verifies the newest intact base and all later files, because every new entry depends on them. */
  async #readVerifiedCatalog(): Promise<Catalog> {
    for (let verifiedFrom = Number.POSITIVE_INFINITY; ; ) {
      const catalog = await readCatalog(this.#disk, this.#folder, this.cluster.clusterId, verifiedFrom);
      const baseIndex = catalog.bases.at(-1)?.position.index ?? 0;
      if (baseIndex >= verifiedFrom) return catalog;
      verifiedFrom = baseIndex;
    }
  }

  /** Copies the intact part of an open file into a finished file. */
  async #rewrite(log: LogFile, content: Buffer): Promise<LogFile> {
    const path = this.#finishedPath(log);
    const trailer = encodeTrailer(log.end, log.entryBytes, seedOf(content));
    const file = await this.#stage(path, [content, trailer]);
    await file.moveTo(path);
    return { ...log, path, bytes: file.byteLength, content: null };
  }

  async #stage(path: string, chunks: AsyncIterable<Buffer> | Iterable<Buffer>): Promise<PendingFile> {
    const file = await PendingFile.create(this.#disk, path + PART_SUFFIX);
    try {
      for await (const chunk of chunks) await file.append(chunk);
      await file.syncAndClose();
      return file;
    } catch (error) {
      await file.discard();
      throw error;
    }
  }

  /**
   * Durably appends encoded entries.
   * @throws RaftkvError DIVERGED, with nothing written, if they do not continue the archived log; I/O errors
   */
  async append(entries: Buffer, timeMs: number): Promise<void> {
    const start = this.#position;
    if (start === null) throw new RaftkvError('INVARIANT_BROKEN', 'entries were archived before a base');
    const end = advance(start, entries, timeMs);
    if (typeof end === 'string') throw divergedError(end);
    const body = await compress(entries);
    const open = this.#open ?? (await this.#createLog(start));
    const block = encodeBlock({ end, entryBytes: entries.length, body }, open.seed);
    await writeFully(open.handle, block, block.length, open.log.bytes);
    const { bytes, entryBytes } = open.log;
    open.log = { ...open.log, end, bytes: bytes + block.length, entryBytes: entryBytes + entries.length };
    this.#position = end;
    if (open.log.bytes >= LOG_FILE_BYTES || open.log.entryBytes >= LOG_FILE_ENTRY_BYTES) await this.finishLog();
  }

  async #createLog(start: Position): Promise<OpenLog> {
    const path = join(this.#folder, fileName('open', start.index + 1));
    const header = encodeLogHeader(this.cluster, start);
    const handle = await this.#disk.open(path, { create: true, dataSync: true });
    const log = { path, start, end: start, bytes: header.length, entryBytes: 0, content: null };
    this.#open = { handle, seed: seedOf(header), log };
    await writeFully(handle, header, header.length, 0);
    await this.#disk.syncDirectory(this.#folder);
    return this.#open;
  }

  /** Finishes the open log file, if there is one. The next entry starts a new file. */
  async finishLog(): Promise<void> {
    if (this.#open === null) return;
    const { handle, seed, log } = this.#open;
    const trailer = encodeTrailer(log.end, log.entryBytes, seed);
    await writeFully(handle, trailer, trailer.length, log.bytes);
    await this.close();
    const path = this.#finishedPath(log);
    await this.#disk.rename(log.path, path);
    await this.#disk.syncDirectory(this.#folder);
    const others = this.#finishedLogs.filter((each) => each.path !== path);
    const finished = { ...log, path, bytes: log.bytes + trailer.length };
    this.#finishedLogs = [...others, finished].sort((a, b) => a.start.index - b.start.index);
    await this.#ensureStartMarker();
  }

  #finishedPath({ start, end }: LogFile): string {
    return join(this.#folder, fileName('log', start.index + 1, end.index));
  }

  /**
   * Stores and verifies a snapshot under a unique temporary name.
   * @throws RaftkvError SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; I/O errors; errors from `chunks`
   */
  async stageBase(chunks: AsyncIterable<Buffer>): Promise<StagedBase> {
    const file = await this.#stage(join(this.#folder, `base-${++this.#stagedBases}`), chunks);
    try {
      const { file: base, problem } = await inspectBase(this.#disk, file.path, this.cluster.clusterId, 'full');
      if (base !== null) return { file, base };
      throw new RaftkvError('SNAPSHOT_DAMAGED', `the downloaded snapshot is unusable: ${problem}`, 'Check the node.');
    } catch (error) {
      await file.discard();
      throw error;
    }
  }

  /**
   * Adds a base to the archive. If it is beyond the archived log, the entries in between are recorded as a gap, and
   * the log continues after the base.
   */
  async addBase({ file, base }: StagedBase): Promise<void> {
    const { index, digest } = base.position;
    const previous = this.#position;
    if (previous?.index === index && digestsConflict(previous.digest, digest))
      throw divergedError(`the snapshot of entry ${index} does not match the digest of that entry`);
    await this.finishLog();
    if (previous !== null && index > previous.index)
      await this.#createMarker(fileName('gap', previous.index + 1, index));
    const path = join(this.#folder, fileName('snapshot', index));
    await file.moveTo(path);
    const others = this.#bases.filter((each) => each.path !== path);
    this.#bases = [...others, { ...base, path }].sort((a, b) => a.position.index - b.position.index);
    if (previous === null || index > previous.index) this.#position = base.position;
    await this.#ensureStartMarker();
  }

  /** Starts an empty archive at the cluster's first entry, which needs no base file. */
  startEmpty(): void {
    this.#bases = [EMPTY_BASE];
    this.#position = EMPTY_BASE.position;
  }

  /** Whether `prune` would drop a base. */
  get isPruneDue(): boolean {
    return this.#oldestBaseToKeep() !== this.#bases[0];
  }

  #oldestBaseToKeep(): BaseFile | undefined {
    if (this.#retention === null) return this.#bases[0];
    return oldestBaseToKeep(this.files, this.#retention, this.nowMs);
  }

  /** Removes the files that retention no longer needs, including those left by an interrupted call. */
  async prune(): Promise<void> {
    // Decide once, because the time advances during the call.
    const oldest = this.#oldestBaseToKeep();
    if (oldest === undefined) return;
    const { index } = oldest.position;
    const isDue = oldest !== this.#bases[0];
    const names = await this.#listNames();
    const start = names.findLast(({ kind }) => kind === 'start');
    // Unless a base is due, keep the unusable files before the first base: an operator may be able to repair them.
    const startIndex = isDue ? index : Math.min(index, start?.first ?? 0);
    if (isDue) await this.#moveStartMarker(start, startIndex);
    for (const { name, kind, last } of names) {
      const isObsolete =
        kind === 'snapshot' ? last < startIndex : (kind === 'log' || kind === 'gap') && last <= startIndex;
      if (isObsolete) await this.#disk.remove(join(this.#folder, name));
    }
    const kept = filesFrom({ bases: this.#bases, logs: this.#finishedLogs }, startIndex);
    this.#bases = kept.bases;
    this.#finishedLogs = kept.logs;
  }

  async #listNames(): Promise<FileName[]> {
    return (await this.#disk.list(this.#folder)).flatMap((name) => parseFileName(name) ?? []);
  }

  /** Renames the existing marker if there is one, which works even on a full disk. */
  async #moveStartMarker(old: FileName | undefined, index: number): Promise<void> {
    const name = fileName('start', index);
    if (old === undefined) return this.#createMarker(name);
    if (old.name !== name) await this.#disk.rename(join(this.#folder, old.name), join(this.#folder, name));
    await this.#disk.syncDirectory(this.#folder);
  }

  /** Records where a new archive starts, once its first file is durable. */
  async #ensureStartMarker(): Promise<void> {
    const [base] = this.#bases;
    if (base !== undefined && !(await this.#listNames()).some(({ kind }) => kind === 'start'))
      await this.#createMarker(fileName('start', base.position.index));
  }

  async #createMarker(name: string): Promise<void> {
    if (!(await this.#disk.list(this.#folder)).includes(name))
      await (await this.#disk.open(join(this.#folder, name), { create: true, dataSync: false })).close();
    await this.#disk.syncDirectory(this.#folder);
  }

  /** Closes the open log file without finishing it. */
  async close(): Promise<void> {
    const open = this.#open;
    this.#open = null;
    await open?.handle.close();
  }
}

function changedFileError(problem: string): RaftkvError {
  return new RaftkvError(
    'ARCHIVE_DAMAGED',
    `${problem} while the archiver was running`,
    'Exclude the archive from cleanup jobs and log rotation. `raftkv archive status` shows what is restorable.',
  );
}
