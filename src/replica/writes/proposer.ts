import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import { readBatchHeader, registrationBatch } from '../../kv/operations/batch.ts';
import type { ApplyOutcome } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { type Entry, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { sendMessage } from '../peers/wire.ts';
import type { OwnBatch } from './own-batch.ts';
import type { ProposalQueue } from './proposal-queue.ts';
import type { WritePath } from './write-path.ts';

type Session =
  | { readonly kind: 'none'; readonly registerAtMs: number }
  /** The leader was sent the registration. */
  | { readonly kind: 'registering' }
  | OpenSession;

interface OpenSession {
  readonly kind: 'open';
  readonly id: number;
  /** The present leader was sent every batch up to this sequence. */
  sentUpTo: number;
  /** No batch after this one has reached a log. */
  everSentUpTo: number;
}

/**
 * Has each batch of `WritePath` applied exactly once, as long as this process runs (§6.3; docs/why/raft.md, "Why a
 * write takes effect once").
 *
 * - *At most once:* this process registers a session and numbers its batches within it. The state machine applies a
 *   batch only if it has the next number of a session that has not ended (`kv/sessions.ts`), so copies have no effect.
 * - *At least once:* all batches that are not applied are sent again, in order, to the leader of a new term, over a new
 *   link to the leader, and in a new session. Nothing else can lose one: a link delivers everything in order or breaks,
 *   and a leader that drops what it has received never leads in the same term again.
 */
export class Proposer extends Component {
  readonly #writes: WritePath;
  /** Gets the batches while this node leads. */
  readonly #proposals: Pick<ProposalQueue, 'add'>;
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  #session: Session = { kind: 'none', registerAtMs: 0 };
  /** To whom batches were sent last, and in which term. */
  #leader: NodeId = NO_NODE;
  #term = 0;

  constructor(parts: Parts, loop: Loop, writes: WritePath, proposals: Pick<ProposalQueue, 'add'>) {
    super(parts, loop);
    this.#writes = writes;
    this.#proposals = proposals;
  }

  /** Null while there is no session. */
  get sessionId(): number | null {
    return this.#session.kind === 'open' ? this.#session.id : null;
  }

  /** Only a member with rights registers a session, and proposes in it. */
  get #hasRights(): boolean {
    return this.core.rights.lifecycle === 'normal';
  }

  override isWaiting(): boolean {
    return this.#hasRights && this.#session.kind !== 'open';
  }

  /** Sends the leader what it lacks, as far as the link takes it. */
  override endTurn(nowMs: number): void {
    const { leader, term } = this.core;
    if (leader === NO_NODE || !this.#hasRights) return;
    // The same leader may be lost and found again within a term. It still has what it was sent.
    if (leader !== this.#leader || term !== this.#term) this.#sendAllAgain();
    this.#leader = leader;
    this.#term = term;
    if (this.#session.kind === 'open') this.#sendBatches(this.#session);
    else if (this.#session.kind === 'none' && nowMs >= this.#session.registerAtMs) this.#register();
  }

  override linkUp(peer: NodeId): void {
    if (peer === this.#leader) this.#sendAllAgain();
  }

  #sendAllAgain(): void {
    if (this.#session.kind === 'open') this.#session.sentUpTo = 0;
    else if (this.#session.kind === 'registering') this.#session = { kind: 'none', registerAtMs: 0 };
  }

  #register(): void {
    const { nodeId, incarnation } = this.parts;
    if (this.#send(registrationBatch(ENTRY_HEADER_BYTES, nodeId, incarnation))) this.#session = { kind: 'registering' };
  }

  #sendBatches(session: OpenSession): void {
    let sequence = Math.max(session.sentUpTo + 1, this.#writes.oldestSequence);
    while (this.#writes.batchNumbered(sequence)?.send(session.id, sequence, this.#send)) session.sentUpTo = sequence++;
    session.everSentUpTo = Math.max(session.everSentUpTo, session.sentUpTo);
  }

  /** Returns false if the link takes no more now. */
  readonly #send = (bytes: Buffer): boolean => {
    const proposal = { kind: 'proposal', term: this.#term, bytes } as const;
    if (this.#leader !== this.parts.nodeId) return sendMessage(this.parts, this.#leader, proposal);
    this.#proposals.add(this.#leader, proposal);
    return true;
  };

  /** `entry` is about to be applied. Returns the batch that gets its results, if this process has proposed it. */
  beginApplying(entry: Entry): OwnBatch | null {
    const session = this.#session;
    if (entry.kind !== 'data' || session.kind !== 'open') return null;
    const { proposer, sessionId, sequence } = readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES);
    const isNext = sequence === this.#writes.oldestSequence;
    if (proposer !== this.parts.nodeId || sessionId !== session.id || !isNext) return null;
    // Without TLS, another process can write under the id of this node, and use up a number of its session.
    session.everSentUpTo = Math.max(session.everSentUpTo, sequence);
    const batch = this.#writes.batchNumbered(sequence) ?? null;
    if (batch === null) this.#writes.removeUpTo(sequence);
    return batch;
  }

  /** `entry` is applied. `own` is what `beginApplying` has returned for it. */
  endApplying(entry: Entry, own: OwnBatch | null, outcome: ApplyOutcome): void {
    const { nodeId, metrics } = this.parts;
    if (outcome === 'registered' && readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES).proposer === nodeId)
      this.#adoptSession();
    const session = this.#session;
    if (own === null || session.kind !== 'open') return;
    const sequence = this.#writes.oldestSequence;
    // `aboveLevel` is no fault of this node: without TLS, another process can write such a batch under its id.
    if (outcome !== 'applied' && outcome !== 'aboveLevel') {
      const batch = `batch ${sequence} of this node, session ${session.id},`;
      throw new RaftkvError('INVARIANT_BROKEN', `${batch} was not applied: ${outcome}`);
    }
    metrics.clientBatchApplied(own.acceptedAtMs, own.answered, entry.bytes.length);
    this.#writes.removeUpTo(sequence);
  }

  /**
   * If the snapshot still has the session of this process, the batches up to its last sequence took effect, but their
   * results are lost. Otherwise the session ended in entries that this node has not seen, and any batch that was sent
   * may have taken effect before. In both cases these batches must not be proposed again.
   */
  override snapshotInstalled(): void {
    const { stateMachine, nodeId, metrics } = this.parts;
    const row = stateMachine.session(nodeId);
    const session = this.#session;
    if (row !== undefined && session.kind === 'open') {
      const overtakenUpTo = row.sessionId === session.id ? row.lastSequence : session.everSentUpTo;
      metrics.writesOvertaken += this.#writes.removeUpTo(overtakenUpTo);
    }
    this.#adoptSession();
  }

  /**
   * Goes by this node's row in the session table, which names the incarnation that has registered last
   * (docs/why/raft.md, "A session begins with an entry of the log"). If that is another one, two processes may run as
   * this node. Then this one registers again after a pause, so that each has the session for a while, and the log does
   * not fill with registrations.
   */
  #adoptSession(): void {
    const { stateMachine, nodeId, incarnation, clock, timing } = this.parts;
    const row = stateMachine.session(nodeId);
    const before = this.#session;
    if (row === undefined || row.sessionId === this.sessionId) return;
    if (before.kind === 'open') this.#rateLimitedLog.warn('session', superseded(nodeId), { sessionId: before.id });
    if (row.incarnation === incarnation) {
      this.#writes.numberFrom(row.lastSequence + 1);
      this.#session = { kind: 'open', id: row.sessionId, sentUpTo: 0, everSentUpTo: 0 };
    } else if (before.kind !== 'none') {
      this.#session = { kind: 'none', registerAtMs: clock.monotonicMs() + timing.electionTimeoutMs };
    }
  }
}

function superseded(nodeId: number): RaftkvError {
  return new RaftkvError(
    'PEER_CLONED',
    `another process registered a session as node ${nodeId}; this one registers again`,
    'A process that has just ended may have left this behind. If it repeats, two processes run under this node id: stop one of them.',
  );
}
