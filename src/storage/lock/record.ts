import { printable } from '../../base/printable.ts';
import type { FormatVersions } from '../../base/versions.ts';

/**
 * The content of a lock file: who holds the lock, plus a heartbeat counter. Other processes use it to decide whether
 * the holder is alive (`assessHolder`).
 *
 * A record is one line of JSON, padded with spaces to a fixed length so that it can be overwritten in place. A read
 * that races with a write is harmless: the result differs from the previous record, which is all that a watcher needs.
 */
export interface LockRecord {
  /**
   * - `claiming`: the process has created its lock file, but the previous holder may not have noticed yet.
   * - `held`: all previous holders have stopped.
   * - `released`: the process no longer uses the data directory.
   */
  readonly state: 'claiming' | 'held' | 'released';
  /** Heartbeat counter, incremented on every write of the record. */
  readonly beat: number;
  readonly holder: ProcessIdentity;
}

/** Identifies a process. */
export interface ProcessIdentity {
  /** The pid in the process's own pid namespace. */
  readonly pid: number;
  /** For messages only, because host names are not unique. */
  readonly host: string;
  /** When the process tried to acquire the lock (ISO 8601, by its own clock). Only used in messages. */
  readonly since: string;
  /** A random id, unique to each attempt to acquire the lock. */
  readonly id: string;
  readonly place: PidScope;
  /** Detects pid reuse: the process start time on Linux, the marker's name on Windows, or null if unavailable. */
  readonly started: string | null;
  /** For messages only. Absent for a node, and in records of versions before 0.5. */
  readonly role?: HolderRole;
}

export type HolderRole = 'archiver' | 'offline command';

/**
 * The scope within which a pid identifies a process: one boot of a kernel and one of its pid namespaces. Namespace ids
 * are unique among live namespaces, so if an id is reused, every process of the older namespace is dead. Null if the
 * operating system does not report both; a null scope matches no other.
 */
export type PidScope = { readonly boot: string; readonly pidNamespace: string } | null;

/** Whether a process on this machine and in this pid namespace is alive. */
export type ProcessState =
  | { readonly kind: 'dead' }
  | { readonly kind: 'unknown' }
  | {
      readonly kind: 'alive';
      /** The process start time, or null if unavailable. */
      readonly started: string | null;
      /** Whether the process is known to have this lock directory open, as a holder does. */
      readonly hasLockOpen?: boolean;
      readonly isSuspended?: boolean;
    };

/** Looks up a process in this pid scope by the `pid` and `started` of its identity. */
export type ProcessLookup = (pid: number, started?: string | null) => ProcessState;

/** Version 1 records have no `version` field; later versions must include it. */
export const LOCK_VERSIONS: FormatVersions = { oldest: 1, newest: 1 };

/** Records are padded to this fixed length, so that a new record always overwrites the old one completely. */
const RECORD_BYTES = 1024;
/** Host names are truncated to this length so that the record fits in `RECORD_BYTES`. */
const HOST_CHARS_MAX = 100;

export function formatRecord({ state, beat, holder }: LockRecord): string {
  const host = holder.host.replaceAll(/[^\x20-\x7e]/g, '?').slice(0, HOST_CHARS_MAX);
  return `${JSON.stringify({ state, beat, holder: { ...holder, host } }).padEnd(RECORD_BYTES - 1)}\n`;
}

/** Returns null if `text` is not a complete record, because its process is still writing it or died while doing so. */
export function parseRecord(text: string): LockRecord | null {
  const value = tryParseJson(text);
  return isLockRecord(value) ? value : null;
}

/** Returns a record's format version, which may be newer than this binary supports. */
export function versionOfRecord(text: string): number {
  const value = tryParseJson(text);
  return isObject(value) && typeof value['version'] === 'number' ? value['version'] : LOCK_VERSIONS.oldest;
}

function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

function isLockRecord(value: unknown): value is LockRecord {
  if (!isObject(value) || !isObject(value['holder'])) return false;
  const { state, beat } = value;
  if (state !== 'claiming' && state !== 'held' && state !== 'released') return false;
  const { pid, host, since, id, place, started, role } = value['holder'];
  if (typeof beat !== 'number' || typeof pid !== 'number') return false;
  if (place !== null && !(isObject(place) && isString(place['boot']) && isString(place['pidNamespace']))) return false;
  if (role !== undefined && !isString(role)) return false;
  return isString(host) && isString(since) && isString(id) && (started === null || isString(started));
}

const isString = (value: unknown): value is string => typeof value === 'string';

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/**
 * - `free`: neither the record's process nor an earlier holder still uses the data directory.
 * - `alive`, `suspended`: the record's process has this lock open. It may have a write in flight, so it keeps the lock
 *   even without heartbeats.
 * - `likely`: a local process has the record's pid. Only heartbeats prove that it uses this directory, because the pid
 *   may have been reused, the holder may have been a worker thread, or the directory may be a copy.
 * - `unknown`: the only way to find out is to watch the record for heartbeats.
 */
export type HolderStatus = 'free' | 'alive' | 'suspended' | 'likely' | 'unknown';

/**
 * Determines whether the process in a lock record still holds the lock.
 * @param stateOf looks up a process; only called for pids in `ownScope`
 */
export function assessHolder(record: LockRecord | null, ownScope: PidScope, stateOf: ProcessLookup): HolderStatus {
  if (record === null) return 'unknown';
  if (record.state === 'released') return 'free';
  const { place, pid, started } = record.holder;
  if (place === null || ownScope === null) return 'unknown';
  // A pid from another kernel or namespace is meaningless here. A different boot id does not prove that this machine
  // rebooted, because the record may come from another machine. Host names and machine ids cannot settle that: they are
  // copied with images and shared by containers.
  if (place.boot !== ownScope.boot || place.pidNamespace !== ownScope.pidNamespace) return 'unknown';
  const processState = stateOf(pid, started);
  if (processState.kind === 'unknown') return 'unknown';
  const hasExited =
    processState.kind === 'dead' ||
    (processState.started !== null && started !== null && processState.started !== started);
  // The claimant is dead, but the holder before it may not have noticed the claim and may still be running.
  if (hasExited) return record.state === 'claiming' ? 'unknown' : 'free';
  if (processState.hasLockOpen !== true) return 'likely';
  return processState.isSuspended === true ? 'suspended' : 'alive';
}

/** Returns terminal-safe text such as "process 4711 on host db1, since 2026-01-31T12:00:00.000Z". */
export function describeHolder(record: LockRecord | null): string {
  if (record === null) return 'an unknown process';
  const { pid, host, since, role } = record.holder;
  return `${role === undefined ? '' : `an ${printable(role)}, `}process ${pid} on host ${printable(host)}, since ${printable(since)}`;
}
