import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import { baseLevel } from '../../base/versions.ts';
import { createRegistrationBatch, readBatchHeader, setBatchSession } from '../../kv/operations/batch.ts';
import type { ApplyOutcome, Item, ResultCode, ResultDetail, ResultSink } from '../../kv/operations/operations.ts';
import type { SessionProgress } from '../../kv/sessions.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Queue } from '../../raft/state/queue.ts';
import { type Entry, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component, NEVER } from '../component.ts';
import type { ReplicaContext } from '../context.ts';
import type { Failure } from '../failure.ts';
import type { Loop } from '../node-loop.ts';
import { sendMessage } from '../peers/wire.ts';
import type { WriteCompletion } from '../replica.ts';
import type { ProposalQueue } from './proposal-queue.ts';

/**
 * Sends this node's write batches from its `SessionQueue` to the leader, and updates the queue as entries are applied.
 *
 * All pending batches are resent when the term changes or the connection to the leader is reestablished. A batch cannot
 * be lost in any other way: a connection either delivers everything in order or breaks, and a leader that drops
 * received batches never leads again in that term.
 */
export class Proposer extends Component {
  readonly #batches: SessionQueue;
  /** Receives the batches directly while this node is the leader. */
  readonly #proposals: Pick<ProposalQueue, 'add'>;
  readonly #rateLimitedLog = createRateLimitedLog(this.context.clock, this.context.logger);
  /** The leader and term to which batches were last sent. */
  #leader: NodeId = NO_NODE;
  #term = 0;

  constructor(context: ReplicaContext, loop: Loop, batches: SessionQueue, proposals: Pick<ProposalQueue, 'add'>) {
    super(context, loop);
    this.#batches = batches;
    this.#proposals = proposals;
  }

  /**
   * Returns the end of the delay before registering a new session. After that, `sendToLeader` retries in every
   * iteration.
   */
  override deadlineMs(): number {
    const { registerAtMs } = this.#batches;
    return registerAtMs !== null && registerAtMs > this.context.clock.monotonicMs() ? registerAtMs : NEVER;
  }

  /** Sends unsent batches to the leader until the send buffer is full. The remainder is sent in a later iteration. */
  sendToLeader(nowMs: number): void {
    const { leader, term, eligibility } = this.core;
    // Only a node that is eligible to vote may register a session and propose batches.
    if (leader === NO_NODE || eligibility.lifecycle !== 'normal') return;
    // Losing and rediscovering the same leader within a term needs no resend, because the leader still has the batches.
    if (leader !== this.#leader || term !== this.#term) this.#batches.markAllUnsent();
    this.#leader = leader;
    this.#term = term;
    this.#batches.register(nowMs, this.#sendRegistration);
    // A batch that precedes the level entry in the log could need a higher level, and every node would skip it.
    if (this.context.stateMachine.level < baseLevel()) return;
    this.#batches.sendUnsentBatches(this.#send);
  }

  override onPeerConnected(peer: NodeId): void {
    if (peer === this.#leader) this.#batches.markAllUnsent();
  }

  readonly #sendRegistration = (): boolean =>
    this.#send(createRegistrationBatch(ENTRY_HEADER_BYTES, this.context.nodeId, this.context.incarnation));

  /** Sends one batch to the leader. Returns false if the connection is down or its send buffer is full. */
  readonly #send = (bytes: Buffer): boolean => {
    const proposal = { kind: 'proposal', term: this.#term, bytes } as const;
    if (this.#leader !== this.context.nodeId) return sendMessage(this.context, this.#leader, proposal);
    this.#proposals.add(this.#leader, proposal);
    return true;
  };

  /**
   * Call before applying `entry`. Returns the batch that receives its results, or null if this process did not propose
   * it.
   */
  beginApplying(entry: Entry): LocalWriteBatch | null {
    if (entry.kind !== 'data') return null;
    const { proposer, sessionId, sequence } = readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES);
    return proposer === this.context.nodeId ? this.#batches.beginApplying(sessionId, sequence) : null;
  }

  /** Call after applying `entry`, with the batch that `beginApplying` returned. */
  endApplying(entry: Entry, ownBatch: LocalWriteBatch | null, outcome: ApplyOutcome): void {
    const { nodeId, metrics } = this.context;
    if (outcome === 'registered' && readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES).proposer === nodeId)
      this.#adoptSession();
    if (ownBatch === null) return;
    // `aboveLevel` does not indicate a bug here: without TLS, another process can write such a batch under this node's
    // id.
    if (outcome !== 'applied' && outcome !== 'aboveLevel') {
      const batch = `the batch of this node in entry ${entry.index}, session ${this.#batches.sessionId},`;
      throw new RaftkvError('INVARIANT_BROKEN', `${batch} was not applied: ${outcome}`);
    }
    metrics.recordClientBatchApplied(ownBatch.acceptedAtMs, ownBatch.resultCount, entry.bytes.length);
    this.#batches.endApplying();
  }

  override onSnapshotInstalled(): void {
    const { stateMachine, nodeId, metrics } = this.context;
    const record = stateMachine.session(nodeId);
    if (record !== undefined) metrics.writesOvertaken += this.#batches.dropCoveredBySnapshot(record);
    this.#adoptSession();
  }

  /**
   * Adopts this node's session from the session table, which records the incarnation that registered last. If that is a
   * different incarnation, two processes may be running under this node id. This process then waits before registering
   * again, so that each holds the session for a while and registrations do not flood the log.
   */
  #adoptSession(): void {
    const { stateMachine, nodeId, incarnation, clock, timing } = this.context;
    const record = stateMachine.session(nodeId);
    const { sessionId } = this.#batches;
    if (record === undefined || record.sessionId === sessionId) return;
    if (sessionId !== null) this.#rateLimitedLog.warn('session', supersededSessionError(nodeId), { sessionId });
    this.#batches.handleRegisteredSession(
      record,
      record.incarnation === incarnation,
      clock.monotonicMs() + timing.electionTimeoutMs,
    );
  }
}

