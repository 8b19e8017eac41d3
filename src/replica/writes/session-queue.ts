import type { SessionProgress } from '../../kv/sessions.ts';
import { Queue } from '../../raft/state/queue.ts';
import type { Failure } from '../failure.ts';
import type { OwnBatch } from './own-batch.ts';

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
  sendAllAgain(): void {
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
  dropCoveredBySnapshot(row: SessionProgress): number {
    const session = this.#session;
    if (session.kind !== 'open') return 0;
    return this.#removeThrough(session, row.sessionId === session.id ? row.lastSequence : session.everSentUpTo);
  }

  /**
   * `row` is another session than before (docs/why/raft.md, "A session begins with an entry of the log"). If this
   * process has registered it, the batches get its numbers. Otherwise this one registers again at `registerAtMs`.
   */
  adopt(row: SessionProgress, isOwn: boolean, registerAtMs: number): void {
    const oldestSequence = row.lastSequence + 1;
    if (isOwn) this.#session = { kind: 'open', id: row.sessionId, oldestSequence, sentUpTo: 0, everSentUpTo: 0 };
    else if (this.#session.kind !== 'none') this.#session = { kind: 'none', registerAtMs };
  }

  /** Tells the clients of old batches that they have failed. The batches stay, because a leader may have them. */
  failOlderThan(acceptedBeforeMs: number, failure: Failure): void {
    for (;;) {
      const batch = this.oldestAwaited;
      if (batch === undefined || batch.acceptedAtMs > acceptedBeforeMs) return;
      this.#failedBatches++;
      this.pendingCommands -= batch.completions.length;
      batch.failUnanswered(failure);
    }
  }

  /** The replica has ended. */
  failAll(failure: Failure): void {
    this.failOlderThan(Number.POSITIVE_INFINITY, failure);
    while (this.length > 0) this.#removeOldest();
  }

  /** Removes the batches up to `sequence`. Returns how many of their commands have no result, and never will. */
  #removeThrough(session: OpenSession, sequence: number): number {
    let unanswered = 0;
    for (let left = Math.min(sequence + 1 - session.oldestSequence, this.length); left > 0; left--)
      unanswered += this.#removeOldest();
    session.oldestSequence = Math.max(session.oldestSequence, sequence + 1);
    return unanswered;
  }

  #removeOldest(): number {
    const batch = this.#batches.shift();
    if (batch === undefined) return 0;
    this.bytes -= batch.byteLength;
    this.#failedBatches = Math.max(0, this.#failedBatches - 1);
    this.pendingCommands -= batch.completions.length;
    return batch.failUnanswered('overtaken');
  }
}
