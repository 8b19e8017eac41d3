import { RaftkvError } from '../../base/errors.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import { readBatchHeader, registrationBatch, setBatchSession } from '../../kv/operations/batch.ts';
import type { ApplyOutcome, Item, ResultCode, ResultDetail, ResultSink } from '../../kv/operations/operations.ts';
import type { SessionProgress } from '../../kv/sessions.ts';
import { ENTRY_HEADER_BYTES } from '../../raft/state/entry.ts';
import { Queue } from '../../raft/state/queue.ts';
import { type Entry, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component, NEVER } from '../component.ts';
import type { Failure } from '../failure.ts';
import type { Loop } from '../node-loop.ts';
import type { Parts } from '../parts.ts';
import { sendMessage } from '../peers/wire.ts';
import type { WriteCompletion } from '../replica.ts';
import type { ProposalQueue } from './proposal-queue.ts';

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
    if (leader !== this.#leader || term !== this.#term) this.#batches.rewind();
    this.#leader = leader;
    this.#term = term;
    this.#batches.register(nowMs, this.#sendRegistration);
    this.#batches.sendNew(this.#send);
  }

  override linkUp(peer: NodeId): void {
    if (peer === this.#leader) this.#batches.rewind();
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
  endApplying(entry: Entry, ownBatch: OwnBatch | null, outcome: ApplyOutcome): void {
    const { nodeId, metrics } = this.parts;
    if (outcome === 'registered' && readBatchHeader(entry.bytes, ENTRY_HEADER_BYTES).proposer === nodeId)
      this.#adoptSession();
    if (ownBatch === null) return;
    // `aboveLevel` is no fault of this node: without TLS, another process can write such a batch under its id.
    if (outcome !== 'applied' && outcome !== 'aboveLevel') {
      const batch = `the batch of this node in entry ${entry.index}, session ${this.#batches.sessionId},`;
      throw new RaftkvError('INVARIANT_BROKEN', `${batch} was not applied: ${outcome}`);
    }
    metrics.clientBatchApplied(ownBatch.acceptedAtMs, ownBatch.resultCount, entry.bytes.length);
    this.#batches.endApplying();
  }

  override snapshotInstalled(): void {
    const { stateMachine, nodeId, metrics } = this.parts;
    const record = stateMachine.session(nodeId);
    if (record !== undefined) metrics.writesOvertaken += this.#batches.dropCoveredBySnapshot(record);
    this.#adoptSession();
  }

  /**
   * This node's row in the session table names the incarnation that has registered last. If that is another one, two
   * processes may run as this node. Then this one registers again after a pause, so that each has the session for a
   * while, and the log does not fill with registrations.
   */
  #adoptSession(): void {
    const { stateMachine, nodeId, incarnation, clock, timing } = this.parts;
    const record = stateMachine.session(nodeId);
    const { sessionId } = this.#batches;
    if (record === undefined || record.sessionId === sessionId) return;
    if (sessionId !== null) this.#rateLimitedLog.warn('session', supersededSessionError(nodeId), { sessionId });
    this.#batches.adopt(record, record.incarnation === incarnation, clock.monotonicMs() + timing.electionTimeoutMs);
  }
}

function supersededSessionError(nodeId: number): RaftkvError {
  return new RaftkvError(
    'PEER_CLONED',
    `another process registered a session as node ${nodeId}; this one registers again`,
    'A process that has just ended may have left this behind. If it repeats, two processes run under this node id: stop one of them.',
  );
}

type Session =
  | { readonly kind: 'none'; readonly registerAtMs: number }
  /** The leader was sent the registration. */
  | { readonly kind: 'registering' }
  | OpenSession;

interface OpenSession {
  readonly kind: 'open';
  readonly id: number;
  /** The sequence of the oldest batch. The others follow without gaps. */
  oldestSequence: number;
  /** The present leader was sent every batch up to this sequence. */
  sentUpTo: number;
  /** No batch after this one has reached a log. */
  everSentUpTo: number;
}

