import { buildChangeEvent, type ChangeObserver } from './changes.ts';
import { ClassicCommands } from './classic-commands.ts';
import { decodeCachedResult, encodeCachedText } from './client-sessions/cached-results.ts';
import type { CachedResult } from './client-sessions/result-cache.ts';
import { NewValue } from './items/new-value.ts';
import { type MachineState, nextCas, removeIfExpired, runExpiryAndCompactionStep } from './machine-state.ts';
import { MetaCommands } from './meta-commands.ts';
import type { CurrentAuthor } from './operations/author.ts';
import type { BatchHeader } from './operations/batch.ts';
import { validateAssembledCommand } from './operations/batch-validation.ts';
import { CommandReader } from './operations/command-reader.ts';
import {
  type ClassicOp,
  exptimeToExpiryMs,
  type Item,
  isMetaOp,
  isSessionOp,
  type MetaOp,
  Op,
  type Result,
  type ResultCode,
  type ResultDetail,
} from './operations/operations.ts';
import { MAY_WAIT_OFFSET } from './operations/request-id.ts';
import { Transactions } from './transactions.ts';

/** The listeners of a state machine, which may be replaced at any time. Not part of the replicated state. */
export interface ExecutionHooks {
  readonly observer: ChangeObserver | null;
  /**
   * Called just before a command executes, so that a replay can read the items that it is about to change. A command in
   * parts is reported once it is complete, and a duplicate is not reported. `command.author.name` is the user who sent
   * it. Always null on a node.
   */
  readonly beforeCommand: ((command: Readonly<CommandReader>, payload: Buffer) => void) | null;
}

const FAILED_CONDITIONS: readonly ResultCode[] = ['notStored', 'exists', 'notFound'];

/**
 * Executes the commands of a write batch one at a time, dispatching each to the code for its kind of operation. Its own
 * fields describe only the most recent command.
 */
export class CommandExecutor {
  /** Together with `text` and `detail`, the result of the most recent command, apart from its result code. */
  item: Item | null = null;
  text = '';
  detail: ResultDetail | null = null;
  readonly #state: MachineState;
  readonly #hooks: ExecutionHooks;
  readonly #command = new CommandReader();
  readonly #classicCommands: ClassicCommands;
  readonly #metaCommands: MetaCommands;
  readonly #transactions: Transactions;

  constructor(state: MachineState, hooks: ExecutionHooks) {
    const value = new NewValue();
    this.#state = state;
    this.#hooks = hooks;
    this.#classicCommands = new ClassicCommands(state, this.#command, value);
    this.#metaCommands = new MetaCommands(state, this.#command, value);
    this.#transactions = new Transactions(state, this.#command, this.#classicCommands, this.#notifyObserver);
  }

  get author(): CurrentAuthor {
    return this.#command.author;
  }

  /** Call after the last command of a batch. An author never carries over to the next batch. */
  endBatch(): void {
    this.item = null;
    this.#command.author.clear();
  }

