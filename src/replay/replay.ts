import { RaftkvError } from '../base/errors.ts';
import { readBatchHeader } from '../kv/operations/batch.ts';
import { SnapshotLoader } from '../kv/snapshot.ts';
import { StateMachine } from '../kv/state-machine.ts';
import { decodeConfiguration, EMPTY_CONFIGURATION } from '../raft/state/configuration.ts';
import { digestBefore, digestOf, ENTRY_HEADER_BYTES, NO_DIGEST } from '../raft/state/entry.ts';
import type { Configuration, Entry } from '../raft/state/types.ts';
import { applyEntry } from '../replica/applying/apply-entry.ts';
import { fileDisk } from '../storage/disk/disk.ts';
import { readSnapshotFile } from '../storage/snapshots/reader.ts';
import { areDifferentClusters } from '../transport/handshake.ts';
import { type History, type Moment, type RestorableRange, rangeAt } from './history.ts';
import { formatTime } from './times.ts';

/** Rebuilds a past state of a cluster by running the real state machine over a base snapshot and the log after it. */

/** The state after the entry `stateMachine.appliedIndex`, with everything needed to write a backup of it. */
export interface Replayed {
  /** `entries()` yields the live items, and `hash()` is the state digest that the nodes had at this index. */
  readonly stateMachine: StateMachine;
  readonly term: number;
  readonly logDigest: number;
  /** Empty until the first snapshot or membership change, because a cluster's first configuration is not in its log. */
  readonly configuration: Configuration;
}

export interface ReplayOptions {
  /** Start from a base at or before this moment, instead of the newest base that can reach the target. */
  readonly from?: Moment;
  /** While this returns false for the state of a base, the next older base of the range is tried, if there is one. */
  readonly acceptsBase?: (stateMachine: StateMachine) => boolean;
  /**
   * Overrides how log entries are applied, so that the caller can observe their effects. Called with the state machine
   * loaded from the base snapshot. The returned function is called for each entry and must apply it.
   */
  readonly createApplier?: (stateMachine: StateMachine) => (entry: Entry) => void;
  /** Called after each entry. */
  readonly onProgress?: (index: number, range: RestorableRange) => void;
}

/**
 * Replays `history` up to `target`.
 * @throws RaftkvError HISTORY_UNAVAILABLE if the target is not restorable; BACKUP_INVALID if the log is broken;
 *   WRONG_CLUSTER, SNAPSHOT_DAMAGED, FORMAT_UNSUPPORTED; errors from `history`
 */
export async function replay(history: History, target: Moment, options: ReplayOptions = {}): Promise<Replayed> {
  const { from = target, acceptsBase, createApplier, onProgress } = options;
  const range = requireRange(history, target);
  if (requireRange(history, from).firstIndex !== range.firstIndex) throw gapError(history, from, target);
  const base = await history.baseAt(from);
  let { stateMachine, term, logDigest, configuration } = await loadBase(history, base.snapshotFile);
  if (stateMachine.appliedIndex > range.firstIndex && acceptsBase?.(stateMachine) === false)
    return replay(history, target, { ...options, from: { index: stateMachine.appliedIndex - 1 } });
  if ('index' in target ? stateMachine.appliedIndex > target.index : stateMachine.timeMs > target.timeMs)
    throw brokenLogError(`the base snapshot of entry ${stateMachine.appliedIndex} is after ${formatMoment(target)}`);
  const apply = createApplier?.(stateMachine) ?? ((entry: Entry) => applyEntry(stateMachine, entry));
  const lastIndex = 'index' in target ? target.index : range.lastIndex;
  if (stateMachine.appliedIndex >= lastIndex) return { stateMachine, term, logDigest, configuration };
  for await (const entry of base.entries()) {
    checkChain(entry, stateMachine.appliedIndex, logDigest);
    if ('timeMs' in target && timeOf(entry) > target.timeMs) return { stateMachine, term, logDigest, configuration };
    if (entry.kind === 'configuration') {
      configuration = decodeConfiguration(entry.bytes, ENTRY_HEADER_BYTES);
      checkClusterId(history, configuration, `entry ${entry.index}`);
    }
    apply(entry);
    term = entry.term;
    logDigest = digestOf(entry);
    onProgress?.(entry.index, range);
    if (entry.index === lastIndex) return { stateMachine, term, logDigest, configuration };
  }
  throw brokenLogError(`the log ends at entry ${stateMachine.appliedIndex}, but should reach entry ${lastIndex}`);
}

