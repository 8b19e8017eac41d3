import { bytesOf, type Catalog } from './catalog.ts';
import type { BaseFile } from './files.ts';

/** The retention policy: when to take a new base snapshot, and which old files to prune. */

export interface Retention {
  readonly keepDays: number;
  readonly bytesMax: number;
}

type Files = Pick<Catalog, 'bases' | 'logs'>;

const DAY_MS = 24 * 60 * 60 * 1000;
/** Replaying this much log takes a few seconds, so a smaller log is never worth a new base. */
const REPLAY_BYTES_MIN = 256 * 1024 * 1024;
/** Files are pruned one base at a time, so `bytesMax` has to hold several bases and their logs. */
const BASES_WITHIN_BYTES_MAX = 4;

/** Whether the log after the newest base is slow to replay, or so old or large that it prevents pruning. */
export function isBaseDue({ bases, logs }: Files, { bytesMax }: Retention, nowMs: number): boolean {
  const base = bases.at(-1);
  if (base === undefined) return false;
  const later = logs.filter(({ start }) => start.index >= base.position.index);
  const entryBytes = later.reduce((sum, log) => sum + log.entryBytes, 0);
  // An idle cluster still appends entries, but only writes advance its time. A file that spans the base counts even
  // if all its writes precede the base, because only a newer base lets those old values be pruned.
  const firstChange = logs.find(({ start, end }) => end.index > base.position.index && end.timeMs > start.timeMs);
  // The empty base has no time of its own.
  const sinceMs = firstChange === undefined ? nowMs : base.position.timeMs || firstChange.end.timeMs;
  return (
    entryBytes >= Math.max(REPLAY_BYTES_MIN, base.bytes) ||
    bytesOf({ bases: [], logs: later }) >= Math.max(bytesMax / BASES_WITHIN_BYTES_MAX, base.bytes) ||
    nowMs - sinceMs >= DAY_MS
  );
}

/**
 * Returns the oldest base to keep: the one needed to restore the moment `keepDays` ago, or a newer one if that exceeds
 * `bytesMax`. The newest base and its log are always kept.
 */
export function oldestBaseToKeep(files: Files, { keepDays, bytesMax }: Retention, nowMs: number): BaseFile | undefined {
  const { bases } = files;
  const needed = bases.findLastIndex(({ position }) => position.timeMs <= nowMs - keepDays * DAY_MS);
  const fits = ({ position }: BaseFile) => bytesOf(filesFrom(files, position.index)) <= bytesMax;
  return bases.slice(Math.max(0, needed)).find(fits) ?? bases.at(-1);
}

/** Returns the files that are needed to restore any moment from the base at `index` on. */
export function filesFrom({ bases, logs }: Files, index: number): Files {
  return {
    bases: bases.filter(({ position }) => position.index >= index),
    logs: logs.filter(({ end }) => end.index > index),
  };
}
