import type { ClassicCommands } from './classic-commands.ts';
import { type MachineState, maintainStore, nextCas, removeIfExpired } from './machine-state.ts';
import type { BatchHeader } from './operations/batch.ts';
import type { CommandReader } from './operations/command-reader.ts';
import { type ClassicOp, Op, type RejectionDetail, type Result, type ResultCode } from './operations/operations.ts';

/**
 * Transactions: several commands of which all take effect, or none. Contains no replicated state.
 *
 * - Nothing comes between the commands: neither another command nor a read.
 * - The first pass asks each command whether it can be done, and the store whether it has room for all of them. It
 *   changes nothing. The second pass does them, and can't fail, because no two commands write the same item.
 * - All items that are written get the same new cas unique.
 */
export class Transactions {
  readonly #state: MachineState;
  readonly #command: CommandReader;
  readonly #classic: ClassicCommands;
  readonly #notifyObserver: (payload: Buffer, code: ResultCode, bytesBefore: number) => void;

  /**
   * @param command has read the transaction when `execute` is called, and then reads its commands
   * @param notifyObserver is called after each command, with the length of the value before it
   */
  constructor(
    state: MachineState,
    command: CommandReader,
    classic: ClassicCommands,
    notifyObserver: (payload: Buffer, code: ResultCode, bytesBefore: number) => void,
  ) {
    this.#state = state;
    this.#command = command;
    this.#classic = classic;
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

  /** Returns the first command that can't be done, counted from 1, and why; null if all can. */
  #validate(payload: Buffer, start: number, end: number, limits: BatchHeader): RejectionDetail | null {
    const { store, timeMs } = this.#state;
    const writtenKeys = new Set<string>();
    let growthBytes = 0;
    let position = 0;
    let lastGrowingPosition = 0;
    for (let at = start; at < end; ) {
      at = this.#command.read(payload, at);
      position++;
      const rejection = this.#validateCommand(payload, limits, writtenKeys);
      if (rejection !== null) return { kind: 'refusal', position, reason: rejection };
      growthBytes += this.#classic.growthBytes;
      if (this.#classic.growthBytes > 0) lastGrowingPosition = position;
    }
    if (!store.lacksCapacity(growthBytes, limits.storeBytesMax, timeMs)) return null;
    return { kind: 'refusal', position: lastGrowingPosition, reason: 'outOfMemory' };
  }

  /** @param writtenKeys the keys of the commands before this one that write */
  #validateCommand(payload: Buffer, limits: BatchHeader, writtenKeys: Set<string>): ResultCode | null {
    const op = this.#command.op as ClassicOp;
    if (op !== Op.check) {
      const { size } = writtenKeys;
      if (writtenKeys.add(this.#command.key(payload)).size === size) return 'writtenTwice';
    }
    const rejection = this.#classic.refuse(op, this.#find(payload), limits);
    // What is to be gone is gone.
    return op === Op.delete && rejection === 'notFound' ? null : rejection;
  }

  #perform(payload: Buffer, start: number, end: number, limits: BatchHeader): Result[] {
    const state = this.#state;
    const { casCounter } = state;
    const results: Result[] = [];
    for (let at = start; at < end; ) {
      maintainStore(state);
      at = this.#command.read(payload, at);
      const op = this.#command.op as ClassicOp;
      const item = this.#find(payload);
      const bytesBefore = item?.valueLength ?? 0;
      // So it takes the same unique as the command before it.
      state.casCounter = casCounter;
      this.#classic.refuse(op, item, limits);
      const code = this.#classic.perform(op, item, payload);
      results.push({ code, text: code === 'number' ? this.#classic.text : '', detail: null });
      this.#notifyObserver(payload, code, bytesBefore);
    }
    this.#classic.item = null;
    return results;
  }

  #find(payload: Buffer): ReturnType<typeof removeIfExpired> {
    const { keyStart, valueStart } = this.#command;
    return removeIfExpired(this.#state.store.find(payload, keyStart, valueStart), this.#state);
  }
}