/**
 * The batches of this node that are not applied, with their session and their numbers: all that a node remembers to
 * have each batch applied exactly once, as long as its process runs (§6.3; docs/why/raft.md, "Why a write takes effect
 * once"). Pure: `WritePath` adds batches, and `Proposer` sends them and reports what the log shows.
 *
 *   none ─ register ─▶ registering ─ adopt ─▶ open ─ adopt: another process has registered ─▶ none
 *
 * - *At most once:* the state machine applies a batch only if it has the next number of a session that has not ended
 *   (`kv/sessions.ts`), so copies have no effect. A batch gets a new number only if the old one can't take effect.
 * - *At least once:* a batch stays here until it is applied, also if its clients were told of a timeout. After
 *   `sendAllAgain`, and in a new session, all are sent again, in order.
 */
export class SessionQueue {
  bytes = 0;
  /** Commands that are neither applied nor failed. */
  pendingCommands = 0;
  /** Oldest first. */
  readonly #batches = new Queue<OwnBatch>();
  /** The number of batches, from the oldest on, whose clients were told of a failure. */
  #failedBatches = 0;
  #session: Session = { kind: 'none', registerAtMs: 0 };

  get length(): number {
    return this.#batches.length;
  }

  /** 0 is the oldest. */
  at(position: number): OwnBatch | undefined {
    return this.#batches.at(position);
  }

  /** The oldest batch whose clients still wait. */
  get oldestAwaited(): OwnBatch | undefined {
    return this.#batches.at(this.#failedBatches);
  }

  /** Null while there is no session. */
  get sessionId(): number | null {
    return this.#session.kind === 'open' ? this.#session.id : null;
  }

  add(batch: OwnBatch): void {
    this.#batches.push(batch);
    this.bytes += batch.byteLength;
    this.pendingCommands += batch.completions.length;
  }

  /** When a session is to be registered; null if there is one, or its registration was sent. */
  get registerAtMs(): number | null {
    return this.#session.kind === 'none' ? this.#session.registerAtMs : null;
  }