function supersededSessionError(nodeId: number): RaftkvError {
  return new RaftkvError(
    'PEER_CLONED',
    `another process registered a session as node ${nodeId}; this one registers again`,
    'This can happen once after a restart. If it recurs, two processes are running under this node id: stop one of them.',
  );
}

type Session =
  | { readonly kind: 'none'; readonly registerAtMs: number }
  /** The registration has been sent to the leader but not applied yet. */
  | { readonly kind: 'registering' }
  | OpenSession;

interface OpenSession {
  readonly kind: 'open';
  readonly id: number;
  /** The sequence number of the oldest pending batch. Later batches are numbered consecutively. */
  oldestSequence: number;
  /** The highest sequence number sent to the current leader. */
  lastSequenceSentToLeader: number;
  /** The highest sequence number ever sent. No later batch can be in any log. */
  highestSequenceEverSent: number;
}

/**
 * This node's unapplied write batches, with their session and sequence numbers. This is all the state needed to apply
 * each batch exactly once for the lifetime of the process (§6.3; docs/internals/design/raft.md, "Exactly-once writes").
 * The class performs no I/O: `WritePath` adds batches, and `Proposer` sends them and reports applied entries.
 *
 *   none ─ register ─▶ registering ─ adopt ─▶ open ─ adopt (another process has registered) ─▶ none
 *
 * - *At most once:* the state machine applies a batch only if it has the next sequence number of a live session
 *   (`kv/sessions.ts`), so duplicates have no effect. A batch is renumbered only if its old number can no longer take
 *   effect.
 * - *At least once:* a batch stays queued until it is applied, even if its clients have timed out. After
 *   `markAllUnsent`, and in a new session, all batches are resent in order.
 *
 * If another process has ended the session, this node registers again. By then it has applied all earlier entries and
 * discarded its batches among them, so the remaining batches are safe to send in the new session.
 */
export class SessionQueue {
  bytes = 0;
  /** Number of commands that have neither been applied nor failed. */
  pendingCommands = 0;
  /** The pending batches, oldest first. */
  readonly #batches = new Queue<LocalWriteBatch>();
  /** Number of batches at the front of the queue whose clients have already been sent a failure. */
  #failedBatchCount = 0;
  #session: Session = { kind: 'none', registerAtMs: 0 };

