import { RaftkvError } from '../base/errors.ts';
import type { ChangeObserver } from './changes.ts';
import { ClientSessions } from './client-sessions/table.ts';
import { CommandExecutor, type ExecutionHooks } from './command-executor.ts';
import type { Store } from './items/store.ts';
import { emptyState, type MachineState } from './machine-state.ts';
import { userNameOf } from './operations/author.ts';
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  CHECKPOINT_SEQUENCE,
  CLOCK_BATCH_PROPOSER_ID,
  REGISTRATION_SEQUENCE,
} from './operations/batch.ts';
import { validateBatch } from './operations/batch-validation.ts';
import type { ApplyOutcome, Item, ResultSink, TimeSlice } from './operations/operations.ts';
import type { RequestRecords } from './request-records.ts';
import { ProposerSessions, type SessionProgress } from './sessions.ts';
import { SnapshotIterator } from './snapshot-iterator.ts';
import { digestOf, StateDigest } from './state-digest.ts';

/**
 * The replicated key-value state machine, and the entry point of this module. It guarantees:
 *
 * - Replicas that have applied the same log have the same state, except for item access times. The state depends on no
 *   local clock, randomness or configuration.
 * - A batch that appears in the log several times takes effect once. A malformed batch has no effect at all.
 * - An item expires at the same log entry on every node, for both commands and reads (docs/internals/design/time.md,
 *   "Expired items are freed incrementally").
 *
 * ```
 *    client commands ────▶ BatchBuilder ─▶ log entry ─ ─ ─ ▶ apply
 *                                                              │ validate the whole batch
 *                                                              ▼
 *                                                    time ─▶ flush, expiry
 *                                                              │
 *                                                              ▼
 *                                                           sessions ─▶ duplicate, gap, staleSession: no effect
 *                                                              │ next batch of its proposer
 *                                                              ▼
 *                             get ◀─ store ◀─────────────── commands ─▶ results to the sink (at the proposer)
 * ```
 */
export class StateMachine {
  /** Receives every applied change. Not part of the replicated state. */
  observer: ChangeObserver | null = null;
  beforeCommand: ExecutionHooks['beforeCommand'] = null;
  /** The index of the last fully applied log entry. */
  appliedIndex: number;
  #state: MachineState;
  #executor: CommandExecutor;
  /** The partially applied batch, if `apply` or `resume` ran out of time. */
  #pausedBatch: BatchProgress | null = null;
  #snapshotIterator: SnapshotIterator | null = null;
  #digest: StateDigest | null = null;

  /** @param state the state from a snapshot that ends at `appliedIndex`; empty by default */
  constructor(state = emptyState(), appliedIndex = 0) {
    this.#state = state;
    this.appliedIndex = appliedIndex;
    this.#executor = new CommandExecutor(state, this);
  }

  /** Whether the state corresponds exactly to `appliedIndex`, with no batch partially applied. */
  get isAtEntryBoundary(): boolean {
    return this.#pausedBatch === null;
  }

  /** For reading only. Callers must not modify the items. */
  get store(): Store {
    return this.#state.store;
  }

  get items(): number {
    return this.#state.store.items;
  }

  /** The size of all keys and values, plus `STORE_OVERHEAD_BYTES_PER_ITEM` per item. */
  get storeBytes(): number {
    return this.#state.store.bytes;
  }

  get clientSessionCount(): number {
    return this.#state.clientSessions.size;
  }

  /** For reading only. */
  get requestRecords(): RequestRecords {
    return this.#state.requestRecords;
  }

  get totalItems(): number {
    return this.#state.totalItems;
  }

  get timeMs(): number {
    return this.#state.timeMs;
  }

  /** The cluster level as of the last applied entry. Operations up to this level may be proposed. */
  get level(): number {
    return this.#state.level;
  }

  /** Applies an entry that raises the cluster level. Two leaders may each have proposed one, so it never decreases. */
  raiseLevel(level: number): void {
    this.#state.level = Math.max(this.#state.level, level);
  }

  /** When the pending delayed flush takes effect, in cluster time; `Infinity` if there is none. */
  get flushAtMs(): number {
    return this.#state.flushAtMs;
  }

