import { RaftkvError } from '../base/errors.ts';
import { isLock } from '../base/lock-id.ts';
import type { TemporaryFile } from '../base/temporary-files.ts';
import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../kv/items/store.ts';
import type { Item } from '../kv/operations/operations.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import { type Change, indexOfChange } from '../replay/change-tracer.ts';
import { momentBefore, replayChanges, type Selection } from '../replay/changes.ts';
import type { History, Moment, RestorableRange } from '../replay/history.ts';
import { type ReplayOptions, requireRange } from '../replay/replay.ts';
import { type Cause, isAtTarget, KeyTracker, type TrackedKey, type TrackerOptions } from './key-tracker.ts';
import { exptimeOf, type Group, obstacleOf, type Write } from './writes.ts';

/**
 * Plans an undo by replaying to the present, and comparing each tracked key with its target (key-tracker.ts).
 *
 * - A key that already equals its target needs no write, so undoing the same changes twice is safe.
 * - A group is restored entirely or not at all. An unselected write to any of its keys is a conflict, even if that key
 *   now equals its target: a deposit may have made up for the transfer that is being undone.
 * - Locks are never written. A restored lock would have no holder, and a removed one could get a second holder.
 */

export type { Cause };

export interface Plan {
  /** The number of selected changes. */
  readonly changes: number;
  /** The times of the first and the last selected write; null if there is none. */
  readonly span: { readonly firstMs: number; readonly lastMs: number } | null;
  /** The last log entry that the plan has seen, and its cluster time. */
  readonly present: { readonly index: number; readonly timeMs: number };
  readonly groups: readonly Group[];
  readonly conflicts: readonly Conflict[];
  /** The keys of groups that cannot be written atomically, or whose keys may not belong together. */
  readonly skipped: readonly {
    readonly key: string;
    readonly reason: 'tooLarge' | 'unsupportedKey' | 'possibleUndo';
  }[];
  /** The number of keys that already equal their target. */
  readonly unchanged: number;
  /** The number of missing items that stay missing, because they would have expired by now. */
  readonly expired: number;
  /** The number of locks that are neither restored nor removed. */
  readonly locks: number;
  /** The number of keys in `groups` whose conflicts were overridden by `force`. */
  readonly forced: number;
  /** The time of a pending delayed flush, which would erase the restored items; `Infinity` if there is none. */
  readonly flushAtMs: number;
}

interface Conflict {
  readonly key: string;
  /** The latest unselected write to this key or, if it has none, to another key of its group. */
  readonly cause: Cause;
}

export interface PlanOptions extends TrackerOptions {
  /** The cluster's limit, which also bounds the size of a transaction. */
  readonly itemBytesMax: number;
  /** A node's current time. Cluster time does not advance while the cluster is idle. */
  readonly nowMs: number;
  readonly onProgress?: ReplayOptions['onProgress'];
}

/** @throws RaftkvError HISTORY_UNAVAILABLE if the history lacks part of the selection; see `replay` */
export async function planUndo(history: History, selection: Selection, options: PlanOptions): Promise<Plan> {
  const present = { index: history.ranges.at(-1)?.lastIndex ?? 0 };
  const range = requireRange(history, present);
  const tracker = new KeyTracker(selection, options);
  const from = startOf(history, selection, range);
  const onChange = (change: Change) => tracker.add(change);
  const { stateMachine } = await replayChanges(history, from, present, onChange, options.onProgress);
  options.values.flush();
  const unknownId = selection.ids?.find((id) => !tracker.seenIds.has(id));
  if (unknownId !== undefined) {
    const remedy = '`raftkv changes` lists the changes and their ids. A delayed flush is listed once it has fired.';
    throw new RaftkvError('HISTORY_UNAVAILABLE', `the history has no change ${unknownId}; nothing was changed`, remedy);
  }
  return buildPlan(tracker, stateMachine, Math.max(stateMachine.timeMs, options.nowMs), options);
}

