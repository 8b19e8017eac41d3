import { RaftkvError } from '../base/errors.ts';
import { syncWithConfigurations } from './followers.ts';
import { decodeConfiguration } from './state/configuration.ts';
import type { Core } from './state/core.ts';
import type { CoreView } from './state/core-view.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from './state/entry.ts';
import type { Configuration, Entry, EntryKind, SnapshotMark } from './state/types.ts';

/**
 * Changes of this node's own log. Every change goes through one of these functions, because the configuration in force
 * is a function of the log: an entry that changes members takes effect when it is appended, and is undone when the log
 * is truncated below it (§4.1).
 */

/**
 * Appends to the log in memory and emits the entry for the disk. `configuration` is what a configuration entry holds,
 * if the caller knows it; otherwise it is decoded.
 */
export function appendToLog(core: Core, entry: Entry, configuration: Configuration | null = null): void {
  core.log.append(entry);
  core.effects.append.push(entry);
  if (entry.kind !== 'configuration') return;
  core.configurations.append(entry.index, configuration ?? decodeConfiguration(entry.bytes, ENTRY_HEADER_BYTES));
  syncWithConfigurations(core);
}

/** The leader makes an entry of its term out of `bytes` (see `sealEntry`) and appends it. */
export function appendOwnEntry(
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
 * Only a leader accepts proposals, and not while it hands leadership over: the target must hold the whole log before it
 * may campaign, and would never do so while the log grows.
 */
export function acceptsProposals({ leading }: Pick<CoreView, 'leading'>): boolean {
  return leading !== null && leading.transfer === null;
}

/**
 * How many more bytes of proposals a leader may append now; if not above 0, they wait for its disk. The followers can
 * commit entries without the leader's disk (§10.2.1). If that is slower for long, entries that are committed, applied
 * and answered wait for it without end, and no limit on unanswered writes counts them. So as much may wait for it as
 * for the disk of a follower. The few entries that a leader makes by itself are not held back.
 */
export function proposalRoomBytes({ log, options }: CoreView): number {
  return options.flow.inflightBytesMax - log.unpersistedBytes;
}

/**
 * Removes the entry at `index` and everything behind it. The disk
 * learns of it by the entry that is appended there next.
 */
export function truncateLog(core: Core, index: number): void {
  core.log.truncateFrom(index);
  if (core.configurations.truncate(index)) syncWithConfigurations(core);
}

/** Raises the commit index to `index`; does nothing if it is there already. */
export function commitTo(core: Core, index: number): void {
  const { log } = core;
  if (index > log.lastIndex) {
    throw new RaftkvError('INVARIANT_BROKEN', `commit at ${index} of a log that ends at ${log.lastIndex}`);
  }
  if (index <= log.commitIndex) return;
  log.commitIndex = index;
  if (core.configurations.commit(index)) syncWithConfigurations(core);
}

/** The log starts behind `index` from now on. */
export function compactLog(core: Core, index: number): void {
  core.log.compactTo(index);
  core.configurations.compact(core.log.snapshotIndex);
}

/**
 * Puts a received snapshot in the place of the log up to it. With `resetLog` the rest of the log goes too, because it
 * disagrees with the snapshot.
 */
export function installSnapshot(
  core: Core,
  { index, term }: SnapshotMark,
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