  /** Decodes the command at offset `at` for the next call to `execute`. Returns the offset of the next command. */
  read(payload: Buffer, at: number): number {
    runExpiryAndCompactionStep(this.#state);
    return this.#command.read(payload, at);
  }

  execute(payload: Buffer, limits: BatchHeader): ResultCode {
    const { op, sessionId, sessionEpoch: epoch, writeNumber, author } = this.#command;
    const { clientSessions, timeMs, level } = this.#state;
    this.item = null;
    this.text = '';
    this.detail = null;
    if (this.#command.requestBlockStart > 0) return this.#executeOnce(payload, limits);
    if (op === Op.part) return this.#bufferCommandPart(payload, limits);
    if (op === Op.reject) return this.#reject(payload);
    if (isSessionOp(op))
      return this.#setResult(
        clientSessions.execute(op, sessionId, writeNumber, nextCas(this.#state), timeMs, author, level),
      );
    const cached = sessionId === 0 ? null : clientSessions.admitWrite(sessionId, epoch, writeNumber, timeMs, author);
    if (cached !== null) return this.#replayCachedResult(cached);
    this.#hooks.beforeCommand?.(this.#command, payload);
    const isGuarded = sessionId > 0 && op === Op.transaction && payload[this.#command.valueStart] === Op.guard;
    let code: ResultCode;
    if (op === Op.transaction) code = this.#setResult(this.#transactions.execute(payload, limits));
    else if (op === Op.flushAll) code = this.#flushAll();
    else code = this.#executeOnItem(op, payload, limits);
    if (isGuarded && code !== 'committed') clientSessions.halt(sessionId, nextCas(this.#state));
    else if (sessionId > 0) clientSessions.cacheResult(sessionId, code, encodeCachedText(this.text, this.detail));
    return code;
  }

  /** Executes a write that has a request ID, unless another copy has decided its result. */
  #executeOnce(payload: Buffer, limits: BatchHeader): ResultCode {
    const { requestBlockStart: at, author } = this.#command;
    const { requestRecords, timeMs } = this.#state;
    const user = author.toByteString();
    // Removing one record per write keeps pace with inserts, however large the batches are.
    requestRecords.advance(timeMs, 1);
    const known = requestRecords.admit(payload, at, user, limits.storeBytesMax);
    if (known !== null) return this.#setResult(known);
    this.#command.requestBlockStart = 0;
    const code = this.execute(payload, limits);
    const keepsWaiting = payload[at + MAY_WAIT_OFFSET] === 1 && FAILED_CONDITIONS.includes(code);
    const { text, detail, item } = this;
    if (!keepsWaiting) requestRecords.add(payload, at, user, { code, text, detail }, item?.cas ?? 0);
    return code;
  }

  #reject(payload: Buffer): ResultCode {
    const { valueStart, valueLength } = this.#command;
    this.text = payload.toString('latin1', valueStart, valueStart + valueLength);
    return 'rejected';
  }

  /** Buffers one part of a large command. The final part executes the assembled command and returns its result. */
  #bufferCommandPart(payload: Buffer, limits: BatchHeader): ResultCode {
    const { argHigh: totalBytes, argLow: offset, valueStart, valueLength } = this.#command;
    const { sessions, level } = this.#state;
    const assembled = sessions.addPart(
      limits.proposer,
      totalBytes,
      offset,
      payload,
      valueStart,
      valueStart + valueLength,
    );
    // A malformed command is malformed on every replica, so all of them ignore it.
    if (assembled === null || (validateAssembledCommand(assembled) ?? Number.POSITIVE_INFINITY) > level) return 'ok';
    this.read(assembled, 0);
    return this.execute(assembled, limits);
  }

  /** Returns the result that the client session supplied (a cached result or a rejection) without executing. */
  #replayCachedResult(cached: CachedResult): ResultCode {
    return this.#setResult(decodeCachedResult(cached));
  }

  #setResult({ code, text, detail }: Result): ResultCode {
    this.text = text;
    this.detail = detail;
    return code;
  }

  #executeOnItem(op: ClassicOp | MetaOp, payload: Buffer, limits: BatchHeader): ResultCode {
    const { store } = this.#state;
    const { keyStart, valueStart } = this.#command;
    const item = removeIfExpired(store.find(payload, keyStart, valueStart), this.#state);
    const bytesBefore = item?.valueLength ?? 0;
    const commands = isMetaOp(op) ? this.#metaCommands : this.#classicCommands;
    const code = isMetaOp(op)
      ? this.#metaCommands.execute(op, item, payload, limits)
      : this.#classicCommands.execute(op, item, payload, limits);
    this.item = commands.item;
    this.text = commands.text;
    this.detail = commands.detail;
    commands.item = null;
    this.#notifyObserver(payload, code, bytesBefore);
    return code;
  }

  /** Reports the change made by the current command to the observer, if there is one; see `buildChangeEvent`. */
  readonly #notifyObserver = (payload: Buffer, code: ResultCode, bytesBefore: number): void => {
    const { observer } = this.#hooks;
    if (observer === null) return;
    const change = buildChangeEvent(this.#command, payload, code, this.#state, this.#metaCommands.block, bytesBefore);
    if (change !== null) observer.onChange(change);
  };

  /** A new flush replaces any pending one. If its time is not in the future, the store is cleared immediately. */
  #flushAll(): ResultCode {
    const state = this.#state;
    const delaySeconds = this.#command.argAsNumber();
    const atMs = delaySeconds === 0 ? state.timeMs : exptimeToExpiryMs(delaySeconds, state.timeMs);
    const isDelayed = atMs > state.timeMs;
    state.flushAtMs = isDelayed ? atMs : Number.POSITIVE_INFINITY;
    state.flushAuthor = isDelayed ? this.author.toByteString() : '';
    if (!isDelayed) state.store.clear();
    return 'ok';
  }
}
