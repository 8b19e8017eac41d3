import { type ErrorCode, RaftkvError } from '../../base/errors.ts';
import { detailOf } from '../../raft/state/configuration.ts';
import type { CoreView } from '../../raft/state/core-view.ts';
import { type MemberRefusal, NO_NODE, type NodeAddress, type NodeId } from '../../raft/state/types.ts';
import type { Loop } from '../node-loop.ts';
import type { AbortReason, PendingRequest } from '../pending-requests.ts';

/**
 * What operators ask, and only the leader answers: changes of members, checks of the states, and a higher level. Any
 * other node refuses with `NotLeaderError`, which says who leads and where.
 */

/** The leader, as a node that does not lead knows it. */
export interface LeaderHint {
  readonly id: NodeId;
  /** Its address in the newest configuration of this node's log; null if that has none. */
  readonly address: NodeAddress | null;
}

/** This node does not lead, so it did nothing: the request belongs to `leader`. */
export class NotLeaderError extends RaftkvError {
  /** Null if no leader is known. */
  readonly leader: LeaderHint | null;

  constructor({ id, leader, configurations }: Pick<CoreView, 'id' | 'leader' | 'configurations'>) {
    const isKnown = leader !== NO_NODE;
    const message = isKnown ? `node ${id} is not the leader; node ${leader} is` : 'no leader is known';
    super('NOT_LEADER', message, isKnown ? `Ask node ${leader}.` : 'Try again in a moment.');
    const detail = detailOf(configurations.current, leader);
    this.leader = isKnown ? { id: leader, address: detail?.address ?? null } : null;
  }
}

/** @throws NotLeaderError if this node does not lead */
export function assertLeader({ core }: Loop): void {
  if (core.leading === null) throw new NotLeaderError(core);
}

/** `BUSY`: too many other requests wait, so this one was not begun. */
export type Refusal = MemberRefusal | AbortReason | 'BUSY';

/** A request that was refused. Programs decide by `refusal`, whatever the message says. */
export class RefusedError extends RaftkvError {
  readonly refusal: Refusal;

  constructor(code: ErrorCode, refusal: Refusal, message: string, remedy: string) {
    super(code, message, remedy);
    this.refusal = refusal;
  }
}

interface LeaderRequest<T> extends Pick<PendingRequest<T>, 'poll'> {
  readonly timeoutMs: number;
  /** Gives the core its input. Runs within the loop. */
  readonly start: () => void;
  /** Returns or throws what the operator is told then; `text` says why. */
  readonly onAbort: (reason: AbortReason | 'BUSY', text: string) => T;
}

/**
 * Begins what an operator asks for, and resolves with its outcome.
 * @throws NotLeaderError if this node does not lead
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
    onAbort: (reason) => onAbort(reason, `${reasons[reason]}; whether the change takes place is unknown`),
  });
}
