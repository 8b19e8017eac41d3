import type { ClassicCommands } from './classic-commands.ts';
import { checkGuard } from './guard.ts';
import { type MachineState, nextCas, removeIfExpired, runExpiryAndCompactionStep } from './machine-state.ts';
import type { BatchHeader } from './operations/batch.ts';
import type { CommandReader } from './operations/command-reader.ts';
import {
  type ClassicOp,
  Op,
  type Result,
  type ResultCode,
  type TransactionRejectionDetail,
} from './operations/operations.ts';

/**
 * Executes transactions: groups of commands that take effect all together or not at all. Holds no replicated state.
 *
 * - No other command or read runs between the commands of a transaction.
 * - The first pass validates each command, and checks that the store has capacity for all of them, without changing any
 *   live item. The second pass performs them, and cannot fail, because no two commands write the same item.
 * - All written items get the same new CAS value.
 */
export class Transactions {
  readonly #state: MachineState;
  readonly #command: CommandReader;
  readonly #classicCommands: ClassicCommands;
  readonly #notifyObserver: (payload: Buffer, code: ResultCode, bytesBefore: number) => void;

  /**
   * @param command positioned at the transaction when `execute` is called, and then reused to read its commands
   * @param notifyObserver called after each command, with the length of the item's previous value
   */
  constructor(
    state: MachineState,
    command: CommandReader,
    classicCommands: ClassicCommands,
    notifyObserver: (payload: Buffer, code: ResultCode, bytesBefore: number) => void,
  ) {
    this.#state = state;
    this.#command = command;
    this.#classicCommands = classicCommands;
    this.#notifyObserver = notifyObserver;
  }

  execute(payload: Buffer, limits: BatchHeader): Result {
    const { valueStart: start, valueLength } = this.#command;
    const end = start + valueLength;
    const rejection = this.#validate(payload, start, end, limits);
    if (rejection !== null) return { code: 'notCommitted', text: '', detail: rejection };
    const { casCounter } = this.#state;
    const results = this.#perform(payload, start, end, limits);
    this.#state.casCounter = casCounter;
    return { code: 'committed', text: '', detail: { kind: 'commit', cas: nextCas(this.#state), results } };
  }

  /**
   * Returns the position of the first command that would fail and the reason, or null if all would succeed. A bound
   * counts last: it is a final answer, which must not hide that the transaction rests on an outdated read.
   */
  #validate(payload: Buffer, start: number, end: number, limits: BatchHeader): TransactionRejectionDetail | null {
    const { store, timeMs } = this.#state;
    const writtenKeys = new Set<string>();
    let growthBytes = 0;
    let position = 0;
    let lastGrowingPosition = 0;
    let outOfBoundsPosition = 0;
    for (let at = start; at < end; ) {
      at = this.#command.read(payload, at);
      position++;
      const rejection = this.#validateCommand(payload, limits, writtenKeys);
      if (rejection === 'outOfBounds') outOfBoundsPosition ||= position;
      else if (rejection !== null) return { kind: 'refusal', position, reason: rejection };
      growthBytes += this.#classicCommands.preparedGrowthBytes;
      if (this.#classicCommands.preparedGrowthBytes > 0) lastGrowingPosition = position;
    }
    if (outOfBoundsPosition > 0) return { kind: 'refusal', position: outOfBoundsPosition, reason: 'outOfBounds' };
    if (!store.lacksCapacity(growthBytes, limits.storeBytesMax, timeMs)) return null;
    return { kind: 'refusal', position: lastGrowingPosition, reason: 'outOfMemory' };
  }

  /** @param writtenKeys the keys written by the earlier commands of the transaction */
  #validateCommand(payload: Buffer, limits: BatchHeader, writtenKeys: Set<string>): ResultCode | null {
    const op = this.#command.op as ClassicOp;
    if (op !== Op.check && op !== Op.guard) {
      const { size } = writtenKeys;
      if (writtenKeys.add(this.#command.key(payload)).size === size) return 'writtenTwice';
    }
    const rejection = this.#classicCommands.prepare(op, this.#findLiveItem(payload), payload, limits);
    if (op === Op.guard) return checkGuard(this.#command, payload, this.#findLiveItem(payload));
    // Deleting a missing item does not fail the transaction.
    return op === Op.delete && rejection === 'notFound' ? null : rejection;
  }

  #perform(payload: Buffer, start: number, end: number, limits: BatchHeader): Result[] {
    const state = this.#state;
    const { casCounter } = state;
    const results: Result[] = [];
    for (let at = start; at < end; ) {
      runExpiryAndCompactionStep(state);
      at = this.#command.read(payload, at);
      const op = this.#command.op as ClassicOp;
      const item = this.#findLiveItem(payload);
      const bytesBefore = item?.valueLength ?? 0;
      // Reset the counter, so that every command of the transaction generates the same CAS value.
      state.casCounter = casCounter;
      this.#classicCommands.prepare(op, item, payload, limits);
      const code = this.#classicCommands.perform(op, item, payload);
      results.push({ code, text: code === 'number' ? this.#classicCommands.text : '', detail: null });
      this.#notifyObserver(payload, code, bytesBefore);
    }
    this.#classicCommands.item = null;
    return results;
  }

  #findLiveItem(payload: Buffer): ReturnType<typeof removeIfExpired> {
    const { keyStart, valueStart } = this.#command;
    return removeIfExpired(this.#state.store.find(payload, keyStart, valueStart), this.#state);
  }
}
