import { type Cause, describeNotAdded } from '../../base/cause.ts';
import type { Clock } from '../../base/clock.ts';
import { baseLevel } from '../../base/versions.ts';
import type { ReadCompletion, Replica, ReplicaStatus } from '../../replica/replica.ts';
import { describeMissingPeers, isRefusedAsUnknown } from '../../transport/connection-problems.ts';

/** Decides whether this node is ready to serve requests, for `/readyz` and `/status`, and explains why if it is not. */

/** Whether this node can serve requests now. `reason` explains why not, and is empty if the node is ready. */
export interface Readiness {
  readonly ready: boolean;
  readonly reason: string;
  /** Absent if the node is ready. */
  readonly reasonCode?: Cause['code'];
}

export interface ReadinessWatch {
  /** Returns readiness based on local state only. */
  current(): Readiness;
  /** Confirms readiness with a quorum, because a node that was paused or is partitioned may not have noticed yet. */
  confirm(): Promise<Readiness>;
}

/** Timeout for confirming readiness with a quorum. Shorter than the typical probe timeout of one second. */
const QUORUM_CONFIRM_TIMEOUT_MS = 500;
/** How often a node that has caught up checks whether the cluster has reached the base level. */
const LEVEL_POLL_MS = 50;

const READY: Readiness = { ready: true, reason: '' };
/** Reported once a committed membership change removes this node. */
const NOT_READY_BEING_REMOVED = notReady('leaving', 'this node is being removed from the cluster');
const MB = 1_000_000;

/**
 * Readiness during startup, before the replica exists. `readBytes` returns how much of the log and snapshot has been
 * read so far.
 */
export function recoveryReadiness(readBytes: () => number): ReadinessWatch {
  const current = () => notReady('loadingLog', `recovering the log: it has read ${(readBytes() / MB).toFixed(1)} MB`);
  return { current, confirm: async () => current() };
}

export const STOPPING_READINESS = fixedReadiness(notReady('stopping', 'stopping'));

/**
 * Wraps `watch` to report not ready while `isLeaving` is true, that is, once a committed membership change removes this
 * node.
 */
export function notReadyWhileLeaving(watch: () => ReadinessWatch, isLeaving: () => boolean): ReadinessWatch {
  return {
    current: () => (isLeaving() ? NOT_READY_BEING_REMOVED : watch().current()),
    confirm: async () => (isLeaving() ? NOT_READY_BEING_REMOVED : watch().confirm()),
  };
}

/**
 * Tracks the readiness of a newly started replica. The first successful linearizable read proves that it can serve: the
 * read completes only after a quorum has confirmed a commit index and this node has applied up to that index.
 * `onServing` is called once, at that point, or on old data as soon as the cluster has reached the base level.
 *
 * A node that is meant to be a voter is not ready until it can vote. Otherwise a rolling restart would move on to the
 * next node while the cluster cannot tolerate a failure.
 */
export function watchReadiness(
  replica: Pick<Replica, 'read' | 'status'>,
  clock: Pick<Clock, 'monotonicMs' | 'after'>,
  onServing: () => void,
): ReadinessWatch {
  let hasServed = false;
  const firstRead: ReadCompletion = {
    onReadReady() {
      if (isWaitingForBaseLevel(replica.status())) {
        clock.after(LEVEL_POLL_MS, () => replica.read(firstRead));
        return;
      }
      hasServed = true;
      onServing();
    },
    onReadFailed(failure) {
      // The read already waited for a full request timeout, so retrying immediately is not a busy loop.
      if (failure === 'timeout') replica.read(firstRead);
    },
  };
  replica.read(firstRead);

  const current = (): Readiness => {
    const status = replica.status();
    if (hasServed && status.leader !== 0 && status.catchingUp === '' && !isWaitingForBaseLevel(status)) return READY;
    return findReason(status);
  };
  /**
   * Resolves with whether a linearizable read succeeds within `QUORUM_CONFIRM_TIMEOUT_MS`. Elapsed time is checked too,
   * because the confirmation could date from before a pause of this process.
   */
  const confirmWithRead = () =>
    new Promise<boolean>((resolve) => {
      const startMs = clock.monotonicMs();
      const finish = (isConfirmed: boolean) => {
        cancel();
        resolve(isConfirmed && clock.monotonicMs() - startMs <= QUORUM_CONFIRM_TIMEOUT_MS);
      };
      const cancel = clock.after(QUORUM_CONFIRM_TIMEOUT_MS, () => finish(false));
      replica.read({ onReadReady: () => finish(true), onReadFailed: () => finish(false) });
    });
  return {
    current,
    async confirm() {
      const before = current();
      if (!before.ready) return before;
      const isConfirmed = await confirmWithRead();
      const after = current();
      return isConfirmed || !after.ready ? after : describeCatchUp(replica.status());
    },
  };
}

/** With full disks the level cannot rise, but reads are served, and writes are refused at any level. */
function isWaitingForBaseLevel({ level, refusesWrites }: ReplicaStatus): boolean {
  return level < baseLevel() && !refusesWrites;
}

function findReason(status: ReplicaStatus): Readiness {
  const { healthProblem, healthProblemCode, catchingUp, leader, nodeId, peersMissing } = status;
  // Prefer the replica's own diagnosis to the guesses below.
  if (healthProblem !== '') return notReady(healthProblemCode, healthProblem);
  // Report catch-up first: a new node only learns that it is a member from its snapshot, and a snapshot transfer that
  // saturates the network delays heartbeats, so the leader may appear to be missing.
  if (catchingUp !== '' && peersMissing.length === 0) return describeCatchUp(status);
  if (leader !== 0) return describeCatchUp(status);
  if (isWaitingToBeAdded(status)) return notReady('notAdded', describeNotAdded('this node', nodeId, true));
  const code = peersMissing.some(isRefusedAsUnknown) ? 'unknownToPeers' : 'noLeader';
  return notReady(code, peersMissing.length === 0 ? 'no leader' : `no leader; ${describeMissingPeers(peersMissing)}`);
}

function describeCatchUp({ catchingUp, appliedIndex, commitIndex, lastLogIndex }: ReplicaStatus): Readiness {
  const lastKnownIndex = Math.max(commitIndex, lastLogIndex);
  const parts = catchingUp === '' ? [] : [catchingUp];
  if (appliedIndex < lastKnownIndex) parts.push(`it has applied ${appliedIndex} of ${lastKnownIndex} log entries`);
  if (parts.length === 0) parts.push('no majority has confirmed yet that it has all committed entries');
  return notReady('catchingUp', `catching up: ${parts.join('; ')}`);
}

/** Whether this is a new node that has not been added yet. One that knows no voters may be a member that lost data. */
function isWaitingToBeAdded({ lifecycle, nodeId, voters, learners }: ReplicaStatus): boolean {
  return lifecycle === 'recovering' && voters.length > 0 && !voters.includes(nodeId) && !learners.includes(nodeId);
}

function notReady(reasonCode: Cause['code'], reason: string): Readiness {
  return { ready: false, reason, reasonCode };
}

/** Returns a watch that always reports the given readiness. */
export function fixedReadiness(readiness: Readiness): ReadinessWatch {
  return { current: () => readiness, confirm: async () => readiness };
}
