import { SIGNED_BOUND_LEVEL } from '../base/versions.ts';
import { crossesBound, crossesUnsignedBound } from './arithmetic.ts';
import { ItemCommands } from './item-commands.ts';
import { accountedBytesOf, isTooLarge, storeGrowthBytes } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import { nextCas } from './machine-state.ts';
import type { BatchHeader } from './operations/batch.ts';
import type { CommandReader } from './operations/command-reader.ts';
import { type ClassicOp, exptimeToExpiryMs, Op, type ResultCode } from './operations/operations.ts';

/** The value of the counter that a `sumUp` or `sumDown` creates. */
export function initialCountOf(sum: CommandReader): string {
  return sum.op === Op.sumUp ? `${sum.cas()}` : '0';
}

/**
 * Executes the classic (non-meta) memcached commands that act on a single item. Holds no replicated state.
 *
 * A command runs in two phases: `prepare` validates it without changing the store, and `perform` cannot fail. This lets
 * a transaction validate all of its commands before it performs any.
 */
export class ClassicCommands extends ItemCommands {
  /** How many bytes the store will grow by if the command that `prepare` just accepted is performed. */
  preparedGrowthBytes = 0;
  /** The item's new expiration time, computed by `prepare` for commands that have an exptime. */
  #expiresAtMs = 0;

  execute(op: ClassicOp, item: StoredItem | undefined, payload: Buffer, limits: BatchHeader): ResultCode {
    const rejection = this.prepare(op, item, payload, limits) ?? this.checkCapacity(this.preparedGrowthBytes, limits);
    if (rejection === null) return this.perform(op, item, payload);
    this.text = '';
    // As in memcached, a failed `set` removes the old item, so that clients do not keep reading an outdated value.
    if (op === Op.set && item !== undefined) this.store.remove(item);
    return rejection;
  }

  /** Validates the command. Returns the reason to reject it, or null; the caller must still check store capacity. */
  prepare(op: ClassicOp, item: StoredItem | undefined, payload: Buffer, limits: BatchHeader): ResultCode | null {
    this.item = null;
    this.text = '';
    this.preparedGrowthBytes = 0;
    this.nowMs = this.state.timeMs;
    switch (op) {
      case Op.set:
      case Op.add:
      case Op.replace:
      case Op.cas:
      case Op.put:
      case Op.putKeepTtl:
      case Op.casKeepTtl:
        return this.#prepareSet(op, item, limits);
      case Op.append:
      case Op.prepend:
        return this.#prepareConcat(item, limits);
      case Op.delete:
        if (item === undefined) return 'notFound';
        this.preparedGrowthBytes = -accountedBytesOf(item);
        return null;
      case Op.incr:
      case Op.decr:
        return this.#prepareArithmetic(op, item, limits);
      case Op.sumUp:
      case Op.sumDown:
        if (this.command.hasBound && this.#crossesBound(item, payload)) return 'outOfBounds';
        if (item !== undefined) return this.#prepareArithmetic(op === Op.sumUp ? Op.incr : Op.decr, item, limits);
        this.text = initialCountOf(this.command);
        if (!this.#expiresImmediately())
          this.preparedGrowthBytes = storeGrowthBytes(this.command.keyLength, item, this.text.length);
        return null;
      case Op.touch:
      case Op.getAndTouch:
        if (item === undefined) return 'notFound';
        if (this.#expiresImmediately()) this.preparedGrowthBytes = -accountedBytesOf(item);
        return null;
      case Op.get:
        return item === undefined ? 'notFound' : null;
      case Op.check:
        return this.#checkCas(item);
      // Its transaction checks it, so that the value is hashed in only one of the two passes.
      case Op.guard:
        return null;
    }
  }

  /** Performs the command that `prepare` just accepted. Must be given the same item. */
  perform(op: ClassicOp, item: StoredItem | undefined, payload: Buffer): ResultCode {
    switch (op) {
      case Op.set:
      case Op.add:
      case Op.replace:
      case Op.cas:
      case Op.put:
      case Op.putKeepTtl:
      case Op.casKeepTtl:
        return this.#set(item, payload);
      case Op.sumUp:
      case Op.sumDown:
        return item === undefined ? this.#createCounter(payload) : this.perform(Op.incr, item, payload);
      case Op.check:
      case Op.guard:
        return 'ok';
    }
    // `prepare` rejects all remaining operations when the item is missing.
    if (item === undefined) return 'notFound';
    switch (op) {
      case Op.append:
      case Op.prepend:
        return this.#concat(op, item, payload);
      case Op.delete:
        this.store.remove(item);
        return 'deleted';
      case Op.incr:
      case Op.decr:
        this.storeNumber(item, this.text, nextCas(this.state));
        this.item = item;
        return 'number';
      case Op.touch:
        return this.#touch(item, 'touched');
      case Op.getAndTouch:
        return this.#touch(item, 'value');
      case Op.get:
        this.item = item;
        return 'value';
    }
  }

  #expiresImmediately(): boolean {
    this.#expiresAtMs = exptimeToExpiryMs(this.command.exptimeSeconds, this.nowMs);
    return this.#expiresAtMs <= this.nowMs;
  }

  #prepareSet(op: Op, item: StoredItem | undefined, limits: BatchHeader): ResultCode | null {
    const { keyLength, valueLength } = this.command;
    if (isTooLarge(keyLength + valueLength, limits)) return 'tooLarge';
    if (op === Op.add && item !== undefined) return 'notStored';
    if (op === Op.replace && item === undefined) return 'notStored';
    if (op === Op.cas || op === Op.casKeepTtl) {
      if (item === undefined) return 'notFound';
      if (item.cas !== this.command.cas()) return 'exists';
    }
    const keepsTtl = item !== undefined && (op === Op.putKeepTtl || op === Op.casKeepTtl);
    this.#expiresAtMs = keepsTtl ? item.expiresAtMs : exptimeToExpiryMs(this.command.exptimeSeconds, this.nowMs);
    if (this.#expiresAtMs > this.nowMs) this.preparedGrowthBytes = storeGrowthBytes(keyLength, item, valueLength);
    else if (item !== undefined) this.preparedGrowthBytes = -accountedBytesOf(item);
    return null;
  }

  #set(item: StoredItem | undefined, payload: Buffer): ResultCode {
    const { keyStart, valueStart, valueLength, flags } = this.command;
    const expiresAtMs = this.#expiresAtMs;
    const cas = nextCas(this.state);
    this.state.totalItems++;
    if (expiresAtMs <= this.nowMs) {
      if (item !== undefined) this.store.remove(item);
      return 'stored';
    }
    const value = this.value.setToBytes(payload, valueStart, valueStart + valueLength);
    if (item !== undefined) this.store.update(item, value, flags, expiresAtMs, cas, this.nowMs);
    this.item = item ?? this.store.insert(payload, keyStart, valueStart, value, flags, expiresAtMs, cas, this.nowMs);
    return 'stored';
  }

  #prepareConcat(item: StoredItem | undefined, limits: BatchHeader): ResultCode | null {
    const { keyLength, valueLength: addedLength } = this.command;
    if (isTooLarge(keyLength + addedLength, limits)) return 'tooLarge';
    if (item === undefined) return 'notStored';
    if (isTooLarge(keyLength + item.valueLength + addedLength, limits)) return 'tooLarge';
    this.preparedGrowthBytes = addedLength;
    return null;
  }

