import { type ErrorCode, RaftkvError } from '../../base/errors.ts';
import { findMemberDetail } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type MemberRefusal, NO_NODE, type NodeAddress, type NodeId } from '../../raft/state/types.ts';
import type { Loop } from '../node-loop.ts';
import type { AbortReason, PendingRequest } from '../pending-requests.ts';

/**
 * Shared handling of admin requests that only the leader can serve: membership changes, consistency checks and cluster
 * level upgrades. Other nodes reject them with `NotLeaderError`, which carries the leader's id and address.
 */

/** The current leader as known to a non-leader, for redirecting a request. */
export interface LeaderHint {
  readonly id: NodeId;
  /** The leader's address in this node's newest configuration, or null if it is not listed there. */
  readonly address: NodeAddress | null;
}

/** The request was not executed because this node is not the leader. The caller should retry at `leader`. */
export class NotLeaderError extends RaftkvError {
  /** Null if no leader is known. */
  readonly leader: LeaderHint | null;

  constructor({ id, leader, configurations }: Pick<CoreView, 'id' | 'leader' | 'configurations'>) {
    const isKnown = leader !== NO_NODE;
    const message = isKnown ? `node ${id} is not the leader; node ${leader} is` : 'no leader is known';
    super('NOT_LEADER', message, isKnown ? `Ask node ${leader}.` : 'Try again in a moment.');
    const detail = findMemberDetail(configurations.current, leader);
    this.leader = isKnown ? { id: leader, address: detail?.address ?? null } : null;
  }
}

/** @throws NotLeaderError if this node is not the leader */
export function assertLeader({ core }: Loop): void {
  if (core.leading === null) throw new NotLeaderError(core);
}

/** Why an admin request failed. `BUSY` means that it was not started because too many requests are pending. */
export type RejectionReason = MemberRefusal | AbortReason | 'BUSY';

/** A rejected admin request. Callers should branch on `refusal`, not on the message text. */
export class RejectedError extends RaftkvError {
  readonly refusal: RejectionReason;

  constructor(code: ErrorCode, refusal: RejectionReason, message: string, remedy: string) {
    super(code, message, remedy);
    this.refusal = refusal;
  }
}

interface LeaderRequest<T> extends Pick<PendingRequest<T>, 'poll'> {
  readonly timeoutMs: number;
  /** Starts the request by stepping the core. Runs inside a loop action. */
  readonly start: () => void;
  /** Returns or throws the result of a request that is aborted before completing. `text` describes the reason. */
  readonly onAbort: (reason: AbortReason | 'BUSY', text: string) => T;
}

/**
 * Starts an admin request on the leader and resolves with its result.
 *
 * @throws NotLeaderError if this node is not the leader
 */
export async function runLeaderRequest<T>(
  loop: Loop,
  { start, poll, timeoutMs, onAbort }: LeaderRequest<T>,
): Promise<T> {
  assertLeader(loop);
  if (loop.pendingRequests.isFull) return onAbort('BUSY', 'too many requests are pending on this node');
  loop.run(start);
  const reasons = { TIMEOUT: `no answer within ${timeoutMs} ms`, STOPPING: 'this node is stopping' };
  return loop.pendingRequests.wait({
    poll,
    timeoutMs,
    onAbort: (reason) => onAbort(reason, `${reasons[reason]}; the outcome of the change is unknown`),
  });
}
