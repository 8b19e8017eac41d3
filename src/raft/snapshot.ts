import { RaftkvError } from '../base/errors.ts';
import { acknowledge } from './follower.ts';
import { commitTo, compactLog, installSnapshot } from './local-log.ts';
import { sendAppends } from './replication.ts';
import { becomeFollower, type Core, emitHardState, hardStateIsPending, type Leadership } from './state/core.ts';
import { type Input, NO_NODE, type NodeId, type SnapshotOffer, type SnapshotPosition } from './state/types.ts';

/**
 * Snapshots and log compaction (§5). A follower that needs compacted entries gets a snapshot instead. The core only
 * tracks snapshots; the caller writes, transfers and installs them.
 *
 *   local: "stored up to S" ──▶ "compact to I" ──▶ the log starts after min(I, S, applied, persisted, transfers)
 *
 *   leader ── offers S, repeatedly ───────▶ follower ─ wantSnapshot ─▶ fetched, durable ─ snapshotReceived ─▶ log and
 *     ▲                                                                                                     state at S
 *     └────────────────────────────────────── acknowledges S ◀──────────────────────────────────────────────────┘
 */

type SnapshotReceived = Extract<Input, { readonly kind: 'snapshotReceived' }>;

/** Records that a snapshot, taken locally or received from a peer, is now durable. */
export function handleSnapshotStored(core: Core, index: number, term: number): void {
  if (index > (core.snapshot?.index ?? 0)) core.snapshot = { index, term };
}

/**
 * Compacts the log up to `index`, or as far as is safe. It keeps entries that are not yet in a snapshot, applied and
 * persisted, because a restart needs a snapshot and a log with no gap between them. It also keeps the entries that a
 * follower needs after fetching a snapshot. Otherwise, under continuous writes, that follower would need one snapshot
 * after another (consul 9609).
 */
export function compact(core: Core, index: number): void {
  const { log } = core;
  let end = Math.min(index, core.snapshot?.index ?? 0, log.appliedIndex, log.persistedIndex);
  for (const progress of core.leading?.progress.values() ?? []) end = Math.min(end, progress.retainLogAfter);
  compactLog(core, end);
}

/** Handles a snapshot offer. This node may not need the snapshot after all, if the leader missed an acknowledgment. */
export function handleSnapshotOffer(core: Core, message: SnapshotOffer): void {
  const { log } = core;
  const { from, snapshotIndex, snapshotTerm } = message;
  // Snapshots are committed. A log that has the snapshot's last entry has all earlier ones too (§3.5, Log Matching).
  if (snapshotIndex > log.commitIndex && log.termAt(snapshotIndex) === snapshotTerm) commitTo(core, snapshotIndex);
  if (snapshotIndex <= log.commitIndex) {
    acknowledge(core, from, log.commitIndex);
    return;
  }
  // The snapshot may be from the current term and is written separately from the hard state, so the term must be
  // persisted first. The leader will repeat the offer.
  if (hardStateIsPending(core)) return;
  core.effects.wantSnapshot = { from, index: snapshotIndex, term: snapshotTerm };
}

/**
 * Installs and acknowledges a fetched snapshot once it is durable. It replaces the whole log, or the matching prefix.
 */
export function handleSnapshotReceived(core: Core, snapshot: SnapshotReceived): void {
  const { log } = core;
  const { index, term } = snapshot;
  handleSnapshotStored(core, index, term);
  if (index > log.commitIndex) installReceivedSnapshot(core, snapshot);
  if (core.leader !== NO_NODE && core.leader !== core.id) acknowledge(core, core.leader, log.commitIndex);
}

function installReceivedSnapshot(core: Core, snapshot: SnapshotReceived): void {
  const { index, term, configuration, logDigest } = snapshot;
  const resetLog = core.log.termAt(index) !== term;
  if (resetLog) prepareForLogReset(core, snapshot);
  installSnapshot(core, snapshot, configuration, logDigest, resetLog);
  core.effects.install = { index, term, resetLog };
  // The log on disk is reset, so the hard state must be written again as its first record.
  if (resetLog) emitHardState(core, index);
}

/**
 * Steps down before the log is discarded. Discarding is safe: entries after a conflict with a snapshot are uncommitted.
 */
function prepareForLogReset(core: Core, { index, term }: SnapshotPosition): void {
  if (core.leading !== null) {
    throw new RaftkvError(
      'INVARIANT_BROKEN',
      `node ${core.id} is leader but lacks the committed entry ${index}@${term}`,
    );
  }
  // Votes for this node were based on its old log, so it must not use them to win with a different one.
  if (core.role !== 'follower') becomeFollower(core, core.term, NO_NODE);
}

/** Updates each follower's catch-up tracking (§4.2.1). Call on each periodic heartbeat. */
export function tickCatchUps(core: Core, leading: Leadership): void {
  for (const progress of leading.progress.values()) {
    progress.tickCatchUp(core.now, core.log.lastIndex, core.options.electionTimeoutTicks);
  }
}

/** Goes back to probing a follower whose snapshot transfer has stalled, or whose snapshot no longer exists. */
export function handleSnapshotStalled(core: Core, peer: NodeId): void {
  const progress = core.leading?.progress.get(peer);
  if (progress?.state !== 'snapshot') return;
  progress.probeAgain(core.log.snapshotIndex);
  sendAppends(core, peer, progress);
}
