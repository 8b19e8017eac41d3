import type { Clock } from '../../base/clock.ts';
import type { ReadCompletion, Replica, ReplicaStatus } from '../../replica/replica.ts';
import { notConnected } from '../../transport/link-problems.ts';

/** Whether this node can serve now, and if not, why. `reason` is empty if it can. */
export interface Readiness {
  readonly ready: boolean;
  readonly reason: string;
}

export interface ReadinessWatch {
  /** As far as this node knows by itself. */
  current(): Readiness;
  /** Has the cluster confirm it: a node that was paused, or that is cut off, does not know that yet. */
  confirm(): Promise<Readiness>;
}

/** Below the second after which probes give up. */
const CONFIRM_MS_MAX = 500;

const READY: Readiness = { ready: true, reason: '' };
/** A committed change of members removes this node. */
const LEAVING = notReady('this node is being removed from the cluster');
const MB = 1_000_000;

/** There is no replica yet. `readBytes`: what has been read of the log and the snapshot. */
export function recovering(readBytes: () => number): ReadinessWatch {
  const current = () => notReady(`recovering the log: it has read ${(readBytes() / MB).toFixed(1)} MB`);
  return { current, confirm: async () => current() };
}

export const STOPPING = always(notReady('stopping'));

/** `isLeaving`: whether a committed change of members removes this node. */
export function unlessLeaving(watch: () => ReadinessWatch, isLeaving: () => boolean): ReadinessWatch {
  return {
    current: () => (isLeaving() ? LEAVING : watch().current()),
    confirm: async () => (isLeaving() ? LEAVING : watch().confirm()),
  };
}

/**
 * Watches a fresh replica become able to serve. One linearizable read proves it: it completes once a quorum has
 * confirmed a commit index and this node has applied up to it. `onServing` is called once, at that moment.
 *
 * A node that is to vote is ready only when it does. Otherwise a rolling restart would go on to the next node while the
 * cluster tolerates no failure.
 */
export function watchReadiness(
  replica: Pick<Replica, 'read' | 'status'>,
  clock: Pick<Clock, 'monotonicMs' | 'after'>,
  onServing: () => void,
): ReadinessWatch {
  let hasServed = false;
  const firstRead: ReadCompletion = {
    readable() {
      hasServed = true;
      onServing();
    },
    readFailed(failure) {
      // The replica held the read for a whole request timeout, so asking again at once is no busy loop.
      if (failure === 'timeout') replica.read(firstRead);
    },
  };
  replica.read(firstRead);

  const current = (): Readiness => {
    const status = replica.status();
    if (hasServed && status.leader !== 0 && status.catchingUp === '') return READY;
    return notReady(notReadyReason(status));
  };
  /** Whether the cluster confirms a read in time. The answer may also be from before a pause of this process. */
  const confirmWithRead = () =>
    new Promise<boolean>((resolve) => {
      const startMs = clock.monotonicMs();
      const finish = (isConfirmed: boolean) => {
        cancel();
        resolve(isConfirmed && clock.monotonicMs() - startMs <= CONFIRM_MS_MAX);
      };
      const cancel = clock.after(CONFIRM_MS_MAX, () => finish(false));
      replica.read({ readable: () => finish(true), readFailed: () => finish(false) });
    });
  return {
    current,
    async confirm() {
      const before = current();
      if (!before.ready) return before;
      const isConfirmed = await confirmWithRead();
      const after = current();
      return isConfirmed || !after.ready ? after : notReady(describeCatchUp(replica.status()));
    },
  };
}

function notReadyReason(status: ReplicaStatus): string {
  const { healthProblem, catchingUp, leader, nodeId, peersMissing } = status;
  // The replica knows better than any guess from here.
  if (healthProblem !== '') return healthProblem;
  // A newcomer learns from its snapshot that it is a member. And on a line that is full with one, heartbeats come late.
  if (catchingUp !== '' && peersMissing.length === 0) return describeCatchUp(status);
  if (isWaitingToBeAdded(status))
    return `this node is not a member of the cluster; to add it: raftkv member add ${nodeId}`;
  if (leader !== 0) return describeCatchUp(status);
  return peersMissing.length === 0 ? 'no leader' : `no leader; ${notConnected(peersMissing)}`;
}

function describeCatchUp({ catchingUp, appliedIndex, commitIndex, lastLogIndex }: ReplicaStatus): string {
  const lastKnownIndex = Math.max(commitIndex, lastLogIndex);
  const parts = catchingUp === '' ? [] : [catchingUp];
  if (appliedIndex < lastKnownIndex) parts.push(`it has applied ${appliedIndex} of ${lastKnownIndex} log entries`);
  if (parts.length === 0) parts.push('no majority confirms yet that it has all that is committed');
  return `catching up: ${parts.join('; ')}`;
}

/** A newcomer that was not added to the cluster yet. */
function isWaitingToBeAdded({ lifecycle, nodeId, voters, learners }: ReplicaStatus): boolean {
  return lifecycle === 'recovering' && !voters.includes(nodeId) && !learners.includes(nodeId);
}

function notReady(reason: string): Readiness {
  return { ready: false, reason };
}

/** What does not depend on a replica. */
export function always(readiness: Readiness): ReadinessWatch {
  return { current: () => readiness, confirm: async () => readiness };
}