  get length(): number {
    return this.#batches.length;
  }

  /** Returns the batch at `position`, where 0 is the oldest. */
  at(position: number): LocalWriteBatch | undefined {
    return this.#batches.at(position);
  }

  /** The oldest batch whose clients are still waiting for results. */
  get oldestUnansweredBatch(): LocalWriteBatch | undefined {
    return this.#batches.at(this.#failedBatchCount);
  }

  /** The id of the open session, or null if there is none. */
  get sessionId(): number | null {
    return this.#session.kind === 'open' ? this.#session.id : null;
  }

  add(batch: LocalWriteBatch): void {
    this.#batches.push(batch);
    this.bytes += batch.byteLength;
    this.pendingCommands += batch.completions.length;
  }

  /** When to register a session, or null if one is open or its registration has been sent. */
  get registerAtMs(): number | null {
    return this.#session.kind === 'none' ? this.#session.registerAtMs : null;
  }

  /** Registers a session if one is due. `send` returns false if the registration could not be sent. */
  register(nowMs: number, send: () => boolean): void {
    if (this.#session.kind === 'none' && nowMs >= this.#session.registerAtMs && send())
      this.#session = { kind: 'registering' };
  }

  /** Passes each batch not yet sent to the current leader to `send`, stopping when `send` returns false. */
  sendUnsentBatches(send: (bytes: Buffer) => boolean): void {
    const session = this.#session;
    if (session.kind !== 'open') return;
    let sequence = Math.max(session.lastSequenceSentToLeader + 1, session.oldestSequence);
    while (this.#batches.at(sequence - session.oldestSequence)?.send(session.id, sequence, send))
      session.lastSequenceSentToLeader = sequence++;
    session.highestSequenceEverSent = Math.max(session.highestSequenceEverSent, session.lastSequenceSentToLeader);
  }

  /** Marks all batches, or the pending registration, as unsent because they may have been lost. */
  markAllUnsent(): void {
    if (this.#session.kind === 'open') this.#session.lastSequenceSentToLeader = 0;
    else if (this.#session.kind === 'registering') this.#session = { kind: 'none', registerAtMs: 0 };
  }

  /**
   * Call before applying an entry proposed under this node's id. Returns the matching batch, or null if the entry is a
   * duplicate or belongs to another session.
   */
  beginApplying(sessionId: number, sequence: number): LocalWriteBatch | null {
    const session = this.#session;
    if (session.kind !== 'open' || sessionId !== session.id || sequence !== session.oldestSequence) return null;
    // Without TLS, another process can write under this node's id and consume a sequence number of this session.
    session.highestSequenceEverSent = Math.max(session.highestSequenceEverSent, sequence);
    const batch = this.#batches.at(0) ?? null;
    if (batch === null) this.#removeThrough(session, sequence);
    return batch;
  }

  /** Removes the batch returned by `beginApplying`, which has now been applied. */
  endApplying(): void {
    if (this.#session.kind === 'open') this.#removeThrough(this.#session, this.#session.oldestSequence);
  }

  /**
   * Drops the batches covered by an installed snapshot, whose session table has `record` for this node. If that is
   * still the current session, the batches up to its last sequence number took effect, but their results are lost.
   * Otherwise the session ended in entries that this node never saw, and any batch ever sent may have taken effect. In
   * both cases the batches must not be proposed again. Remembering the sequence numbers of old sessions would grow the
   * state with every restart, to cover a case that needs both a duplicate process and a snapshot.
   *
   * @returns the number of commands that get no result
   */
  dropCoveredBySnapshot(record: SessionProgress): number {
    const session = this.#session;
    if (session.kind !== 'open') return 0;
    return this.#removeThrough(
      session,
      record.sessionId === session.id ? record.lastSequence : session.highestSequenceEverSent,
    );
  }

  /**
   * Handles a new session for this node in the session table (docs/internals/design/raft.md,
   * "Proposer sessions"). If this process registered it, the pending batches are renumbered into it. Otherwise this
   * process registers again at `registerAtMs`.
   */
  handleRegisteredSession(record: SessionProgress, isOwn: boolean, registerAtMs: number): void {
    const oldestSequence = record.lastSequence + 1;
    if (isOwn)
      this.#session = {
        kind: 'open',
        id: record.sessionId,
        oldestSequence,
        lastSequenceSentToLeader: 0,
        highestSequenceEverSent: 0,
      };
    else if (this.#session.kind !== 'none') this.#session = { kind: 'none', registerAtMs };
  }

  /**
   * Fails the commands of batches accepted at or before `acceptedBeforeMs`. The batches stay queued, because a leader
   * may already have them.
   */
  failOlderThan(acceptedBeforeMs: number, failure: Failure): void {
    for (;;) {
      const batch = this.oldestUnansweredBatch;
      if (batch === undefined || batch.acceptedAtMs > acceptedBeforeMs) return;
      this.#failedBatchCount++;
      this.pendingCommands -= batch.completions.length;
      batch.failRemaining(failure);
    }
  }

  /** Fails and removes all batches because the replica has stopped. */
  failAll(failure: Failure): void {
    this.failOlderThan(Number.POSITIVE_INFINITY, failure);
    while (this.length > 0) this.#removeOldest();
  }

  /** Removes the batches up to and including `sequence`. Returns how many of their commands will never get a result. */
  #removeThrough(session: OpenSession, sequence: number): number {
    let unresolved = 0;
    for (let remaining = Math.min(sequence + 1 - session.oldestSequence, this.length); remaining > 0; remaining--)
      unresolved += this.#removeOldest();
    session.oldestSequence = Math.max(session.oldestSequence, sequence + 1);
    return unresolved;
  }

  #removeOldest(): number {
    const batch = this.#batches.shift();
    if (batch === undefined) return 0;
    this.bytes -= batch.byteLength;
    this.#failedBatchCount = Math.max(0, this.#failedBatchCount - 1);
    this.pendingCommands -= batch.completions.length;
    return batch.failRemaining('overtaken');
  }
}

const NO_COMPLETIONS: readonly WriteCompletion[] = [];

/**
 * A write batch from this node's own clients. As it is applied, it passes each command's result to that command's
 * completion.
 */
export class LocalWriteBatch implements ResultSink {
  readonly byteLength: number;
  readonly acceptedAtMs: number;
  /** One completion per command. Emptied once the commands have been failed. */
  completions: readonly WriteCompletion[];
  /** Number of commands that have received their results. */
  resultCount = 0;
  #bytes: Buffer;
  /**
   * Whether `#bytes` has been handed to the transport or the log. They keep the buffer and a leader writes into it, so
   * it must be copied before reuse.
   */
  #isShared = false;

  constructor(bytes: Buffer, acceptedAtMs: number, completions: WriteCompletion[]) {
    this.byteLength = bytes.length;
    this.acceptedAtMs = acceptedAtMs;
    this.completions = completions;
    this.#bytes = bytes;
  }

  /**
   * Stamps the batch with a session id and sequence number and passes it to `trySend`. Returns whether `trySend`
   * accepted it.
   */
  send(sessionId: number, sequence: number, trySend: (bytes: Buffer) => boolean): boolean {
    if (this.#isShared) this.#bytes = Buffer.from(this.#bytes);
    setBatchSession(this.#bytes, ENTRY_HEADER_BYTES, sessionId, sequence);
    this.#isShared = trySend(this.#bytes);
    return this.#isShared;
  }

  result(position: number, code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void {
    this.resultCount = position + 1;
    this.completions[position]?.onWriteResult(code, item, text, detail);
  }

  /** Fails the commands that have no result yet and returns their count. No completion is called afterward. */
  failRemaining(failure: Failure): number {
    const { completions, resultCount } = this;
    this.completions = NO_COMPLETIONS;
    for (let i = resultCount; i < completions.length; i++) completions[i]?.onWriteFailed(failure);
    return Math.max(0, completions.length - resultCount);
  }
}
