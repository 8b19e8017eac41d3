import { RaftkvError } from '../base/errors.ts';
import { isLock } from '../base/lock-id.ts';
import type { TemporaryFile } from '../base/temporary-files.ts';
import { Op } from '../kv/operations/operations.ts';
import { type Change, type ItemChange, type ItemState, isTouch } from '../replay/change-tracer.ts';
import { type Selection, selectsChange, selectsKey } from '../replay/changes.ts';
import { groupsOfBatch, mayBeUnmarkedBatch } from './batches.ts';
import { exptimeOf, type Target } from './writes.ts';

/**
 * Follows the keys of the selected changes through the history.
 *
 * - A key's target is its item as it was just before the first selected change, with the expiration time of the latest
 *   unselected touch.
 * - Any other unselected write since then is a cause of conflict, even if it changed nothing: a logout that finds its
 *   session already flushed still means that the session must stay gone.
 * - The keys of a selected transaction form a group. Transactions that share a key form one group. A
 *   renewal ties no keys together, unless it is named.
 */

export interface Cause extends Pick<Change, 'id' | 'timeMs' | 'user'>, Pick<ItemChange, 'key' | 'operation'> {}

export interface TrackedKey {
  readonly key: string;
  /** Null if the item did not exist. */
  target: (Target & { readonly isLock: boolean }) | null;
  cause: Cause | null;
  /** All keys of its group, shared between them; null if no selected transaction links it to another key. */
  group: TrackedKey[] | null;
}

export interface TrackerOptions {
  /** Restore keys that are in conflict, too. */
  readonly force: boolean;
  /** Treat the keys of every transaction as independent. */
  readonly splitTransactions?: boolean;
  /** Receives the values of the targets, and must stay open for as long as the plan is used. */
  readonly values: TemporaryFile;
}

/** Bounds the heap, at about 300 bytes per key, and stays below the 2^24 entries that a `Map` can hold. */
const KEYS_MAX = 10_000_000;

export class KeyTracker {
  readonly keys = new Map<string, TrackedKey>();
  readonly seenIds = new Set<string>();
  /** The keys that are tied to others by what may be an undo made by version 0.3.0. */
  readonly doubtfulKeys = new Set<string>();
  changes = 0;
  span: { readonly firstMs: number; readonly lastMs: number } | null = null;
  #hasSeenFlush = false;
  readonly #selection: Selection;
  readonly #options: TrackerOptions;

  constructor(selection: Selection, options: TrackerOptions) {
    this.#selection = selection;
    this.#options = options;
  }

