import { RaftkvError } from '../base/errors.ts';
import { isIneligible } from './eligibility.ts';
import { findMemberDetail, isMember, members } from './state/configuration.ts';
import type { Core } from './state/core.ts';
import { type Configuration, NO_NODE, type NodeId, type Role } from './state/types.ts';

/**
 * Invariants of a single Raft node, for one state and across a step. The simulator and unit tests check them after
 * every step; production nodes do not.
 */
export interface CoreSummary {
  readonly term: number;
  readonly vote: NodeId;
  readonly role: Role;
  readonly leader: NodeId;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly commitIndex: number;
  readonly commitTerm: number;
  readonly appliedIndex: number;
  readonly snapshotIndex: number;
  readonly newestSnapshot: number;
  readonly round: number;
  readonly configuration: Configuration;
}

/** Captures the state before a step, for `checkStep` to compare against. */
export function summarize(core: Core): CoreSummary {
  const { term, vote, role, leader, log, round, configurations } = core;
  return {
    term,
    vote,
    role,
    leader,
    lastIndex: log.lastIndex,
    lastTerm: log.lastTerm,
    commitIndex: log.commitIndex,
    commitTerm: log.termAt(log.commitIndex),
    appliedIndex: log.appliedIndex,
    snapshotIndex: log.snapshotIndex,
    newestSnapshot: core.snapshot?.index ?? 0,
    round,
    configuration: configurations.current,
  };
}

/**
 * Checks a node's state: the ordering of its log indexes, the consistency of its role, and a leader's follower
 * progress.
 * @throws RaftkvError INVARIANT_BROKEN naming the violated invariant.
 */
export function checkCore(core: Core): void {
  const { log, role, leading } = core;
  assertInvariant(log.snapshotIndex <= log.appliedIndex, core, 'has applied every compacted entry');
  assertInvariant(log.snapshotIndex <= log.persistedIndex, core, 'has persisted every compacted entry');
  assertInvariant(log.snapshotIndex < log.firstCachedIndex, core, 'caches no compacted entries');
  assertInvariant(log.snapshotIndex <= (core.snapshot?.index ?? 0), core, 'has a snapshot of every compacted entry');
  assertInvariant((core.snapshot?.index ?? 0) <= log.commitIndex, core, 'snapshots only committed entries');
  assertInvariant(log.appliedIndex <= log.commitIndex, core, 'applies only committed entries');
  // `commitIndex` may exceed `persistedIndex`: followers can commit an entry before this node persists it (§10.2.1).
  assertInvariant(log.commitIndex <= log.lastIndex, core, 'commits only entries in its log');
  assertInvariant(log.persistedIndex <= log.lastIndex, core, 'persists only entries in its log');
  // Every entry must be in memory or on disk, or it could never be sent to a slow follower.
  assertInvariant(log.firstCachedIndex <= log.persistedIndex + 1, core, 'evicts only persisted entries');
  assertInvariant(log.lastTerm <= core.term, core, 'has no entry from a future term');
  assertInvariant((role === 'leader') === (leading !== null), core, 'has leader state exactly while it leads');
  assertInvariant(role !== 'leader' || core.leader === core.id, core, 'records itself as leader while it leads');
  assertInvariant(role === 'leader' || core.leader !== core.id, core, 'records itself as leader only while it leads');
  // Otherwise it could count its own vote and also vote for another candidate, giving a term two leaders (§3.4).
  assertInvariant(role !== 'candidate' || core.vote === core.id, core, 'votes for itself while it campaigns');
  assertInvariant(role !== 'leader' || core.vote === core.id, core, 'leads only with its own vote');
  checkConfigurations(core);
  if (leading === null) return;
  // Without the no-op, entries from earlier terms could stay uncommitted until the next write (§3.6.2).
  assertInvariant(log.lastTerm === core.term, core, 'starts its term with a no-op', 'progress');
  for (const [peer, progress] of leading.progress) {
    // Entries between the two indexes are in flight or unsent. An acknowledgment that advanced only one index would
    // make the leader resend entries forever, or skip some.
    assertInvariant(
      progress.matchIndex < progress.nextIndex,
      core,
      `sends node ${peer} nothing that it has acknowledged`,
    );
    assertInvariant(progress.matchIndex <= log.lastIndex, core, `has every entry that node ${peer} acknowledged`);
    const { state, pendingSnapshot, nextIndex } = progress;
    assertInvariant(
      (state === 'snapshot') === pendingSnapshot > 0,
      core,
      `has a pending snapshot for node ${peer} exactly in the snapshot state`,
    );
    // If the log were compacted further, the follower would need a newer snapshot and never catch up (consul 9609).
    assertInvariant(
      progress.retainLogAfter >= log.snapshotIndex,
      core,
      `keeps the log that node ${peer} needs after its snapshot`,
      'progress',
    );
    if (state === 'snapshot') {
      assertInvariant(nextIndex === pendingSnapshot + 1, core, `resumes node ${peer} after its snapshot`);
      assertInvariant(!progress.canSend, core, `sends node ${peer} nothing but its snapshot`);
    }
    assertInvariant(nextIndex <= log.lastIndex + 1, core, `keeps the nextIndex of node ${peer} within its log`);
    // A response to a heartbeat round that has not started would confirm reads that arrive later (§6.4).
    assertInvariant(progress.ackedRound <= core.round, core, `has started every round that node ${peer} acknowledged`);
  }
}