  /** Registers a session if that is due. `send` returns false if the link takes nothing now. */
  register(nowMs: number, send: () => boolean): void {
    if (this.#session.kind === 'none' && nowMs >= this.#session.registerAtMs && send())
      this.#session = { kind: 'registering' };
  }

  /** Gives `send` the batches that the leader lacks, until it returns false. */
  sendNew(send: (bytes: Buffer) => boolean): void {
    const session = this.#session;
    if (session.kind !== 'open') return;
    let sequence = Math.max(session.sentUpTo + 1, session.oldestSequence);
    while (this.#batches.at(sequence - session.oldestSequence)?.send(session.id, sequence, send))
      session.sentUpTo = sequence++;
    session.everSentUpTo = Math.max(session.everSentUpTo, session.sentUpTo);
  }

  /** What was sent may be lost. */
  rewind(): void {
    if (this.#session.kind === 'open') this.#session.sentUpTo = 0;
    else if (this.#session.kind === 'registering') this.#session = { kind: 'none', registerAtMs: 0 };
  }

  /** An entry with these numbers is about to be applied. Returns its batch; null for a copy, or another session. */
  beginApplying(sessionId: number, sequence: number): OwnBatch | null {
    const session = this.#session;
    if (session.kind !== 'open' || sessionId !== session.id || sequence !== session.oldestSequence) return null;
    // Without TLS, another process can write under the id of this node, and use up a number of its session.
    session.everSentUpTo = Math.max(session.everSentUpTo, sequence);
    const batch = this.#batches.at(0) ?? null;
    if (batch === null) this.#removeThrough(session, sequence);
    return batch;
  }

  /** The batch that `beginApplying` has returned is applied. */
  endApplying(): void {
    if (this.#session.kind === 'open') this.#removeThrough(this.#session, this.#session.oldestSequence);
  }

  /**
   * A snapshot was installed, whose session table has `row` for this node. If that is still this session, the batches
   * up to its last sequence took effect, but their results are lost. Otherwise the session ended in entries that this
   * node has not seen, and any batch that was sent may have taken effect before. Neither may be proposed again.
   * @returns how many commands get no result
   */
  dropCoveredBySnapshot(record: SessionProgress): number {
    const session = this.#session;
    if (session.kind !== 'open') return 0;
    return this.#removeThrough(session, record.sessionId === session.id ? record.lastSequence : session.everSentUpTo);
  }

  /**
   * `row` is another session than before (docs/why/raft.md, "A session begins with an entry of the log"). If this
   * process has registered it, the batches get its numbers. Otherwise this one registers again at `registerAtMs`.
   */
  adopt(record: SessionProgress, isOwn: boolean, registerAtMs: number): void {
    const oldestSequence = record.lastSequence + 1;
    if (isOwn) this.#session = { kind: 'open', id: record.sessionId, oldestSequence, sentUpTo: 0, everSentUpTo: 0 };
    else if (this.#session.kind !== 'none') this.#session = { kind: 'none', registerAtMs };
  }

  /** Tells the clients of old batches that they have failed. The batches stay, because a leader may have them. */
  failOlderThan(acceptedBeforeMs: number, failure: Failure): void {
    for (;;) {
      const batch = this.oldestAwaited;
      if (batch === undefined || batch.acceptedAtMs > acceptedBeforeMs) return;
      this.#failedBatches++;
      this.pendingCommands -= batch.completions.length;
      batch.failRemaining(failure);
    }
  }

  /** The replica has ended. */
  failAll(failure: Failure): void {
    this.failOlderThan(Number.POSITIVE_INFINITY, failure);
    while (this.length > 0) this.#removeOldest();
  }

  /** Removes the batches up to `sequence`. Returns how many of their commands have no result, and never will. */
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
    this.#failedBatches = Math.max(0, this.#failedBatches - 1);
    this.pendingCommands -= batch.completions.length;
    return batch.failRemaining('overtaken');
  }
}

const NO_COMPLETIONS: readonly WriteCompletion[] = [];

/** A batch of this node's clients. While it is applied, it gives each result to the completion of its command. */
export class OwnBatch implements ResultSink {
  readonly byteLength: number;
  readonly acceptedAtMs: number;
  /** One for each command; none once they were told of a failure. */
  completions: readonly WriteCompletion[];
  /** The number of commands that have their results. */
  resultCount = 0;
  #bytes: Buffer;
  /** A link or the log has taken `#bytes`. It keeps them, and a leader writes into them, so they must not change. */
  #isShared = false;

  constructor(bytes: Buffer, acceptedAtMs: number, completions: WriteCompletion[]) {
    this.byteLength = bytes.length;
    this.acceptedAtMs = acceptedAtMs;
    this.completions = completions;
    this.#bytes = bytes;
  }

  /** Gives the batch under these numbers to `take`, which returns false if it has no room for it. Returns the same. */
  send(sessionId: number, sequence: number, trySend: (bytes: Buffer) => boolean): boolean {
    if (this.#isShared) this.#bytes = Buffer.from(this.#bytes);
    setBatchSession(this.#bytes, ENTRY_HEADER_BYTES, sessionId, sequence);
    this.#isShared = trySend(this.#bytes);
    return this.#isShared;
  }

  result(position: number, code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void {
    this.resultCount = position + 1;
    this.completions[position]?.written(code, item, text, detail);
  }

  /** Returns their number. Nobody is told anything afterwards. */
  failRemaining(failure: Failure): number {
    const { completions, resultCount } = this;
    this.completions = NO_COMPLETIONS;
    for (let i = resultCount; i < completions.length; i++) completions[i]?.writeFailed(failure);
    return Math.max(0, completions.length - resultCount);
  }
}