  /** The user who requested the pending delayed flush; null if there is no such flush or it has no author. */
  get flushAuthor(): string | null {
    return userNameOf(this.#state.flushAuthor);
  }

  /** For observers: the user who sent the command being executed; null if it has no author, and between batches. */
  get author(): string | null {
    return this.#executor.author.name;
  }

  get casCounter(): number {
    return this.#state.casCounter;
  }

  /** Returns the cluster time of the next expiration or delayed flush; `Infinity` if there is none. */
  nextEventMs(): number {
    return Math.min(this.#state.store.earliestExpiryMs, this.#state.flushAtMs, this.#state.requestRecords.nextEventMs);
  }

  /** Returns the item as of the last applied command. The returned object is valid only until the next command. */
  get(key: string): Item | undefined {
    const item = this.#state.store.get(key);
    return item !== undefined && item.expiresAtMs > this.#state.timeMs ? item : undefined;
  }

  *entries(): IterableIterator<[string, Item]> {
    for (const entry of this.#state.store.entries()) if (entry[1].expiresAtMs > this.#state.timeMs) yield entry;
  }

  session(proposer: number): SessionProgress | undefined {
    return this.#state.sessions.get(proposer);
  }

  sessions(): IterableIterator<[number, SessionProgress]> {
    return this.#state.sessions.entries();
  }

  /** Prepares restored state for a new cluster: drops all sessions, and continues CAS values after `casCounter`. */
  resetForNewCluster(casCounter: number): void {
    this.#state.sessions = new ProposerSessions();
    // The backup may lack a session's latest writes, so its client must not resume it.
    this.#state.clientSessions = new ClientSessions();
    this.#state.casCounter = casCounter;
  }

  /**
   * Applies log entry `index`, whose batch runs from `start` to the end of `payload`. If the outcome is `applied`, the
   * sink has received the result of every command; if the batch is skipped, it receives none. The sink must not throw.
   *
   * With a time slice, the outcome may be `paused`. The caller must then call `resume` until the batch is done, and
   * must not start another batch, snapshot or digest in the meantime. Reads may see the intermediate state; they remain
   * linearizable, because each command is an independent operation.
   * @throws RaftkvError MESSAGE_INVALID for a malformed batch, which has no effect
   */
  apply(
    payload: Buffer,
    start: number,
    index: number,
    sink: ResultSink | null,
    timeSlice: TimeSlice | null = null,
  ): ApplyOutcome {
    this.#assertAtEntryBoundary();
    const outcome = this.#apply(payload, start, index, sink, timeSlice);
    if (outcome !== 'paused') this.appliedIndex = index;
    return outcome;
  }

  #apply(
    payload: Buffer,
    start: number,
    index: number,
    sink: ResultSink | null,
    timeSlice: TimeSlice | null,
  ): ApplyOutcome {
    const header = validateBatch(payload, start);
    this.#state.store.changes.beginLogEntry(index);
    this.#advanceTimeTo(header.timeMs);
    this.#state.store.removeExpired(this.#state.timeMs, EXPIRED_ITEMS_PER_ENTRY_MAX);
    this.#state.store.compactStep();
    this.#state.requestRecords.advance(this.#state.timeMs, EXPIRED_ITEMS_PER_ENTRY_MAX);
    const { proposer, sessionId, sequence } = header;
    if (proposer === CLOCK_BATCH_PROPOSER_ID) return sequence === CHECKPOINT_SEQUENCE ? 'checkpoint' : 'clock';
    if (sequence === REGISTRATION_SEQUENCE) return this.#state.sessions.register(proposer, sessionId, index);
    const outcome = this.#state.sessions.admit(proposer, sessionId, sequence);
    if (outcome !== 'applied') return outcome;
    if (header.level > this.#state.level) return 'aboveLevel';
    return this.#applyCommands(
      { payload, header, index, sink, nextCommandOffset: start + BATCH_HEADER_BYTES, nextCommandIndex: 0 },
      timeSlice,
    );
  }

  /** Continues applying a paused batch; see `apply`. */
  resume(timeSlice: TimeSlice): 'applied' | 'paused' {
    const paused = this.#pausedBatch;
    if (paused === null) return 'applied';
    this.#pausedBatch = null;
    const outcome = this.#applyCommands(paused, timeSlice);
    if (outcome === 'applied') this.appliedIndex = paused.index;
    return outcome;
  }

  /** Applies the remaining commands of a batch, until it is done or the time slice runs out. */
  #applyCommands(batch: BatchProgress, timeSlice: TimeSlice | null): 'applied' | 'paused' {
    const executor = this.#executor;
    const { payload, header, sink } = batch;
    let { nextCommandOffset: at } = batch;
    let stepEnd = timeSlice === null ? Number.POSITIVE_INFINITY : at + timeSlice.stepBytes;
    for (let { nextCommandIndex: position } = batch; position < header.count; position++) {
      if (at >= stepEnd && timeSlice !== null) {
        if (timeSlice.isOver()) {
          this.#pausedBatch = { ...batch, nextCommandOffset: at, nextCommandIndex: position };
          return 'paused';
        }
        stepEnd = at + timeSlice.stepBytes;
      }
      at = executor.read(payload, at);
      const code = executor.execute(payload, header);
      if (sink !== null) sink.result(position, code, executor.item, executor.text, executor.detail);
    }
    executor.endBatch();
    return 'applied';
  }

  /**
   * Starts a point-in-time snapshot, aborting any open digest. Batches may be applied while the snapshot is read.
   * @throws RaftkvError INVARIANT_BROKEN if another snapshot is open, or a batch is partially applied
   */
  beginSnapshot(): SnapshotIterator {
    this.#assertAtEntryBoundary();
    this.#digest?.close();
    this.#snapshotIterator = new SnapshotIterator(this.#state);
    return this.#snapshotIterator;
  }

  /**
   * Takes over the state of `source`, which must not be used afterward. Keeps the observer, and closes the open
   * snapshots and digests of both.
   */
  replaceStateWith(source: StateMachine): void {
    this.#closeIterators();
    source.#closeIterators();
    const { changes, prefixSizes } = this.#state.store;
    changes.invalidate();
    this.#state = source.#state;
    this.appliedIndex = source.appliedIndex;
    this.#state.store.changes = changes;
    this.#state.store.prefixSizes = prefixSizes;
    prefixSizes?.invalidate();
    this.#executor = new CommandExecutor(this.#state, this);
    this.#pausedBatch = null;
  }

  /**
   * Starts a point-in-time digest of the replicated state, aborting any earlier digest. Batches may be applied while it
   * is computed. Returns null if a snapshot is open.
   * @throws RaftkvError INVARIANT_BROKEN if a batch is partially applied
   */
  beginDigest(): StateDigest | null {
    this.#assertAtEntryBoundary();
    this.#digest?.close();
    if (this.#snapshotIterator?.isOpen) return null;
    this.#digest = new StateDigest(this.#state);
    return this.#digest;
  }

  #assertAtEntryBoundary(): void {
    if (!this.isAtEntryBoundary) throw new RaftkvError('INVARIANT_BROKEN', 'a batch is partially applied');
  }

  #closeIterators(): void {
    this.#snapshotIterator?.close();
    this.#digest?.close();
  }

