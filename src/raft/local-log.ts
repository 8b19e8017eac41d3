import { RaftkvError } from '../base/errors.ts';
import { syncWithConfigurations } from './progress-tracker.ts';
import { decodeConfiguration } from './state/configuration.ts';
import type { Core } from './state/core.ts';
import type { CoreView } from './state/core-view.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from './state/entry.ts';
import type { Configuration, Entry, EntryKind, SnapshotPosition } from './state/types.ts';

/**
 * Operations on this node's log. All changes go through these functions to keep the current configuration in sync with
 * the log: a configuration entry takes effect when it is appended, and is undone when it is truncated (§4.1).
 */

/**
 * Appends an entry in memory and emits it for persistence. For a configuration entry, the caller can pass the decoded
 * `configuration` to avoid decoding it again.
 */
export function appendToLog(core: Core, entry: Entry, configuration: Configuration | null = null): void {
  core.log.append(entry);
  core.effects.append.push(entry);
  if (entry.kind !== 'configuration') return;
  core.configurations.append(entry.index, configuration ?? decodeConfiguration(entry.bytes, ENTRY_HEADER_BYTES));
  syncWithConfigurations(core);
}

/** Leader only: turns `bytes` into an entry of the current term (see `sealEntry`) and appends it. */
export function appendLeaderEntry(
  core: Core,
  bytes: Buffer,
  kind: EntryKind,
  configuration: Configuration | null = null,
): void {
  const { log, term } = core;
  const entry = sealEntry(bytes, kind, term, log.lastIndex + 1, log.digestAt(log.lastIndex));
  appendToLog(core, entry, configuration);
}

/**
 * Whether this node is the leader and is not transferring leadership. The transfer target must have the whole log
 * before it campaigns, and might never catch up if the log kept growing.
 */
export function acceptsProposals({ leading }: Pick<CoreView, 'leading'>): boolean {
  return leading !== null && leading.transfer === null;
}

/**
 * How many more bytes of proposals the leader can append; at zero or below, proposals wait for its disk. Followers can
 * commit entries without the leader's disk (§10.2.1), so a slow disk could build up an unbounded backlog of entries
 * that are already applied and that no limit on pending writes covers. The backlog therefore has the same limit as the
 * bytes in flight to a follower. The few entries that the leader creates itself are exempt.
 */
export function proposalCapacityBytes({ log, options }: CoreView): number {
  return options.flow.inflightBytesMax - log.unpersistedBytes;
}

/** Removes the entry at `index` and all later entries. The log on disk is truncated by the next append at `index`. */
export function truncateLog(core: Core, index: number): void {
  core.log.truncateFrom(index);
  if (core.configurations.truncate(index)) syncWithConfigurations(core);
}

/** Advances the commit index to `index`, unless it is already at least that high. */
export function commitTo(core: Core, index: number): void {
  const { log } = core;
  if (index > log.lastIndex) {
    throw new RaftkvError('INVARIANT_BROKEN', `cannot commit entry ${index} in a log that ends at ${log.lastIndex}`);
  }
  if (index <= log.commitIndex) return;
  log.commitIndex = index;
  if (core.configurations.commit(index)) syncWithConfigurations(core);
}

/** Discards the entries up to and including `index`. */
export function compactLog(core: Core, index: number): void {
  core.log.compactTo(index);
  core.configurations.compact(core.log.snapshotIndex);
}

/**
 * Replaces the log up to the snapshot's index with a received snapshot. With `resetLog`, later entries are discarded
 * too, because the log conflicts with the snapshot.
 */
export function installSnapshot(
  core: Core,
  { index, term }: SnapshotPosition,
  configuration: Configuration,
  logDigest: number,
  resetLog: boolean,
): void {
  const { log } = core;
  if (resetLog) log.restore(index, term, logDigest);
  else commitTo(core, index);
  log.appliedIndex = index;
  core.configurations.install(index, configuration, log.lastIndex);
  syncWithConfigurations(core);
}
