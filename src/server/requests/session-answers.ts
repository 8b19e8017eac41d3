import { Op, type SessionRefusal } from '../../kv/operations/operations.ts';
import {
  NOTICE_PROMISED,
  OK,
  OUT_OF_ORDER,
  READ_TIMED_OUT,
  SESSION_ENDED,
  SESSION_MOVED,
  SESSIONS_NOT_READY,
  TOO_MANY_SESSIONS,
} from '../../memcached/replies.ts';
import type { Replica } from '../../replica/replica.ts';
import type { AnswerContext, Slot } from './slots.ts';

/** Why a write was not applied in the session of its client, or why there is no session. */
export const SESSION_REFUSALS: Readonly<Record<SessionRefusal, Buffer>> = {
  sessionEnded: SESSION_ENDED,
  sessionMoved: SESSION_MOVED,
  outOfOrder: OUT_OF_ORDER,
  tooManySessions: TOO_MANY_SESSIONS,
};

/** The first digits of the cluster id, so that no session of another history can be taken for one of this. */
const HISTORY_DIGITS = 8;

export function historyOf(clusterId: string): string {
  return clusterId.slice(0, HISTORY_DIGITS);
}

/** The reply to `mn notice`. It names the cluster, so that a client notices nodes of different ones. */
export function noticePromised(replica: Pick<Replica, 'status'>): Buffer {
  const history = historyOf(replica.status().clusterId);
  return history === '' ? NOTICE_PROMISED : Buffer.from(`MN ${history}\r\n`);
}

/**
 * Writes the reply to a `session` that has begun, goes on or has ended, or can't while the cluster has none. From now
 * on its writes may come over this connection.
 */
export function writeSession(slot: Slot, context: AnswerContext): void {
  const { output, replica } = context;
  if (slot.reply === SESSIONS_NOT_READY) {
    output.bytes(replica.mayPropose(Op.beginSession) ? READ_TIMED_OUT : slot.reply);
    return;
  }
  if (slot.detail?.kind !== 'session') {
    context.session.end();
    output.bytes(OK);
    return;
  }
  const { sessionId, epoch, last } = slot.detail;
  context.session.goOn(sessionId, epoch);
  output.latin1(`OK ${historyOf(replica.status().clusterId)}-${sessionId} ${last}\r\n`);
}