  #concat(op: Op, item: StoredItem, payload: Buffer): ResultCode {
    const { valueStart, valueLength: addedLength } = this.command;
    const value = this.value.setToConcatenation(item, op === Op.prepend, payload, valueStart, valueStart + addedLength);
    this.state.totalItems++;
    this.store.update(item, value, item.flags, item.expiresAtMs, nextCas(this.state), this.nowMs);
    this.item = item;
    return 'stored';
  }

  #prepareArithmetic(op: Op, item: StoredItem | undefined, limits: BatchHeader): ResultCode | null {
    if (item === undefined) return 'notFound';
    const { argHigh, argLow } = this.command;
    const text = this.applyDelta(item, argHigh, argLow, op === Op.incr ? 'up' : 'down');
    if (text === null) return 'nonNumeric';
    this.text = text;
    if (text.length <= item.valueLength) return null;
    this.preparedGrowthBytes = text.length - item.valueLength;
    return isTooLarge(item.keyLength + text.length, limits) ? 'tooLarge' : null;
  }

  /** False for an item that is not a number, which the sum then rejects. */
  #crossesBound(item: StoredItem | undefined, payload: Buffer): boolean {
    const { op, valueStart, valueLength } = this.command;
    const count = item === undefined ? '0' : this.applyDelta(item, 0, 0, 'up');
    if (count === null) return false;
    const amount = BigInt(this.command.cas());
    const bound = BigInt(payload.toString('latin1', valueStart, valueStart + valueLength));
    const crosses = this.state.level < SIGNED_BOUND_LEVEL ? crossesUnsignedBound : crossesBound;
    return crosses(BigInt(count), op === Op.sumUp ? amount : -amount, bound);
  }

  #createCounter(payload: Buffer): ResultCode {
    const { keyStart, valueStart } = this.command;
    const cas = nextCas(this.state);
    this.state.totalItems++;
    if (this.#expiresAtMs <= this.nowMs) return 'number';
    const value = this.value.setToText(this.text);
    this.item = this.store.insert(payload, keyStart, valueStart, value, 0, this.#expiresAtMs, cas, this.nowMs);
    return 'number';
  }

  #touch(item: StoredItem, code: 'touched' | 'value'): ResultCode {
    if (this.#expiresAtMs <= this.nowMs) this.store.remove(item);
    else this.store.setExpiry(item, this.#expiresAtMs);
    if (code === 'value') this.item = item;
    return code;
  }

  /** Compares the item's CAS value with the command's. An expected value of 0 means that the item must not exist. */
  #checkCas(item: StoredItem | undefined): ResultCode | null {
    const expectedCas = this.command.cas();
    if (item === undefined) return expectedCas === 0 ? null : 'notFound';
    return item.cas === expectedCas ? null : 'exists';
  }
}
