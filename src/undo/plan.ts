import { RaftkvError } from '../base/errors.ts';
import type { Item } from '../kv/operations/operations.ts';
import type { StateMachine } from '../kv/state-machine.ts';
import { type Change, type ItemChange, indexOfChange, isTouch } from '../replay/change-tracer.ts';
import { momentBefore, replayChanges, type Selection, selectsChange, selectsKey } from '../replay/changes.ts';
import type { History, Moment, RestorableRange } from '../replay/history.ts';
import { type ReplayOptions, requireRange } from '../replay/replay.ts';
import type { SpillFile } from './spill-file.ts';
import { exptimeOf, type Group, obstacleOf, type Target, type Write } from './writes.ts';

/**
 * Plans an undo by replaying to the present. For each key that a selected change touched, the target is the item as it
 * was just before the first such change.
 *
 * - A key that already equals its target needs no write, so running an undo twice is safe.
 * - Any other key is in conflict if an unselected change, other than a touch, has hit it since.
 * - The keys of a selected transaction form a group that is restored entirely or not at all. Transactions that share a
 *   key form one group.
 */

export interface Plan {
  /** The number of selected changes. */
  readonly changes: number;
  /** The times of the first and the last selected change; null if there is none. */
  readonly span: { readonly firstMs: number; readonly lastMs: number } | null;
  /** The last log entry that the plan has seen, and its cluster time. */
  readonly present: { readonly index: number; readonly timeMs: number };
  readonly groups: readonly Group[];
  readonly conflicts: readonly Conflict[];
  /** The keys of groups that cannot be written atomically. */
  readonly skipped: readonly { readonly key: string; readonly reason: 'tooLarge' | 'unsupportedKey' }[];
  /** The number of keys that already equal their target. */
  readonly unchanged: number;
  /** The number of missing items that stay missing, because they would have expired by now. */
  readonly expired: number;
  /** The number of keys in `groups` whose conflicts were overridden by `force`. */
  readonly forced: number;
  /** The time of a pending delayed flush, which would erase the restored items; `Infinity` if there is none. */
  readonly flushAtMs: number;
}

interface Conflict {
  readonly key: string;
  /** The latest unselected change to this key or, if it has none, to another key of its group. */
  readonly cause: Cause;
}

export interface Cause extends Pick<Change, 'id' | 'timeMs' | 'user'>, Pick<ItemChange, 'key' | 'operation'> {}

export interface PlanOptions {
  /** Restore keys that are in conflict, too. */
  readonly force: boolean;
  /** The cluster's limit, which also bounds the size of a transaction. */
  readonly itemBytesMax: number;
  /** A node's current time. Cluster time does not advance while the cluster is idle. */
  readonly nowMs: number;
  /** Receives the values of the targets, and must stay open for as long as the plan is used. */
  readonly values: SpillFile;
  readonly onProgress?: ReplayOptions['onProgress'];
}

/** Bounds the heap, at about 300 bytes per key, and stays below the 2^24 entries that a `Map` can hold. */
const KEYS_MAX = 10_000_000;