/** Checks the membership invariants (§4): one change at a time, and only eligible nodes campaign or lead. */
function checkConfigurations(core: Core): void {
  const { log, leading } = core;
  const { newest, entries, current } = core.configurations;
  // A configuration takes effect when appended, so it must be dropped when its entry is truncated (openraft 1808).
  assertInvariant(newest.index <= log.lastIndex, core, 'drops truncated configurations');
  assertInvariant(
    entries.every(({ index }, i) => index > (entries[i - 1]?.index ?? -1)),
    core,
    'keeps configurations in index order',
  );
  const committed = entries.findLast(({ index }) => index <= log.commitIndex);
  assertInvariant(
    committed?.index === core.configurations.committed.index,
    core,
    'knows which configuration is committed',
  );
  assertInvariant(core.role === 'follower' || !isIneligible(core), core, 'campaigns and leads only while eligible');
  for (const { configuration } of entries) checkConfiguration(core, configuration);
  if (leading === null) return;
  const own = findMemberDetail(current, core.id);
  assertInvariant(
    own === undefined || own.directoryId === core.eligibility.directoryId,
    core,
    'leads only with its configured directory',
  );
  for (const [id, progress] of leading.progress) {
    const named = findMemberDetail(current, id)?.directoryId ?? progress.configuredDirectoryId;
    assertInvariant(progress.configuredDirectoryId === named, core, `tracks the configured directory of node ${id}`);
  }
  const uncommitted = entries.filter(({ index }) => index > log.commitIndex);
  // With two changes in flight, their majorities might not overlap (§4.1).
  if (log.commitIndex >= leading.firstIndex)
    assertInvariant(uncommitted.length <= 1, core, 'makes one change at a time');
  else assertInvariant(newest.index < leading.firstIndex, core, 'commits in its own term before changing members');
  for (const id of members(current)) {
    assertInvariant(id === core.id || leading.progress.has(id), core, `replicates to member ${id}`);
  }
}

/** Configurations are immutable, so each needs to be checked only once. */
const checkedConfigurations = new WeakSet<Configuration>();

