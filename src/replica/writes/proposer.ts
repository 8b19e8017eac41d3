import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import { readBatchHeader, registrationBatch } from '../../kv/operations/batch.ts';
import type { ApplyOutcome } from '../../kv/operations/operations.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { type Entry, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component, NEVER } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { sendMessage } from '../peers/wire.ts';
import type { OwnBatch } from './own-batch.ts';
import type { ProposalQueue } from './proposal-queue.ts';
import type { SessionQueue } from './session-queue.ts';

/**
 * Sends the batches of a `SessionQueue` to the leader, and tells the queue what the log shows of them.
 *
 * All are sent again to the leader of a new term, and over a new link to the leader. Nothing else can lose one: a link
 * delivers everything in order or breaks, and a leader that drops what it has received never leads in that term again.
 */
export class Proposer extends Component {
  readonly #batches: SessionQueue;
  /** Gets the batches while this node leads. */
  readonly #proposals: Pick<ProposalQueue, 'add'>;
  readonly #rateLimitedLog = createRateLimitedLog(this.parts.clock, this.parts.logger);
  /** To whom batches were sent last, and in which term. */
  #leader: NodeId = NO_NODE;
  #term = 0;

  constructor(parts: Parts, loop: Loop, batches: SessionQueue, proposals: Pick<ProposalQueue, 'add'>) {
    super(parts, loop);
    this.#batches = batches;
    this.#proposals = proposals;
  }

  /** The end of the pause before it registers again. After that, `sendToLeader` tries in each turn. */
  override deadlineMs(): number {
    const { registerAtMs } = this.#batches;
    return registerAtMs !== null && registerAtMs > this.parts.clock.monotonicMs() ? registerAtMs : NEVER;
  }

  /** Sends the leader what it lacks, as far as the link takes it. The rest follows in a later turn. */
  sendToLeader(nowMs: number): void {
    const { leader, term, rights } = this.core;
    // Only a member with rights registers a session, and proposes in it.
    if (leader === NO_NODE || rights.lifecycle !== 'normal') return;
    // The same leader may be lost and found again within a term. It still has what it was sent.
    if (leader !== this.#leader || term !== this.#term) this.#batches.sendAllAgain();
    this.#leader = leader;
    this.#term = term;
    this.#batches.register(nowMs, this.#sendRegistration);
    this.#batches.sendNew(this.#send);
  }

  override linkUp(peer: NodeId): void {
    if (peer === this.#leader) this.#batches.sendAllAgain();
  }

  readonly #sendRegistration = (): boolean =>
    this.#send(registrationBatch(ENTRY_HEADER_BYTES, this.parts.nodeId, this.parts.incarnation));

  /** Returns false if the link takes no more now. */
  readonly #send = (bytes: Buffer): boolean => {
    const proposal = { kind: 'proposal', term: this.#term, bytes } as const;
    if (this.#leader !== this.parts.nodeId) return sendMessage(this.parts, this.#leader, proposal);
    this.#proposals.add(this.#leader, proposal);
    return true;
  };

  /** `entry` is about to be applied. Returns the batch that gets its results, if this process has proposed it. */
  beginApplying(entry: Entry): OwnBatch | null {
    if (entry.kind !== 'data') return null;
    const { proposer, sessionId, sequence } = readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES);
    return proposer === this.parts.nodeId ? this.#batches.beginApplying(sessionId, sequence) : null;
  }

  /** `entry` is applied. `own` is what `beginApplying` has returned for it. */
  endApplying(entry: Entry, own: OwnBatch | null, outcome: ApplyOutcome): void {
    const { nodeId, metrics } = this.parts;
    if (outcome === 'registered' && readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES).proposer === nodeId)
      this.#adoptSession();
    if (own === null) return;
    // `aboveLevel` is no fault of this node: without TLS, another process can write such a batch under its id.
    if (outcome !== 'applied' && outcome !== 'aboveLevel') {
      const batch = `the batch of this node in entry ${entry.index}, session ${this.#batches.sessionId},`;
      throw new RaftkvError('INVARIANT_BROKEN', `${batch} was not applied: ${outcome}`);
    }
    metrics.clientBatchApplied(own.acceptedAtMs, own.answered, entry.bytes.length);
    this.#batches.endApplying();
  }

  override snapshotInstalled(): void {
    const { stateMachine, nodeId, metrics } = this.parts;
    const row = stateMachine.session(nodeId);
    if (row !== undefined) metrics.writesOvertaken += this.#batches.dropCoveredBySnapshot(row);
    this.#adoptSession();
  }

  /**
   * This node's row in the session table names the incarnation that has registered last. If that is another one, two
   * processes may run as this node. Then this one registers again after a pause, so that each has the session for a
   * while, and the log does not fill with registrations.
   */
  #adoptSession(): void {
    const { stateMachine, nodeId, incarnation, clock, timing } = this.parts;
    const row = stateMachine.session(nodeId);
    const { sessionId } = this.#batches;
    if (row === undefined || row.sessionId === sessionId) return;
    if (sessionId !== null) this.#rateLimitedLog.warn('session', superseded(nodeId), { sessionId });
    this.#batches.adopt(row, row.incarnation === incarnation, clock.monotonicMs() + timing.electionTimeoutMs);
  }
}

function superseded(nodeId: number): RaftkvError {
  return new RaftkvError(
    'PEER_CLONED',
    `another process registered a session as node ${nodeId}; this one registers again`,
    'A process that has just ended may have left this behind. If it repeats, two processes run under this node id: stop one of them.',
  );
}