/** @throws RaftkvError HISTORY_UNAVAILABLE if the history lacks part of the selection; see `replay` */
export async function planUndo(history: History, selection: Selection, options: PlanOptions): Promise<Plan> {
  const present = { index: history.ranges.at(-1)?.lastIndex ?? 0 };
  const range = requireRange(history, present);
  const tracker = new KeyTracker(selection, options.values);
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

/** A key that a selected change has touched. */
interface TrackedKey {
  readonly key: string;
  /** Null if the item did not exist. */
  readonly target: (Target & { readonly expiresAtMs: number }) | null;
  cause: Cause | null;
  /** All keys of its group, shared between them; null if no selected transaction links it to another key. */
  group: TrackedKey[] | null;
}

class KeyTracker {
  readonly keys = new Map<string, TrackedKey>();
  readonly seenIds = new Set<string>();
  changes = 0;
  span: Plan['span'] = null;
  readonly #selection: Selection;
  readonly #values: SpillFile;

  constructor(selection: Selection, values: SpillFile) {
    this.#selection = selection;
    this.#values = values;
  }

  add(change: Change): void {
    const selection = this.#selection;
    if (selection.ids?.includes(change.id)) this.seenIds.add(change.id);
    const isMatch = selectsChange(selection, change);
    if (!isMatch && this.keys.size === 0) return;
    // A prefix that matches one key of a transaction selects all of them.
    const isWhole =
      isMatch && change.kind === 'transaction' && [...change.items].some((item) => selectsKey(selection, item));
    let previous: TrackedKey | null = null;
    for (const item of change.items) {
      if (isWhole || (isMatch && selectsKey(selection, item))) {
        const tracked = this.#track(item);
        if (isWhole && previous !== null) link(previous, tracked);
        previous = tracked;
      } else if (!isTouch(item)) {
        const tracked = this.keys.get(item.key);
        const { id, timeMs, user } = change;
        if (tracked !== undefined) tracked.cause = { id, timeMs, user, key: tracked.key, operation: item.operation };
      }
    }
    if (previous === null) return;
    this.changes++;
    this.span = { firstMs: this.span?.firstMs ?? change.timeMs, lastMs: change.timeMs };
  }

  #track({ key, before }: ItemChange): TrackedKey {
    const known = this.keys.get(key);
    if (known !== undefined) return known;
    if (this.keys.size === KEYS_MAX) {
      const message = `the selected changes affect more than ${KEYS_MAX} keys; nothing was changed`;
      throw new RaftkvError('REQUEST_REFUSED', message, 'Undo them in several runs, each with a different --prefix.');
    }
    const target = before && {
      valueOffset: this.#values.add(before.value),
      valueBytes: before.value.length,
      flags: before.flags,
      exptime: exptimeOf(before.expiresAtMs),
      expiresAtMs: before.expiresAtMs,
    };
    const tracked = { key, target, cause: null, group: null };
    this.keys.set(key, tracked);
    return tracked;
  }
}

/** Merges the groups of two keys. Moving the smaller group keeps the total work at O(n log n). */
function link(a: TrackedKey, b: TrackedKey): void {
  a.group ??= [a];
  b.group ??= [b];
  if (a.group === b.group) return;
  const [larger, smaller] = a.group.length >= b.group.length ? [a.group, b.group] : [b.group, a.group];
  for (const member of smaller) {
    member.group = larger;
    larger.push(member);
  }
}

function buildPlan(tracker: KeyTracker, machine: StateMachine, nowMs: number, options: PlanOptions): Plan {
  const groups: Group[] = [];
  const conflicts: Conflict[] = [];
  const skipped: Plan['skipped'][number][] = [];
  const counts = { unchanged: 0, expired: 0, forced: 0 };
  for (const first of tracker.keys.values()) {
    const members = first.group ?? [first];
    if (members[0] !== first) continue;
    const writes = members.map((member) => writeFor(member, machine.get(member.key), nowMs, options.values));
    const pending = members.filter(({ target }, i) => {
      const isDone = writes[i]?.action === 'keep';
      if (isDone) counts[target !== null && target.expiresAtMs <= nowMs ? 'expired' : 'unchanged']++;
      return !isDone;
    });
    if (pending.length === 0) continue;
    const groupCause = pending.find(({ cause }) => cause !== null)?.cause ?? null;
    const obstacle = obstacleOf(writes, options.itemBytesMax);
    if (groupCause !== null && !options.force) {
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

function writeFor({ key, target }: TrackedKey, item: Item | undefined, nowMs: number, values: SpillFile): Write {
  const current = item !== undefined && item.expiresAtMs > nowMs ? item : null;
  const cas = current?.cas ?? null;
  if (target === null || target.expiresAtMs <= nowMs) return { key, cas, action: current === null ? 'keep' : 'delete' };
  const isDone =
    current !== null &&
    current.flags === target.flags &&
    exptimeOf(current.expiresAtMs) === target.exptime &&
    current.valueLength === target.valueBytes &&
    current.value === values.read(target.valueOffset, target.valueBytes);
  return { key, cas, action: isDone ? 'keep' : target };
}