/** Returns a moment before every selected change. Undoing only the known part of a selection would be a silent loss. */
function startOf(history: History, { ids, sinceMs }: Selection, range: RestorableRange): Moment {
  if (ids !== undefined) return { index: Math.min(...ids.map((id) => indexOfChange(id) ?? 1)) - 1 };
  if (sinceMs === undefined) return { index: range.firstIndex };
  const timeMs = Math.min(sinceMs, range.lastTimeMs);
  return momentBefore(timeMs, requireRange(history, { timeMs }));
}

function buildPlan(tracker: KeyTracker, machine: StateMachine, nowMs: number, options: PlanOptions): Plan {
  const groups: Group[] = [];
  const conflicts: Conflict[] = [];
  const skipped: Plan['skipped'][number][] = [];
  const counts = { unchanged: 0, expired: 0, locks: 0, forced: 0 };
  for (const first of tracker.keys.values()) {
    const members = first.group ?? [first];
    if (members[0] !== first) continue;
    const writes = members.map((member) => {
      const item = machine.get(member.key);
      const current = item !== undefined && item.expiresAtMs > nowMs ? item : null;
      const write = writeOf(member.key, current, actionFor(member, current, nowMs, options.values));
      if (write.action === 'keep') counts[reasonToKeep(member, current, nowMs)]++;
      return write;
    });
    const pending = members.filter((_, i) => writes[i]?.action !== 'keep');
    if (pending.length === 0) continue;
    // Keys that need no write count too: a deposit may have returned one account of a transfer to its old balance.
    const groupCause = members.find(({ cause }) => cause !== null)?.cause ?? null;
    const isDoubtful = !options.force && members.some(({ key }) => tracker.doubtfulKeys.has(key));
    const obstacle = isDoubtful ? 'possibleUndo' : obstacleOf(writes, options.itemBytesMax);
    // Reporting a doubtful group as a conflict would suggest --force, which reverts its unrelated keys too.
    if (groupCause !== null && !options.force && !isDoubtful) {
      for (const { key, cause } of pending) conflicts.push({ key, cause: cause ?? groupCause });
    } else if (obstacle !== null) {
      for (const { key } of pending) skipped.push({ key, reason: obstacle });
    } else {
      groups.push(writes);
      if (groupCause !== null) counts.forced += pending.length;
    }
  }
  const { changes, span } = tracker;
  const present = { index: machine.appliedIndex, timeMs: Math.ceil(machine.timeMs) };
  return { changes, span, present, groups, conflicts, skipped, ...counts, flushAtMs: machine.flushAtMs };
}

function actionFor(
  { target }: TrackedKey,
  current: Item | null,
  nowMs: number,
  values: TemporaryFile,
): Write['action'] {
  if (current !== null && isLock(current)) return 'keep';
  const wanted = target === null || target.isLock || target.expiresAtMs <= nowMs ? null : target;
  return isAtTarget(current, wanted, values) ? 'keep' : (wanted ?? 'delete');
}

function reasonToKeep({ target }: TrackedKey, current: Item | null, nowMs: number): 'locks' | 'expired' | 'unchanged' {
  if (target?.isLock || (current !== null && isLock(current))) return 'locks';
  return target !== null && target.expiresAtMs <= nowMs ? 'expired' : 'unchanged';
}

function writeOf(key: string, current: Item | null, action: Write['action']): Write {
  const overheadBytes = key.length + STORE_OVERHEAD_BYTES_PER_ITEM;
  const oldBytes = current === null ? 0 : overheadBytes + current.valueLength;
  const newBytes = typeof action === 'object' ? overheadBytes + action.valueBytes : 0;
  return {
    key,
    cas: current?.cas ?? null,
    exptime: current === null ? 0 : exptimeOf(current.expiresAtMs),
    growthBytes: action === 'keep' ? 0 : newBytes - oldBytes,
    action,
  };
}
