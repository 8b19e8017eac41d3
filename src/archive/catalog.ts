import { join } from 'node:path';
import { systemErrorCode } from '../base/file-errors.ts';
import type { RestorableRange } from '../replay/history.ts';
import type { Disk } from '../storage/disk/disk.ts';
import { digestsConflict, type Position } from './entries.ts';
import {
  type BaseFile,
  type Depth,
  EMPTY_BASE,
  type Inspected,
  inspectBase,
  inspectLog,
  type LogFile,
  misnamedProblem,
} from './files.ts';
import { type FileName, parseFileName } from './names.ts';

/**
 * Lists the files of one cluster id and works out what they can restore. There is no index file that could disagree
 * with the data: everything is derived from the files themselves, so any subset of them is a valid archive.
 */

export interface Catalog {
  readonly clusterId: string;
  /** Empty if there is no usable file. */
  readonly clusterName: string;
  /** Usable bases and log files, in log order. Log files may overlap, as they do after a repair. */
  readonly bases: readonly BaseFile[];
  readonly logs: readonly LogFile[];
  /** All files with archive names, usable or not. */
  readonly names: readonly FileName[];
  /** Descriptions of damaged and foreign files. */
  readonly fileProblems: readonly string[];
}

/** A base and all that continues it without a gap. */
export interface Chain {
  /** Oldest first. The chain starts at the first one. */
  readonly bases: readonly [BaseFile, ...BaseFile[]];
  readonly logs: readonly LogFile[];
  readonly end: Position;
}

/** A running archiver renames or prunes files every few seconds at most, so a listing rarely needs a second attempt. */
const LIST_ATTEMPTS_MAX = 5;

/**
 * Reads the catalog of a cluster id's folder. It is safe to call while the archiver is running.
 * @param fullFromIndex files that reach this index are verified completely, and earlier files only at their ends
 * @throws RaftkvError FORMAT_UNSUPPORTED; I/O errors
 */
export async function readCatalog(
  disk: Disk,
  folder: string,
  clusterId: string,
  fullFromIndex = Number.POSITIVE_INFINITY,
): Promise<Catalog> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await inspectFolder(disk, folder, clusterId, fullFromIndex);
    } catch (error) {
      if (!isMissingFile(error) || attempt === LIST_ATTEMPTS_MAX) throw error;
    }
  }
}

export function isMissingFile(error: unknown): boolean {
  return systemErrorCode(error) === 'ENOENT';
}

async function inspectFolder(disk: Disk, folder: string, clusterId: string, fullFromIndex: number): Promise<Catalog> {
  const names = (await disk.list(folder)).flatMap((name) => parseFileName(name) ?? []);
  const bases: Inspected<BaseFile>[] = [];
  const logs: Inspected<LogFile>[] = [];
  // Newest first, so that the open file is read before the archiver can finish it.
  for (const name of names.toReversed()) {
    const path = join(folder, name.name);
    const depth: Depth = name.last >= fullFromIndex ? 'full' : 'quick';
    if (name.kind === 'snapshot') bases.push(checkBaseName(await inspectBase(disk, path, clusterId, depth), name));
    if (name.kind === 'log' || name.kind === 'open') logs.push(await inspectLog(disk, path, name, clusterId, depth));
  }
  const all = [...bases.reverse(), ...logs.reverse()];
  const logFiles = logs.flatMap(({ file }) => file ?? []);
  const startsEmpty = logFiles[0]?.start.index === 0;
  return {
    clusterId,
    clusterName: all.find(({ file }) => file !== null)?.clusterName ?? '',
    bases: [...(startsEmpty ? [EMPTY_BASE] : []), ...bases.flatMap(({ file }) => file ?? [])],
    logs: logFiles,
    names,
    fileProblems: all.map(({ problem }) => problem).filter((problem) => problem !== ''),
  };
}

function checkBaseName(base: Inspected<BaseFile>, { first }: FileName): Inspected<BaseFile> {
  if (base.file === null || base.file.position.index === first) return base;
  return { ...base, file: null, problem: misnamedProblem(base.file.path ?? '', base.file.position.index) };
}