function checkConfiguration(core: Core, configuration: Configuration): void {
  if (checkedConfigurations.has(configuration)) return;
  const { votersOutgoing, learnersNext, learners, voters, details, removed } = configuration;
  const ids = members(configuration);
  assertInvariant(
    details.length === ids.length && details.every(({ id }) => ids.includes(id)),
    core,
    'describes each member',
  );
  assertInvariant(
    !learners.some((id) => voters.includes(id) || votersOutgoing.includes(id)),
    core,
    'has no voter that is also a learner',
  );
  assertInvariant(
    learnersNext.every((id) => votersOutgoing.includes(id)),
    core,
    'lets only outgoing voters become learners',
  );
  // Members refuse connections from removed nodes, so a node that was added back must not be listed as removed.
  assertInvariant(!removed.some((id) => isMember(configuration, id)), core, 'has no member that was removed');
  checkedConfigurations.add(configuration);
}

/**
 * Checks a step: the term, vote, commit index and snapshot never regress, and a leader only appends. These are the
 * properties of Figure 3, as far as a single node can verify them.
 * @throws RaftkvError INVARIANT_BROKEN naming the violated invariant.
 */
export function checkStep(before: CoreSummary, core: Core): void {
  assertInvariant(core.term >= before.term, core, 'never goes back to an earlier term');
  if (core.term === before.term) {
    // Election Safety: a term has at most one leader, because no node votes twice.
    assertInvariant(before.vote === NO_NODE || core.vote === before.vote, core, 'changes no vote within a term');
    assertInvariant(
      before.leader === NO_NODE || core.leader === NO_NODE || core.leader === before.leader,
      core,
      'sees one leader per term',
      'safety',
    );
  }
  // State Machine Safety, as far as one node can verify it: applied entries never change.
  assertInvariant(core.log.commitIndex >= before.commitIndex, core, 'never lowers its commit index');
  assertInvariant(core.log.appliedIndex >= before.appliedIndex, core, 'never lowers its applied index');
  assertInvariant(core.log.snapshotIndex >= before.snapshotIndex, core, 'never undoes a compaction');
  assertInvariant((core.snapshot?.index ?? 0) >= before.newestSnapshot, core, 'never goes back to an older snapshot');
  // If a round number were reused, a late response to the old round would confirm new reads (etcd 20418).
  assertInvariant(core.round >= before.round, core, 'never reuses a heartbeat round');
  const commitTerm = core.log.termAt(before.commitIndex);
  assertInvariant(
    commitTerm === -1 || commitTerm === before.commitTerm,
    core,
    'never changes a committed entry',
    'safety',
  );
  if (before.role === 'leader' && core.role === 'leader' && core.term === before.term) {
    // Leader Append-Only: followers match their logs to the leader's, and would truncate committed entries.
    assertInvariant(core.log.lastIndex >= before.lastIndex, core, 'only appends to its log while it leads', 'safety');
    const lastTerm = core.log.termAt(before.lastIndex);
    assertInvariant(
      lastTerm === -1 || lastTerm === before.lastTerm,
      core,
      'never changes its log while it leads',
      'safety',
    );
  }
}

/** `safety` amounts to a property of the paper's Figure 3. Raft is safe without an invariant of the kind `progress`. */
export type InvariantKind = 'safety' | 'progress' | 'invariant';

export class InvariantError extends RaftkvError {
  readonly kind: InvariantKind;
  /** The message without the node's state. */
  readonly summary: string;

  constructor({ id, role, term, log }: Core, invariant: string, kind: InvariantKind) {
    const summary = `node ${id} violated the invariant that it ${invariant}`;
    super(
      'INVARIANT_BROKEN',
      `${summary}: ${role} of term ${term}, log ` +
        `${log.snapshotIndex} < applied ${log.appliedIndex} ≤ committed ${log.commitIndex} ≤ last ${log.lastIndex}`,
    );
    this.kind = kind;
    this.summary = summary;
  }
}

function assertInvariant(holds: boolean, core: Core, invariant: string, kind: InvariantKind = 'invariant'): void {
  if (!holds) throw new InvariantError(core, invariant, kind);
}
