import { printable } from '../../base/logger.ts';
import type { FormatVersions } from '../../base/versions.ts';

/**
 * What a process that takes the lock writes about itself, and what another process may conclude from it.
 *
 * A record is one line of JSON, padded with spaces to a fixed length, so that it can be overwritten in place. If a
 * record is read while it is being written, it differs from the record before, which is all that a watcher needs to
 * know.
 */
export interface LockRecord {
  /**
   * `claiming`: the process has created its number, but the previous holder may not have noticed. `held`: all previous
   * holders have stopped. `released`: the process doesn't use the directory any more.
   */
  readonly state: 'claiming' | 'held' | 'released';
  /** Increases with every write of this record. */
  readonly beat: number;
  readonly holder: Identity;
}

/** Identifies a process. */
export interface Identity {
  /** The pid in the process's own pid namespace. */
  readonly pid: number;
  /** For messages only, because host names are not unique. */
  readonly host: string;
  /** When the process tried to take the lock, in ISO 8601 by its own clock. For messages only. */
  readonly since: string;
  /** Random, one for each attempt to take the lock. */
  readonly id: string;
  readonly place: PidScope;
  /** When the process started, as the system formats it; null if the system doesn't tell. */
  readonly started: string | null;
}

/**
 * The scope in which a pid identifies a process: a running kernel and one of its pid namespaces. No two namespaces that
 * exist at the same time have the same number. So if a number is used again, the processes of the older namespace are
 * dead. Null if the system doesn't tell both; then the place is equal to no other.
 */
export type PidScope = { readonly boot: string; readonly pidNamespace: string } | null;

/** The state of a process with this pid on the same machine and in the same pid namespace. */
export type ProcessState =
  | { readonly kind: 'dead' }
  /** `started` is null if the system doesn't tell. */
  | { readonly kind: 'alive'; readonly started: string | null };

/** A record of version 1 has no field `version`; a later one must have it. */
export const LOCK_VERSIONS: FormatVersions = { oldest: 1, newest: 1 };

/** The fixed length of a record: more than its fields need, so that a shorter record always overwrites a longer one. */
const RECORD_BYTES = 1024;
/** The length to which a host name is truncated, so that the record fits into `RECORD_BYTES`. */
const HOST_CHARS_MAX = 100;

export function formatRecord({ state, beat, holder }: LockRecord): string {
  const host = holder.host.replaceAll(/[^\x20-\x7e]/g, '?').slice(0, HOST_CHARS_MAX);
  return `${JSON.stringify({ state, beat, holder: { ...holder, host } }).padEnd(RECORD_BYTES - 1)}\n`;
}

/** Returns null if `text` is not a whole record: its process is writing it, or died before it had written it. */
export function parseRecord(text: string): LockRecord | null {
  const value = tryParseJson(text);
  return isRecord(value) ? value : null;
}

/** The version of a record, which may be later than those that this program knows. */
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

function isRecord(value: unknown): value is LockRecord {
  if (!isObject(value) || !isObject(value['holder'])) return false;
  const { state, beat } = value;
  if (state !== 'claiming' && state !== 'held' && state !== 'released') return false;
  const { pid, host, since, id, place, started } = value['holder'];
  if (typeof beat !== 'number' || typeof pid !== 'number') return false;
  if (place !== null && !(isObject(place) && isString(place['boot']) && isString(place['pidNamespace']))) return false;
  return isString(host) && isString(since) && isString(id) && (started === null || isString(started));
}

const isString = (value: unknown): value is string => typeof value === 'string';

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null;
}

/**
 * `free`: neither the process of the record nor an earlier holder uses the directory any more. `alive`: the process
 * exists. `unknown`: the record must be watched.
 */
export type HolderStatus = 'free' | 'alive' | 'unknown';

/** @param stateOf is only called for pids of the place `here` */
export function assessHolder(
  record: LockRecord | null,
  ownScope: PidScope,
  stateOf: (pid: number) => ProcessState,
): HolderStatus {
  if (record === null) return 'unknown';
  if (record.state === 'released') return 'free';
  const { place, pid, started } = record.holder;
  if (place === null || ownScope === null) return 'unknown';
  // A pid of another kernel or namespace means nothing here. Another boot id doesn't prove that this machine has
  // restarted, because the record may be another machine's: host names and machine ids are copied with images and
  // shared by containers.
  if (place.boot !== ownScope.boot || place.pidNamespace !== ownScope.pidNamespace) return 'unknown';
  const processState = stateOf(pid);
  const isGone =
    processState.kind === 'dead' ||
    (processState.started !== null && started !== null && processState.started !== started);
  // The claimant is dead, but the holder before it may not have noticed the claim and may still be running.
  if (isGone) return record.state === 'claiming' ? 'unknown' : 'free';
  // If a start time is unknown, the pid may belong to another process by now.
  return processState.kind === 'alive' && processState.started !== null && started !== null ? 'alive' : 'unknown';
}

/** For messages, which may go to a terminal: "process 4711 on host db1, since 2026-01-31T12:00:00.000Z". */
export function describeHolder(record: LockRecord | null): string {
  if (record === null) return 'an unknown process';
  const { pid, host, since } = record.holder;
  return `process ${pid} on host ${printable(host)}, since ${printable(since)}`;
}