  /** Computes the same digest as `beginDigest`, but synchronously, in time proportional to the size of the state. */
  hash(): string {
    this.#assertAtEntryBoundary();
    return digestOf(this.#state);
  }

  #advanceTimeTo(timeMs: number): void {
    if (timeMs <= this.#state.timeMs) return;
    this.#state.timeMs = timeMs;
    if (this.#state.flushAtMs > timeMs) return;
    this.#state.flushAtMs = Number.POSITIVE_INFINITY;
    this.#state.flushAuthor = '';
    this.#state.store.clear();
  }
}

/** The progress through a batch: the next command has index `position` and starts at byte offset `at`. */
interface BatchProgress {
  readonly payload: Buffer;
  readonly header: BatchHeader;
  /** The log index of the batch. */
  readonly index: number;
  readonly sink: ResultSink | null;
  readonly nextCommandOffset: number;
  readonly nextCommandIndex: number;
}

/**
 * The maximum number of expired items removed per log entry, in addition to one per command. It affects the replicated
 * state, so it must be the same on all nodes.
 *
 * Items are freed in order of expiration time and then key, so all replicas agree. If nodes freed memory at their own
 * pace, their sizes would differ, and a full store would reject different writes on each. Changing the number requires
 * a new cluster level.
 */
const EXPIRED_ITEMS_PER_ENTRY_MAX = 256;
