import { RaftkvError } from '../base/errors.ts';
import type { ChangeObserver } from './changes.ts';
import { CommandExecutor } from './command-executor.ts';
import type { Store } from './items/store.ts';
import { emptyState, type MachineState } from './machine-state.ts';
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  CHECKPOINT_SEQUENCE,
  CLOCK_PROPOSER,
  REGISTRATION_SEQUENCE,
} from './operations/batch.ts';
import { validateBatch } from './operations/batch-validation.ts';
import type { ApplyOutcome, Item, Pace, ResultSink } from './operations/operations.ts';
import { ClientSessions, type SessionProgress, Sessions } from './sessions.ts';
import { SnapshotIterator } from './snapshot-iterator.ts';
import { digestOf, StateDigest } from './state-digest.ts';

/**
 * The replicated state machine. What this folder promises:
 *
 * - Replicas that applied the same log have the same state, except for the access times of items: it depends on no
 *   clock, randomness or local setting.
 * - A batch that is applied several times takes effect once. A malformed batch takes no effect at all.
 * - An item that expires is gone at the same entry on every node, for commands and for reads (docs/why/time.md,
 *   "Expired items leave memory with later entries").
 *
 * ```
 *  commands of one turn ─▶ BatchBuilder ─▶ log entry ─ ─ ─ ▶ apply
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
  /** Receives every change that is applied. Not part of the state. */
  observer: ChangeObserver | null = null;
  /** The last entry that is applied as a whole. */
  appliedIndex: number;
  #state: MachineState;
  #executor: CommandExecutor;
  /** The batch of which some commands are applied and some are not. */
  #paused: PausedBatch | null = null;
  #iterator: SnapshotIterator | null = null;
  #digest: StateDigest | null = null;

  /** @param state that of the snapshot up to entry `appliedIndex`; empty by default */
  constructor(state = emptyState(), appliedIndex = 0) {
    this.#state = state;
    this.appliedIndex = appliedIndex;
    this.#executor = new CommandExecutor(state, this);
  }

  /** The state is that of an entry: no batch is partly applied. */
  get isWhole(): boolean {
    return this.#paused === null;
  }

  /** To be looked at only. */
  get store(): Store {
    return this.#state.store;
  }

  get items(): number {
    return this.#state.store.items;
  }

  /** The bytes of all keys and values, and `STORE_OVERHEAD_BYTES` for each item. */
  get storeBytes(): number {
    return this.#state.store.bytes;
  }

  get totalItems(): number {
    return this.#state.totalItems;
  }

  get timeMs(): number {
    return this.#state.timeMs;
  }

  /** The level of the cluster as of the last applied entry. Operations of this level may be proposed. */
  get level(): number {
    return this.#state.level;
  }

  /** Applies a level entry. Two leaders may each have proposed one; the level never falls. */
  raiseLevel(level: number): void {
    this.#state.level = Math.max(this.#state.level, level);
  }

  /** When the pending delayed flush is due, in cluster time; `Infinity` for none. */
  get flushAtMs(): number {
    return this.#state.flushAtMs;
  }

  get casCounter(): number {
    return this.#state.casCounter;
  }

  /** When the next item expires or the pending flush is due, in cluster time; `Infinity` for never. */
  nextEventMs(): number {
    return Math.min(this.#state.store.earliestExpiryMs, this.#state.flushAtMs);
  }

  /** Returns the item as of the last applied command. The next one may change the object, so use it at once. */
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

  /** Begins a new history with this state: there are no sessions, and the next cas unique is behind `casCounter`. */
  beginHistory(casCounter: number): void {
    this.#state.sessions = new Sessions();
    this.#state.clients = new ClientSessions();
    this.#state.casCounter = casCounter;
  }

  /**
   * Applies the batch that runs from `start` to the end of `payload` and is the entry at `index`. If the outcome is
   * `applied`, the sink has received the result of every command, otherwise none. The sink must not throw.
   * With a pace, the outcome may be `paused`: some commands are applied. Then `resume` is to be called until the
   * outcome is another one. Until then there is no other batch, snapshot or digest. Reads may see the state in between:
   * they are linearizable, because each command is an operation of its own.
   * @throws RaftkvError MESSAGE_INVALID for a malformed batch, which has no effect
   */
  apply(
    payload: Buffer,
    start: number,
    index: number,
    sink: ResultSink | null,
    timeSlice: Pace | null = null,
  ): ApplyOutcome {
    this.#assertAtEntryBoundary();
    const outcome = this.#apply(payload, start, index, sink, timeSlice);
    if (outcome !== 'paused') this.appliedIndex = index;
    return outcome;
  }

  #apply(payload: Buffer, start: number, index: number, sink: ResultSink | null, timeSlice: Pace | null): ApplyOutcome {
    const header = validateBatch(payload, start);
    this.#state.store.changes.startEntry(index);
    this.#advanceTo(header.timeMs);
    this.#state.store.removeExpired(this.#state.timeMs, EXPIRED_PER_ENTRY_MAX);
    this.#state.store.compactStep();
    const { proposer, sessionId, sequence } = header;
    if (proposer === CLOCK_PROPOSER) return sequence === CHECKPOINT_SEQUENCE ? 'checkpoint' : 'clock';
    if (sequence === REGISTRATION_SEQUENCE) return this.#state.sessions.register(proposer, sessionId, index);
    const outcome = this.#state.sessions.admit(proposer, sessionId, sequence);
    if (outcome !== 'applied') return outcome;
    if (header.level > this.#state.level) return 'aboveLevel';
    return this.#applyCommands(
      { payload, header, index, sink, at: start + BATCH_HEADER_BYTES, position: 0 },
      timeSlice,
    );
  }

  /** Goes on with the batch that is partly applied; see `apply`. */
  resume(timeSlice: Pace): 'applied' | 'paused' {
    const paused = this.#paused;
    if (paused === null) return 'applied';
    this.#paused = null;
    const outcome = this.#applyCommands(paused, timeSlice);
    if (outcome === 'applied') this.appliedIndex = paused.index;
    return outcome;
  }

  /** Applies the commands of a batch from `at` on, of which the first has this position in it. */
  #applyCommands(batch: PausedBatch, timeSlice: Pace | null): 'applied' | 'paused' {
    const executor = this.#executor;
    const { payload, header, sink } = batch;
    let { at } = batch;
    let stepEnd = timeSlice === null ? Number.POSITIVE_INFINITY : at + timeSlice.stepBytes;
    for (let { position } = batch; position < header.count; position++) {
      if (at >= stepEnd && timeSlice !== null) {
        if (timeSlice.isOver()) {
          this.#paused = { ...batch, at, position };
          return 'paused';
        }
        stepEnd = at + timeSlice.stepBytes;
      }
      at = executor.read(payload, at);
      const code = executor.execute(payload, header);
      if (sink !== null) sink.result(position, code, executor.item, executor.text, executor.detail);
    }
    executor.item = null;
    return 'applied';
  }

  /**
   * Begins a snapshot of the state as it is now. Batches may be applied while it is read. An open digest is closed.
   * @throws RaftkvError INVARIANT_BROKEN if another snapshot is open, or a batch is partly applied
   */
  beginSnapshot(): SnapshotIterator {
    this.#assertAtEntryBoundary();
    this.#digest?.close();
    this.#iterator = new SnapshotIterator(this.#state);
    return this.#iterator;
  }

  /** Becomes the state of `other`, which ends with that. The observer stays. Snapshots of both are closed. */
  adopt(source: StateMachine): void {
    this.#closeIterators();
    source.#closeIterators();
    const { changes } = this.#state.store;
    changes.forget();
    this.#state = source.#state;
    this.appliedIndex = source.appliedIndex;
    this.#state.store.changes = changes;
    this.#executor = new CommandExecutor(this.#state, this);
    this.#paused = null;
  }

  /**
   * Begins a digest of the replicated state as it is now. Batches may be applied while it is computed. An older digest
   * is closed. Returns null if a snapshot is open.
   * @throws RaftkvError INVARIANT_BROKEN if a batch is partly applied
   */
  beginDigest(): StateDigest | null {
    this.#assertAtEntryBoundary();
    this.#digest?.close();
    if (this.#iterator?.isOpen) return null;
    this.#digest = new StateDigest(this.#state);
    return this.#digest;
  }

  #assertAtEntryBoundary(): void {
    if (!this.isWhole) throw new RaftkvError('INVARIANT_BROKEN', 'a batch is partly applied');
  }

  #closeIterators(): void {
    this.#iterator?.close();
    this.#digest?.close();
  }

  /** A digest of the state, 16 hexadecimal digits, as `beginDigest` makes it. Takes time proportional to its size. */
  hash(): string {
    this.#assertAtEntryBoundary();
    return digestOf(this.#state);
  }

  #advanceTo(timeMs: number): void {
    if (timeMs <= this.#state.timeMs) return;
    this.#state.timeMs = timeMs;
    if (this.#state.flushAtMs > timeMs) return;
    this.#state.flushAtMs = Number.POSITIVE_INFINITY;
    this.#state.store.clear();
  }
}

/** A batch of which the commands before `position` are applied. The next one begins at `at`. */
interface PausedBatch {
  readonly payload: Buffer;
  readonly header: BatchHeader;
  /** Of the entry. */
  readonly index: number;
  readonly sink: ResultSink | null;
  readonly at: number;
  readonly position: number;
}

/** Expired items that one entry removes, and one more for each command: under 1 ms. All nodes must agree on it. */
const EXPIRED_PER_ENTRY_MAX = 256;