  add(change: Change): void {
    const isNamed = this.#selection.ids?.includes(change.id) ?? false;
    if (isNamed) this.seenIds.add(change.id);
    this.#hasSeenFlush ||= change.kind === 'flush';
    const isMatch = selectsChange(this.#selection, change);
    if (!isMatch && this.keys.size === 0) return;
    const renewed = isMatch && !isNamed ? renewedKeysOf(change) : NO_KEYS;
    const ties = isMatch ? this.#selectedTies(change, renewed) : [];
    const tiedKeys = new Set(ties.flat());
    const isSelected = (item: ItemChange) =>
      isMatch &&
      (this.#options.force || !renewed.has(item.key)) &&
      (selectsKey(this.#selection, item) || tiedKeys.has(item.key));
    for (const item of change.kind === 'flush' ? this.#flushOfTrackedKeys() : change.redundantWrites) {
      if (!isSelected(item)) this.#preserve(change, item);
      // A rerun with the span as its selection must not take this write for a conflict.
      else if (this.keys.has(item.key)) this.#extendSpan(change);
    }
    const changed = new Map<string, TrackedKey>();
    let isCounted = false;
    for (const item of change.items) {
      if (isSelected(item)) {
        const tracked = this.#track(item);
        if (tiedKeys.has(item.key)) changed.set(item.key, tracked);
        isCounted = true;
      } else this.#preserve(change, item);
    }
    for (const keys of ties) keys.flatMap((key) => changed.get(key) ?? []).reduce(link);
    if (!isCounted) return;
    this.changes++;
    this.#extendSpan(change);
  }

  /** Returns the sets of keys that must be restored together. A prefix that matches one key selects its whole set. */
  #selectedTies({ kind, commands, items }: Change, renewed: ReadonlySet<string>): string[][] {
    if (kind !== 'transaction' || this.#options.splitTransactions) return [];
    const groups = groupsOfBatch(commands);
    if (groups === null && mayBeUnmarkedBatch(commands)) this.#noteDoubtfulKeys([...items]);
    const matching = new Set([...items].filter((item) => selectsKey(this.#selection, item)).map(({ key }) => key));
    const tied = commands.map(({ key }) => key).filter((key) => !renewed.has(key));
    return (groups ?? [tied]).filter((keys) => keys.some((key) => matching.has(key)));
  }

  /**
   * A transaction looks like an undo if it reverts a selected key, or re-creates one after a flush. The keys that it
   * adds to the selection may then be unrelated.
   */
  #noteDoubtfulKeys(items: readonly ItemChange[]): void {
    if (items.every((item) => selectsKey(this.#selection, item) || this.keys.has(item.key))) return;
    const { values } = this.#options;
    for (const item of items) {
      const tracked = this.keys.get(item.key);
      if (tracked === undefined || !selectsKey(this.#selection, item)) continue;
      values.flush();
      const isRecreated = this.#hasSeenFlush && item.before === null;
      if (isRecreated || isAtTarget(item.after, tracked.target, values)) this.doubtfulKeys.add(item.key);
    }
  }

  /** A flush also counts as a delete of the keys that are already missing. */
  *#flushOfTrackedKeys(): Generator<ItemChange> {
    for (const key of this.keys.keys()) yield { key, operation: 'flush_all', before: null, after: null };
  }

  /** Records an unselected write, so that its effect survives the undo. */
  #preserve({ id, timeMs, user }: Change, item: ItemChange): void {
    const tracked = this.keys.get(item.key);
    if (tracked === undefined) return;
    if (isTouch(item) && tracked.target !== null)
      tracked.target = { ...tracked.target, expiresAtMs: item.after.expiresAtMs };
    else tracked.cause = { id, timeMs, user, key: tracked.key, operation: item.operation };
  }

  #extendSpan({ timeMs }: Change): void {
    this.span = { firstMs: this.span?.firstMs ?? timeMs, lastMs: timeMs };
  }

  #track({ key, before }: ItemChange): TrackedKey {
    const known = this.keys.get(key);
    if (known !== undefined) return known;
    if (this.keys.size === KEYS_MAX) {
      const message = `the selected changes affect more than ${KEYS_MAX} keys; nothing was changed`;
      throw new RaftkvError('REQUEST_REFUSED', message, 'Undo them in several runs, each with a different --prefix.');
    }
    const target = before && {
      valueOffset: this.#options.values.add(before.value),
      valueBytes: before.value.length,
      flags: before.flags,
      expiresAtMs: before.expiresAtMs,
      isLock: isLock(before),
    };
    const tracked = { key, target, cause: null, group: null };
    this.keys.set(key, tracked);
    return tracked;
  }
}

/** Compares expiration times in whole seconds, because undo cannot write them more precisely. */
export function isAtTarget(item: ItemState | null, target: Target | null, values: TemporaryFile): boolean {
  if (item === null || target === null) return item === target;
  if (item.flags !== target.flags || exptimeOf(item.expiresAtMs) !== exptimeOf(target.expiresAtMs)) return false;
  const { value } = item;
  return value.length === target.valueBytes && value === values.read(target.valueOffset, target.valueBytes);
}

const NO_KEYS: ReadonlySet<string> = new Set();

/**
 * Returns the keys whose expiration a conditional `touch` has postponed, which is how locks, holds and login sessions
 * are renewed. Reverting that would end an item that its owner still relies on. A client renews many unrelated items
 * in one transaction (client/renewals.ts), so each pair of `check` and `touch` counts by itself.
 */
function renewedKeysOf({ commands, items }: Change): ReadonlySet<string> {
  const isPaired = commands.every(({ op, key }, i) =>
    i % 2 === 0 ? op === Op.check && key === commands[i + 1]?.key : op === Op.touch,
  );
  if (commands.length === 0 || !isPaired) return NO_KEYS;
  const keys = new Set(commands.map(({ key }) => key));
  for (const item of items) {
    if (!isTouch(item)) return NO_KEYS;
    if (item.after.expiresAtMs < item.before.expiresAtMs) keys.delete(item.key);
  }
  return keys;
}

/** Merges the groups of two keys, and returns the first key. Moving the smaller group takes O(n log n) in total. */
function link(a: TrackedKey, b: TrackedKey): TrackedKey {
  a.group ??= [a];
  b.group ??= [b];
  if (a.group === b.group) return a;
  const [larger, smaller] = a.group.length >= b.group.length ? [a.group, b.group] : [b.group, a.group];
  for (const member of smaller) {
    member.group = larger;
    larger.push(member);
  }
  return a;
}
