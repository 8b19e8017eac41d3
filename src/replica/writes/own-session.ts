import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog, type RateLimitedLog } from '../../base/logger.ts';
import { registrationBatch } from '../../kv/operations/batch.ts';
import type { SessionProgress } from '../../kv/sessions.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import type { Parts } from '../parts.ts';

/** The session id while there is no session. */
export const NO_SESSION = 0;

type State =
  /** To be registered at this time or later. */
  | { readonly kind: 'none'; readonly registerAtMs: number }
  /** The leader has been sent the registration. */
  | { readonly kind: 'registering' }
  | { readonly kind: 'open'; readonly id: number };

/**
 * The session in which this incarnation of the node proposes its batches. It begins when the registration of the
 * incarnation is applied. Another incarnation of this node may end it (docs/why/raft.md, "A session begins with an
 * entry of the log").
 */
export class OwnSession {
  readonly #parts: Parts;
  readonly #rateLimitedLog: RateLimitedLog;
  #state: State = { kind: 'none', registerAtMs: 0 };

  constructor(parts: Parts) {
    this.#parts = parts;
    this.#rateLimitedLog = createRateLimitedLog(parts.clock, parts.logger);
  }

  /** The id of the session, or `NO_SESSION`. */
  get id(): number {
    return this.#state.kind === 'open' ? this.#state.id : NO_SESSION;
  }

  /** Gives the registration to `send` if it is due. That returns false if it has no room for it. */
  register(nowMs: number, send: (bytes: Buffer) => boolean): void {
    if (this.#state.kind !== 'none' || nowMs < this.#state.registerAtMs) return;
    const { nodeId, incarnation } = this.#parts;
    if (send(registrationBatch(ENTRY_HEADER_BYTES, nodeId, incarnation))) this.#state = { kind: 'registering' };
  }

  /** What the leader was sent may be lost. */
  registerAgain(): void {
    if (this.#state.kind === 'registering') this.#state = { kind: 'none', registerAtMs: 0 };
  }

  /**
   * Follows this node's row in the session table, which names the incarnation that has registered last. What this
   * incarnation does depends on the session that it had before, and on the one that it has now:
   *
   *   before     now
   *   none       its own      proposes all batches in it
   *   its own    none         another process runs as this node: registers again after a pause
   *   none       none         another one was faster: the same
   *   its own    a later one  both happened in the entries that a snapshot stands for: proposes all batches again
   *
   * With the pause, each of two processes has the session for a while, and the log does not fill with registrations.
   * Returns whether this incarnation has a new session.
   */
  follow(row: SessionProgress): boolean {
    const before = this.id;
    const isOwn = row.incarnation === this.#parts.incarnation;
    if (isOwn && row.sessionId === before) return false;
    this.#state = isOwn ? { kind: 'open', id: row.sessionId } : this.#registerLater();
    if (before !== NO_SESSION)
      this.#rateLimitedLog.warn('session', superseded(this.#parts.nodeId), { sessionId: before });
    return isOwn;
  }

  #registerLater(): State {
    const { clock, timing } = this.#parts;
    const registerAtMs = clock.monotonicMs() + timing.electionTimeoutMs;
    const isSooner = this.#state.kind === 'none' && this.#state.registerAtMs < registerAtMs;
    return isSooner ? this.#state : { kind: 'none', registerAtMs };
  }
}

function superseded(nodeId: number): RaftkvError {
  return new RaftkvError(
    'PEER_CLONED',
    `another process registered a session as node ${nodeId}; this one registers again`,
    'A process that has just ended may have left this behind. If it repeats, two processes run under this node id: stop one of them.',
  );
}