async function loadBase(history: History, file: string | null): Promise<Replayed> {
  if (file === null)
    return { stateMachine: new StateMachine(), term: 0, logDigest: NO_DIGEST, configuration: EMPTY_CONFIGURATION };
  const loader = new SnapshotLoader();
  const head = await readSnapshotFile(fileDisk, file, (chunk) => loader.push(chunk));
  const configuration = decodeConfiguration(head.configuration, 0);
  checkClusterId(history, configuration, `the snapshot ${file}`);
  return { stateMachine: loader.finish(head.index), term: head.term, logDigest: head.logDigest, configuration };
}

/** Returns the entry's timestamp, or 0 for the kinds of entries that have none. */
export function timeOf(entry: Entry): number {
  return entry.kind === 'data' ? readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES).timeMs : 0;
}

function checkChain(entry: Entry, previousIndex: number, previousDigest: number): void {
  if (entry.index !== previousIndex + 1) throw brokenLogError(`entry ${entry.index} follows entry ${previousIndex}`);
  const expected = digestBefore(entry);
  if (expected !== NO_DIGEST && previousDigest !== NO_DIGEST && expected !== previousDigest)
    throw brokenLogError(`entry ${entry.index} does not match the digest of entry ${previousIndex}`);
}

function checkClusterId(history: History, { clusterId }: Configuration, source: string): void {
  if (!areDifferentClusters(clusterId, history.clusterId)) return;
  throw new RaftkvError(
    'WRONG_CLUSTER',
    `${source} belongs to cluster id ${clusterId}, not ${history.clusterId}`,
    VERIFY_REMEDY,
  );
}

const VERIFY_REMEDY = 'Run `raftkv archive verify` to see which ranges can still be restored.';

function brokenLogError(problem: string): RaftkvError {
  return new RaftkvError('BACKUP_INVALID', `cannot replay the history: ${problem}`, VERIFY_REMEDY);
}

/**
 * Returns the range that contains `moment`.
 * @throws RaftkvError HISTORY_UNAVAILABLE if there is none
 */
export function requireRange(history: History, moment: Moment): RestorableRange {
  const range = rangeAt(history, moment);
  if (range !== undefined) return range;
  const isAfterEnd = 'timeMs' in moment && moment.timeMs > (history.ranges.at(-1)?.lastTimeMs ?? moment.timeMs);
  throw new RaftkvError(
    'HISTORY_UNAVAILABLE',
    `${formatMoment(moment)} is outside the restorable range`,
    `${rangesRemedy(history)}${isAfterEnd ? ' With --at, `latest` selects its end.' : ''}`,
  );
}

function gapError(history: History, from: Moment, to: Moment): RaftkvError {
  const problem = `the history has a gap between ${formatMoment(from)} and ${formatMoment(to)}`;
  return new RaftkvError('HISTORY_UNAVAILABLE', problem, rangesRemedy(history));
}

function rangesRemedy({ ranges }: History): string {
  if (ranges.length === 0) return 'No history has been recorded yet. `raftkv archive run` records it.';
  const formatted = ranges.map(({ firstIndex, firstTimeMs, lastIndex, lastTimeMs }) => {
    const start = firstTimeMs === 0 ? "the cluster's first write" : formatMoment({ timeMs: firstTimeMs });
    return `from ${start} to ${formatMoment({ timeMs: lastTimeMs })} (entries ${firstIndex} to ${lastIndex})`;
  });
  return `The history reaches ${formatted.join(', and ')}.`;
}

function formatMoment(moment: Moment): string {
  return 'index' in moment ? `entry ${moment.index}` : formatTime(moment.timeMs);
}