/** Combines two catalogs of the same cluster id. */
export function mergeCatalogs(a: Catalog, b: Catalog): Catalog {
  return {
    clusterId: a.clusterId,
    clusterName: a.clusterName || b.clusterName,
    bases: [...a.bases, ...b.bases].sort((x, y) => x.position.index - y.position.index),
    logs: [...a.logs, ...b.logs].sort((x, y) => x.start.index - y.start.index),
    names: [...a.names, ...b.names],
    fileProblems: [...a.fileProblems, ...b.fileProblems],
  };
}

/** Groups the files into chains, oldest first. Log files that no base leads to are in no chain. */
export function chainsOf({ bases, logs }: Pick<Catalog, 'bases' | 'logs'>): Chain[] {
  const chains: Chain[] = [];
  for (const base of bases) {
    const last = chains.at(-1);
    if (last === undefined || base.position.index > last.end.index) chains.push(chainFrom(base, logs));
    else chains[chains.length - 1] = { ...last, bases: [...last.bases, base] };
  }
  return chains;
}

function chainFrom(base: BaseFile, candidates: readonly LogFile[]): Chain {
  const logs: LogFile[] = [];
  let end = base.position;
  for (const log of candidates) {
    if (log.start.index > end.index) break;
    if (log.end.index <= end.index) continue;
    if (log.start.index === end.index && digestsConflict(log.start.digest, end.digest)) continue;
    logs.push(log);
    end = { ...log.end, timeMs: Math.max(end.timeMs, log.end.timeMs) };
  }
  return { bases: [base], logs, end };
}

export function rangeOf({ bases: [{ position }], end }: Chain): RestorableRange {
  return { firstIndex: position.index, firstTimeMs: position.timeMs, lastIndex: end.index, lastTimeMs: end.timeMs };
}

/** Describes every damaged, foreign or missing file. A gap that the archiver has recorded is not a problem. */
export function problemsOf(catalog: Catalog): string[] {
  const { names, logs, fileProblems } = catalog;
  const problems = [...fileProblems];
  const missing = (first: number, last: number) =>
    problems.push(`entries ${first} to ${last} cannot be restored: a log file or base snapshot is missing or unusable`);
  const gaps = names.filter(({ kind }) => kind === 'gap');
  const chains = chainsOf(catalog);
  const baseIndexes = names.filter(({ kind }) => kind === 'snapshot').map(({ first }) => first);
  const lastIndex = logs.reduce((last, { end }) => Math.max(last, end.index), baseIndexes.at(-1) ?? 0);
  /** The index up to which all entries are accounted for. */
  let reached =
    names.findLast(({ kind }) => kind === 'start')?.first ??
    Math.min(logs[0]?.start.index ?? lastIndex, baseIndexes[0] ?? lastIndex);
  for (const { bases, end } of chains) {
    const { index } = bases[0].position;
    const from = reached + 1;
    if (from <= index && !gaps.some(({ first, last }) => first <= from && last === index)) missing(from, index);
    reached = Math.max(reached, end.index);
  }
  if (lastIndex > reached) missing(reached + 1, lastIndex);
  return problems;
}

/** The last entry that the file names show to have been archived, whether or not it can be restored. */
export function lastNamedIndex({ names }: Catalog): number {
  const files = names.filter(({ kind }) => kind !== 'gap');
  return files.reduce((index, { kind, last }) => Math.max(index, kind === 'open' ? last - 1 : last), 0);
}

/** Whether the archiver has pruned any of the catalog's files from `folder` since the catalog was read. */
export async function wasPruned(disk: Disk, folder: string, { names }: Catalog): Promise<boolean> {
  const present = new Set(await disk.list(folder));
  const startIndex = [...present].map(parseFileName).findLast((name) => name?.kind === 'start')?.first ?? 0;
  return names.some(
    ({ name, kind, last }) => (kind === 'log' ? last <= startIndex : last < startIndex) && !present.has(name),
  );
}

export function bytesOf({ bases, logs }: Pick<Catalog, 'bases' | 'logs'>): number {
  return [...bases, ...logs].reduce((sum, { bytes }) => sum + bytes, 0);
}
