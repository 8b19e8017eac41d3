import { ItemCommands } from './item-commands.ts';
import type { NewValue } from './items/new-value.ts';
import { isTooLarge, storeGrowthBytes } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import { nextCas } from './machine-state.ts';
import type { BatchHeader } from './operations/batch.ts';
import {
  casFromHalves,
  META_BLOCK_BYTES,
  MetaBlock,
  MetaFlag,
  MetaMode,
  RECACHE_WON_FLAG,
  STALE_FLAG,
} from './operations/meta.ts';
import { type Cas, exptimeToExpiryMs, type MetaOp, Op, type ResultCode } from './operations/operations.ts';

/**
 * Executes memcached's meta commands: `mg`, `ms`, `md` and `ma`. Single capital letters in comments are their flags,
 * such as T (set the TTL), N (create on a miss) and R (win the right to recache).
 */
export class MetaCommands extends ItemCommands {
  /** The decoded arguments of the most recent command. */
  readonly block = new MetaBlock();

  execute(op: MetaOp, item: StoredItem | undefined, payload: Buffer, limits: BatchHeader): ResultCode {
    this.item = null;
    this.text = '';
    this.detail = null;
    this.nowMs = this.state.timeMs;
    this.block.read(payload, this.command.valueStart);
    switch (op) {
      case Op.metaGet:
        return this.#get(item, payload, limits);
      case Op.metaSet:
        return this.#set(item, payload, limits);
      case Op.metaDelete:
        return this.#delete(item);
      case Op.metaArithmetic:
        return this.#arithmetic(item, payload, limits);
    }
  }

