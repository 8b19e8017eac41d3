import { type Change, ChangeTracer, type ItemChange } from './change-tracer.ts';
import type { History, Moment, RestorableRange } from './history.ts';
import { type Replayed, type ReplayOptions, replay } from './replay.ts';

/** The change log: replays a history, and selects changes by id, time, user and key. */

/** A change is selected if it meets every condition that is present. Keys are latin1 strings. */
export interface Selection {
  readonly ids?: readonly string[] | undefined;
  /** Both limits are inclusive. */
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  readonly user?: string | undefined;
  readonly sessions?: readonly number[] | undefined;
  /** The last log entry whose changes are selected. */
  readonly lastIndex?: number | undefined;
  readonly key?: string | undefined;
  readonly prefix?: string | undefined;
}

/** Checks all conditions except those on keys. */
export function selectsChange(selection: Selection, change: Change): boolean {
  const { ids, sinceMs = 0, untilMs, user, sessions, lastIndex } = selection;
  return (
    change.timeMs >= sinceMs &&
    (untilMs === undefined || change.timeMs <= untilMs) &&
    (user === undefined || change.user === user) &&
    (sessions === undefined || (change.session !== null && sessions.includes(change.session))) &&
    (lastIndex === undefined || change.index <= lastIndex) &&
    (ids === undefined || ids.includes(change.id))
  );
}

export function selectsKey({ key, prefix = '' }: Selection, item: Pick<ItemChange, 'key'>): boolean {
  return (key === undefined || item.key === key) && item.key.startsWith(prefix);
}

/** Returns the last moment before the changes made at `sinceMs`, or the start of the range if that is later. */
export function momentBefore(sinceMs: number, range: RestorableRange): Moment {
  return sinceMs - 1 >= range.firstTimeMs ? { timeMs: sinceMs - 1 } : { index: range.firstIndex };
}

/**
 * Replays up to `target` and reports every change after `from`, and possibly earlier ones. This includes commands
 * that have only redundant writes.
 * @throws RaftkvError see `replay`
 */
export function replayChanges(
  history: History,
  from: Moment,
  target: Moment,
  onChange: (change: Change) => void,
  onProgress: ReplayOptions['onProgress'] = () => {},
): Promise<Replayed> {
  return replay(history, target, {
    from,
    onProgress,
    // A snapshot records when a pending flush will fire, but not the id of its command.
    acceptsBase: ({ flushAtMs }) => flushAtMs === Number.POSITIVE_INFINITY,
    createApplier(stateMachine) {
      const tracer = new ChangeTracer(stateMachine, onChange);
      return (entry) => tracer.apply(entry);
    },
  });
}

/**
 * Reports the changes that `selectsChange` accepts, in all ranges that overlap the selected time span.
 * @returns the time of the delayed flush that is pending after the last of them, or `Infinity`
 * @throws RaftkvError see `replay`
 */
export async function listChanges(
  history: History,
  selection: Selection,
  onChange: (change: Change) => void,
  onProgress?: ReplayOptions['onProgress'],
): Promise<number> {
  const { sinceMs = 0, untilMs = Number.POSITIVE_INFINITY } = selection;
  let flushAtMs = Number.POSITIVE_INFINITY;
  for (const range of overlappingRanges(history, selection)) {
    const from = momentBefore(sinceMs, range);
    const target = untilMs < range.lastTimeMs ? { timeMs: untilMs } : { index: range.lastIndex };
    const report = (change: Change) => {
      const isRedundant = change.kind !== 'flush' && [...change.items].length === 0;
      if (!isRedundant && selectsChange(selection, change)) onChange(change);
    };
    ({ flushAtMs } = (await replayChanges(history, from, target, report, onProgress)).stateMachine);
  }
  return flushAtMs;
}

export function overlappingRanges({ ranges }: History, selection: Selection): RestorableRange[] {
  const { sinceMs = 0, untilMs = Number.POSITIVE_INFINITY } = selection;
  return ranges.filter(({ firstTimeMs, lastTimeMs }) => firstTimeMs <= untilMs && sinceMs <= Math.ceil(lastTimeMs));
}