  #get(found: StoredItem | undefined, payload: Buffer, limits: BatchHeader): ResultCode {
    const block = this.block;
    if (found === undefined && !block.has(MetaFlag.vivify)) return 'notFound';
    if (found === undefined) {
      const rejection = this.#checkLimits(undefined, 0, limits);
      if (rejection !== null) return rejection;
    }
    const item = found ?? this.#createItem(payload, '');
    const wasCreated = found === undefined;
    const needsRecache = this.#needsRecache(
      block.has(MetaFlag.recacheFirst) ? item.expiresAtMs : this.#expiryAfterCommand(item, wasCreated),
    );
    const isTokenAvailable = (item.tokens & RECACHE_WON_FLAG) === 0;
    const won = wasCreated || (isTokenAvailable && (needsRecache || (item.tokens & STALE_FLAG) !== 0));
    if (won) this.store.setRecacheFlags(item, item.tokens | RECACHE_WON_FLAG);
    this.#applyTtlAndSetResult(item, wasCreated, '', won);
    return 'value';
  }

  /** Applies the expiration time requested by the T and N flags, and fills in the command's result. */
  #applyTtlAndSetResult(item: StoredItem, wasCreated: boolean, number: string, won: boolean): void {
    const expiresAtMs = this.#expiryAfterCommand(item, wasCreated);
    const betweenMs = this.#expiryAfterFirstTtlFlag(item, wasCreated, expiresAtMs);
    this.text = number;
    this.detail = { kind: 'meta', won, previousExpiryMs: item.expiresAtMs, intermediateExpiryMs: betweenMs };
    this.#setExpiry(item, expiresAtMs);
    this.item = item;
  }

  /**
   * Whether the item's remaining TTL is below the threshold in the R flag. As in memcached, whole seconds are compared,
   * and an item that never expires never needs recaching.
   */
  #needsRecache(expiresAtMs: number): boolean {
    const { recacheSeconds } = this.block;
    if (!this.block.has(MetaFlag.recache) || recacheSeconds === 0) return false;
    if (expiresAtMs === Number.POSITIVE_INFINITY) return false;
    return this.#secondsUntil(expiresAtMs) < this.#secondsUntil(exptimeToExpiryMs(recacheSeconds, this.nowMs));
  }

  #secondsUntil(timeMs: number): number {
    return Math.ceil((timeMs - this.nowMs) / 1000);
  }

  #set(item: StoredItem | undefined, payload: Buffer, limits: BatchHeader): ResultCode {
    const block = this.block;
    const { mode } = block;
    const dataLength = this.command.valueLength - META_BLOCK_BYTES;
    const isConcat = mode === MetaMode.append || mode === MetaMode.prepend;
    const expectedCas = this.command.cas();
    // As in memcached, append and prepend ignore a CAS value of 0. In the other modes, 0 matches no item.
    const hasCas = block.has(MetaFlag.cas) && !(isConcat && expectedCas === 0);
    if (item === undefined) {
      if (mode === MetaMode.replace || mode === MetaMode.set) {
        if (hasCas) return 'notFound';
        if (mode === MetaMode.replace) return 'notStored';
      }
      if (isConcat && !block.has(MetaFlag.vivify)) return 'notStored';
    } else if (mode === MetaMode.add) {
      return 'notStored';
    }
    let isOlder = false;
    if (item !== undefined && hasCas && item.cas !== expectedCas) {
      isOlder = !isConcat && expectedCas !== 0 && block.has(MetaFlag.invalidate) && expectedCas < item.cas;
      if (!isOlder) return 'exists';
    }
    const valueLength = isConcat && item !== undefined ? item.valueLength + dataLength : dataLength;
    const rejection = this.#checkLimits(item, valueLength, limits);
    if (rejection !== null) {
      // Remove the old item, so that clients do not keep reading the value that this set was meant to replace.
      if (mode === MetaMode.set && item !== undefined && !hasCas) this.store.remove(item);
      return rejection;
    }
    this.#write(item, payload, isConcat, isOlder);
    return 'stored';
  }

  #write(item: StoredItem | undefined, payload: Buffer, isConcat: boolean, isOlder: boolean): void {
    const value = this.#buildNewValue(item, isConcat, payload);
    const { flags, exptimeSeconds } = this.command;
    this.state.totalItems++;
    const cas = this.#newCas();
    if (item === undefined) {
      const created = this.#insert(payload, value, flags, cas);
      this.item = created;
      this.#setExpiry(created, exptimeToExpiryMs(isConcat ? this.block.vivifySeconds : exptimeSeconds, this.nowMs));
      return;
    }
    this.item = item;
    if (isConcat) {
      this.store.update(item, value, item.flags, item.expiresAtMs, cas, this.nowMs);
      return;
    }
    // With the I flag, a write with an older CAS value is stored as stale, and keeps the old TTL and WON bit.
    const tokens = isOlder ? STALE_FLAG | (item.tokens & RECACHE_WON_FLAG) : 0;
    this.store.update(item, value, flags, item.expiresAtMs, cas, this.nowMs);
    this.store.setRecacheFlags(item, tokens);
    if (!isOlder) this.#setExpiry(item, exptimeToExpiryMs(exptimeSeconds, this.nowMs));
  }

  #buildNewValue(item: StoredItem | undefined, isConcat: boolean, payload: Buffer): NewValue {
    const start = this.command.valueStart + META_BLOCK_BYTES;
    const end = this.command.valueStart + this.command.valueLength;
    if (!isConcat || item === undefined) return this.value.setToBytes(payload, start, end);
    return this.value.setToConcatenation(item, this.block.mode === MetaMode.prepend, payload, start, end);
  }

  #delete(item: StoredItem | undefined): ResultCode {
    const block = this.block;
    if (item === undefined) return 'notFound';
    if (block.has(MetaFlag.cas) && item.cas !== this.command.cas()) return 'exists';
    const removeValue = block.has(MetaFlag.removeValue);
    if (!removeValue && !block.has(MetaFlag.invalidate)) {
      this.store.remove(item);
      return 'deleted';
    }
    const cas = this.#newCas();
    if (removeValue) {
      this.store.update(item, this.value.setToText(''), this.command.flags, Number.POSITIVE_INFINITY, cas, this.nowMs);
    }
    this.store.setCas(item, cas);
    if (block.has(MetaFlag.invalidate)) this.store.setRecacheFlags(item, STALE_FLAG);
    if (block.has(MetaFlag.exptime)) this.#setExpiry(item, exptimeToExpiryMs(this.command.exptimeSeconds, this.nowMs));
    return 'deleted';
  }

  #arithmetic(found: StoredItem | undefined, payload: Buffer, limits: BatchHeader): ResultCode {
    const block = this.block;
    if (found === undefined) return this.#createCounter(payload, limits);
    if (found.valueLength === 0) return 'nonNumeric';
    const expectedCas = this.command.cas();
    if (block.has(MetaFlag.cas) && expectedCas !== 0 && found.cas !== expectedCas) return 'exists';
    const direction = block.has(MetaFlag.decrement) ? 'down' : 'up';
    const text = this.applyDelta(found, block.deltaHigh, block.deltaLow, direction);
    if (text === null) return 'nonNumeric';
    const rejection = text.length > found.valueLength ? this.#checkLimits(found, text.length, limits) : null;
    if (rejection !== null) return rejection;
    this.storeNumber(found, text, this.#newCas());
    this.#applyTtlAndSetResult(found, false, text, false);
    return 'number';
  }

  #createCounter(payload: Buffer, limits: BatchHeader): ResultCode {
    const block = this.block;
    if (!block.has(MetaFlag.vivify)) return 'notFound';
    const text = String(casFromHalves(block.initialHigh, block.initialLow));
    const rejection = this.#checkLimits(undefined, text.length, limits);
    if (rejection !== null) return rejection;
    this.#applyTtlAndSetResult(this.#createItem(payload, text), true, text, true);
    return 'number';
  }

  #createItem(payload: Buffer, value: string): StoredItem {
    this.state.totalItems++;
    return this.#insert(payload, this.value.setToText(value), 0, this.#newCas());
  }

  /** Inserts a non-expiring item under the command's key. */
  #insert(payload: Buffer, value: NewValue, flags: number, cas: Cas): StoredItem {
    const { keyStart, valueStart } = this.command;
    const never = Number.POSITIVE_INFINITY;
    return this.store.insert(payload, keyStart, valueStart, value, flags, never, cas, this.nowMs);
  }

  #newCas(): Cas {
    const { newCasHigh, newCasLow } = this.block;
    return this.block.has(MetaFlag.newCas) ? casFromHalves(newCasHigh, newCasLow) : nextCas(this.state);
  }

  /**
   * Returns the item's expiration time after the command: from the T flag, or from N if the item was just created. If
   * both apply, the flag that came last in the request wins.
   */
  #expiryAfterCommand(item: StoredItem, wasCreated: boolean): number {
    const block = this.block;
    const setsTtl = block.has(MetaFlag.exptime);
    if (wasCreated && (!setsTtl || block.has(MetaFlag.vivifyLast)))
      return exptimeToExpiryMs(block.vivifySeconds, this.nowMs);
    return setsTtl ? exptimeToExpiryMs(this.command.exptimeSeconds, this.nowMs) : item.expiresAtMs;
  }

  /** Returns the expiration time after only the first of the N and T flags, as reported by a t flag between them. */
  #expiryAfterFirstTtlFlag(item: StoredItem, wasCreated: boolean, finalExpiryMs: number): number {
    const block = this.block;
    if (!block.has(MetaFlag.exptime) || !block.has(MetaFlag.vivify)) return finalExpiryMs;
    if (block.has(MetaFlag.vivifyLast)) return exptimeToExpiryMs(this.command.exptimeSeconds, this.nowMs);
    return wasCreated ? exptimeToExpiryMs(block.vivifySeconds, this.nowMs) : item.expiresAtMs;
  }

  /** Sets the item's expiration time, or removes the item immediately if that time has already passed. */
  #setExpiry(item: StoredItem, expiresAtMs: number): void {
    if (expiresAtMs > this.nowMs) this.store.setExpiry(item, expiresAtMs);
    else this.store.expire(item, expiresAtMs);
  }

  #checkLimits(item: StoredItem | undefined, valueLength: number, limits: BatchHeader): ResultCode | null {
    const { keyLength } = this.command;
    if (isTooLarge(keyLength + valueLength, limits)) return 'tooLarge';
    return this.checkCapacity(storeGrowthBytes(keyLength, item, valueLength), limits);
  }
}
