/** One run of a transaction's function: the items that it read, the writes that it buffered, and their commit. */
import type { Clock } from '../base/clock.ts';
import { previewValue, RaftkvError } from '../base/errors.ts';
import type { IncrOptions, Item, SetOptions, TransactionContext, WriteOptions } from './api.ts';
import {
  checkOptions,
  checkSetOptions,
  INCR_OPTION_RULES,
  toBytes,
  UINT64_MAX,
  WRITE_OPTION_RULES,
} from './arguments.ts';
import type { Command, Commands } from './commands.ts';
import { DecodedValues } from './decoded-values.ts';
import { buildReplacementWrite, buildWrite, storeCommand, type Write } from './items.ts';
import type { Place } from './key-queue.ts';
import { failureError } from './nodes/outcomes.ts';
import { addToCounter, checkBound, combineSums, resultOf, type Sum, sumCommand, toSum } from './sums.ts';
import { checkUnused } from './unused-arguments.ts';

export class TransactionAttempt {
  /** The error of a failed read, which distinguishes it from an error of the application. */
  readError: unknown;
  /** The key on which a commit of several keys has failed. */
  conflictKey: string | undefined;
  readonly #commands: Commands;
  readonly #clock: Clock;
  readonly #readPromises = new Map<string, Promise<Item | null>>();
  /** The results of the completed reads; null for a missing item. */
  readonly #readResults = new Map<string, Item | null>();
  readonly #decoded = new DecodedValues();
  /** Null deletes the item. */
  readonly #bufferedWrites = new Map<string, Write | null>();
  /** The additions to counters that this run has neither read nor written. */
  readonly #sums = new Map<string, Sum>();
  /** The net changes of the other counters that are yet to be judged, each with the count before it. */
  readonly #knownSums = new Map<string, { readonly count: bigint; readonly sum: Sum }>();
  /** The last operation on each key that has had an `add` or `incr`. Keeps their order even if none is awaited. */
  readonly #lastOperationByKey = new Map<string, Promise<unknown>>();
  /** The operations that have not succeeded yet. */
  #unfinishedCount = 0;
  #hasEnded = false;
  readonly #cancellation = new AbortController();

  readonly transaction: TransactionContext = TransactionAttempt.#viewOf(this);

  constructor(commands: Commands, clock: Clock) {
    this.#commands = commands;
    this.#clock = clock;
  }

  /** The application's view. Its methods do not use `this`, so they can be destructured. */
  static #viewOf(attempt: TransactionAttempt): TransactionContext {
    return {
      async getItem(key) {
        checkUnused('transaction.getItem', 1, arguments);
        return attempt.#getItem(key);
      },
      async get(key) {
        checkUnused('transaction.get', 1, arguments);
        return attempt.#decoded.text(key, (await attempt.#getItem(key))?.value);
      },
      async getJson(key) {
        checkUnused('transaction.getJson', 1, arguments);
        return attempt.#decoded.json(key, (await attempt.#getItem(key))?.value);
      },
      set(key, value, options = {}) {
        checkUnused('transaction.set', 3, arguments);
        attempt.#set(key, attempt.#decoded.checkWrite(toBytes(value)), options);
      },
      setJson(key, value, options = {}) {
        checkUnused('transaction.setJson', 3, arguments);
        attempt.#set(key, attempt.#decoded.encodeJson(key, value), options);
      },
      add(key, value, options = {}) {
        checkUnused('transaction.add', 3, arguments);
        return attempt.#add(key, value, options);
      },
      incr(key, by = 1, options = {}) {
        checkUnused('transaction.incr', 3, arguments);
        return attempt.#incr(key, by, options);
      },
      sum(key, by, options = {}) {
        checkUnused('transaction.sum', 3, arguments);
        attempt.#sum(key, by, options);
      },
      delete(key) {
        checkUnused('transaction.delete', 1, arguments);
        attempt.write(key, () => null);
      },
    };
  }

  /** Buffers the write that `createWrite` returns, after the earlier operations on the key. */
  write(key: string, createWrite: () => Write | null): void {
    this.#checkWritable(key);
    // An overwrite makes a sum pointless, but not its bound.
    if (this.#sums.get(key)?.bounds) this.#convertToKnownSum(key);
    this.#sums.delete(key);
    const overwrite = () => {
      this.#judgeKnownSum(key);
      this.#bufferedWrites.set(key, createWrite());
    };
    if (this.#lastOperationByKey.has(key)) void this.#enqueue(key, async () => overwrite());
    else overwrite();
  }

  /** The keys that were read, each with whether it is also written. */
  get readSet(): ReadonlyMap<string, boolean> {
    return new Map([...this.#readResults.keys()].map((key) => [key, this.#bufferedWrites.has(key)]));
  }

  /** Rejects further writes. */
  end(): void {
    this.#hasEnded = true;
  }

  /** Keeps the commit from being sent. Has no effect on one that has been. */
  cancel(reason: unknown): void {
    this.#cancellation.abort(reason);
  }

  get canceled(): AbortSignal {
    return this.#cancellation.signal;
  }

  /** False if the commit needs an operation that the application did not await. */
  get isReady(): boolean {
    return this.#unfinishedCount === 0;
  }

  /** The keys that the commit may use, with the key prefix. */
  get storedKeys(): string[] {
    const uses = [this.#readResults, this.#sums, this.#bufferedWrites, this.#lastOperationByKey];
    return uses.flatMap((map) => [...map.keys()]).map((key) => this.#commands.toPrefixedKey(key));
  }

  /** Rejects if an `add` or `incr` failed. */
  async becomeReady(): Promise<void> {
    await Promise.all(this.#lastOperationByKey.values());
  }

  /** Call when ready. @throws RaftkvError REQUEST_REFUSED if a counter that was read or written crosses a bound */
  checkBounds(): void {
    for (const key of this.#knownSums.keys()) this.#judgeKnownSum(key);
  }

  /** Ends the key's net change. @throws RaftkvError REQUEST_REFUSED if it crosses a bound */
  #judgeKnownSum(key: string): void {
    const known = this.#knownSums.get(key);
    this.#knownSums.delete(key);
    if (known !== undefined) checkBound(key, known.count, known.sum);
  }

  /** Applies all writes if no item that was read has changed. Otherwise applies none, and returns false. */
  commit(place: Place | undefined): Promise<boolean> {
    const commands = place ? this.#commands.via(place.send) : this.#commands.withOptions({ signal: this.canceled });
    if (this.#sums.size === 0) return this.#commit(commands, this.#bufferedWrites);
    // The sums go last: after a stale read, the function must run again even if a counter is not a number.
    return this.#commitAll(commands, [...this.#encodeCommands(this.#bufferedWrites), ...this.#encodeSums()], 'once');
  }

  /** Returns whether the items that were read form a consistent snapshot. Writes nothing. */
  validateReads(): Promise<boolean> {
    return this.#commit(this.#commands, new Map());
  }

  async #commit(commands: Commands, writes: ReadonlyMap<string, Write | null>): Promise<boolean> {
    const keys = new Set([...this.#readResults.keys(), ...writes.keys()]);
    if (keys.size <= 1 && writes.size === 0) return true;
    const [key = ''] = keys;
    const item = this.#readResults.get(key);
    if (keys.size > 1 || item === undefined)
      return this.#commitAll(commands, this.#encodeCommands(writes), writes.size === 0 ? 'check' : 'once');
    // Reading and writing a single item needs only a conditional write.
    const write = writes.get(key);
    if (write) return commands.store(key, write, item?.unique ?? null);
    return item === null ? (await commands.getItem(key)) === null : commands.delete(key, item.unique);
  }

  #commitAll(commands: Commands, encoded: readonly Command[], effect: 'check' | 'once'): Promise<boolean> {
    return commands.tryCommit(encoded, effect).then((outcome) => {
      if (!outcome.isCommitted) this.conflictKey = encoded[outcome.failedIndex]?.key;
      return outcome.isCommitted;
    });
  }

  #encodeSums(): Command[] {
    return [...this.#sums].map(([key, sum]) => ({
      key,
      parts: [sumCommand(this.#commands.toPrefixedKey(key), sum, this.#clock)],
      boundedSum: sum.bounds && sum,
    }));
  }

  /** A stored value carries its own condition (`cas` or `add`). Every other item that was read needs a `check`. */
  #encodeCommands(writes: ReadonlyMap<string, Write | null>): Command[] {
    const checks = [...this.#readResults]
      .filter(([key]) => !writes.get(key))
      .map(([key, item]) => ({ key, parts: [`check ${this.#commands.toPrefixedKey(key)} ${item?.unique ?? 0}`] }));
    const changes = [...writes].map(([key, write]) => {
      const stored = this.#commands.toPrefixedKey(key);
      const item = this.#readResults.get(key);
      const unique = item === null ? null : item?.unique;
      return { key, parts: write === null ? [`delete ${stored}`] : storeCommand(stored, write, unique, this.#clock) };
    });
    return [...checks, ...changes];
  }

  async #getItem(key: string): Promise<Item | null> {
    this.#checkUndamaged(key);
    this.#convertToKnownSum(key);
    if (this.#lastOperationByKey.has(key)) await this.#lastOperationByKey.get(key);
    const write = this.#bufferedWrites.get(key);
    if (write === undefined) return this.#getStored(key);
    if (write === null) return null;
    const ttlSeconds = write.keepTtl === 'no' ? write.ttlSeconds || null : (await this.#getStored(key))?.ttlSeconds;
    return { value: Buffer.from(write.value), unique: '', flags: write.flags, ttlSeconds: ttlSeconds ?? null };
  }

  /** Reads each key only once, so that reads are repeatable. */
  #getStored(key: string): Promise<Item | null> {
    const read = this.#readPromises.get(key) ?? this.#read(key);
    this.#readPromises.set(key, read);
    return read;
  }

  async #read(key: string): Promise<Item | null> {
    try {
      // `getItem` accepts more keys than the commit could check.
      this.#commands.toPrefixedKey(key);
      const item = await this.#commands.getItem(key);
      this.#readResults.set(key, item);
      return item;
    } catch (error) {
      this.readError = error;
      throw error;
    }
  }

  #set(key: string, value: Uint8Array, options: SetOptions): void {
    checkSetOptions(options);
    // Copied, because the application may reuse its buffer before the commit.
    const write = buildWrite(Buffer.from(value), options);
    // The TTL to keep depends on whether the sum creates the counter.
    if (options.keepTtl && this.#sums.get(key)?.ttlSeconds) this.#convertToKnownSum(key);
    this.write(key, () => {
      const earlier = this.#bufferedWrites.get(key);
      // After an earlier write of the same key, the TTL to keep is the result of that write, not the stored one.
      if (write.keepTtl === 'no' || earlier === undefined) return write;
      return { ...write, ttlSeconds: earlier?.ttlSeconds ?? 0, keepTtl: earlier?.keepTtl ?? 'no' };
    });
  }

  #add(key: string, value: string | Uint8Array, options: WriteOptions): Promise<boolean> {
    checkOptions(options, WRITE_OPTION_RULES);
    this.#checkWritable(key);
    const write = buildWrite(Buffer.from(this.#decoded.checkWrite(toBytes(value))), options);
    return this.#enqueue(key, async () => {
      const buffered = this.#bufferedWrites.get(key);
      if ((buffered === undefined ? await this.#getStored(key) : buffered) !== null) return false;
      // A decrease may have left the counter missing.
      this.#judgeKnownSum(key);
      this.#bufferedWrites.set(key, write);
      return true;
    });
  }

  #incr(key: string, by: number | bigint, options: IncrOptions): Promise<bigint> {
    checkOptions(options, INCR_OPTION_RULES);
    this.#checkWritable(key);
    const sum = toSum(by, options);
    return this.#enqueue(key, async () => {
      // The application acts on the result, so no earlier or later sum can make up for a crossed bound.
      this.#judgeKnownSum(key);
      const count = await this.#addToKnownSum(key, sum);
      this.#judgeKnownSum(key);
      return resultOf(sum, count);
    });
  }

  #sum(key: string, by: number | bigint, options: IncrOptions): void {
    checkOptions(options, INCR_OPTION_RULES);
    this.#checkWritable(key);
    const sum = toSum(by, options);
    const earlier = this.#sums.get(key);
    const combined = combineSums(earlier, sum);
    const isReadOrWritten = this.#readPromises.has(key) || this.#bufferedWrites.has(key);
    // No single command subtracts 5 and then adds 3 without a `min`: that turns 1 into 3, but 10 into 8.
    const mayHaveStopped = earlier !== undefined && earlier.delta < 0n && startsOverAfterStop(earlier, sum);
    // And none can compare a change of more than 64 bits with a bound.
    const isTooLarge = combined.bounds && (combined.delta > UINT64_MAX || -combined.delta > UINT64_MAX);
    if (isReadOrWritten || mayHaveStopped || isTooLarge) this.#enqueueSum(key, sum);
    else this.#sums.set(key, combined);
  }

  /** Lets the next operation on the key see the result of its sum, at the cost of reading the counter. */
  #convertToKnownSum(key: string): void {
    const sum = this.#sums.get(key);
    // A read after the end must not remove a sum from the commit.
    if (sum === undefined || this.#hasEnded) return;
    this.#sums.delete(key);
    this.#enqueueSum(key, sum);
  }

  #enqueueSum(key: string, sum: Sum): void {
    void this.#enqueue(key, () => this.#addToKnownSum(key, sum));
  }

  /** Reads the counter, buffers its new count, and returns that count as it would be stored. */
  async #addToKnownSum(key: string, addition: Sum): Promise<bigint> {
    const buffered = this.#bufferedWrites.get(key);
    const item = buffered === undefined ? await this.#getStored(key) : null;
    const existing = buffered ?? item;
    const current = parseCounter(key, existing?.value);
    const earlier = this.#knownSums.get(key);
    const hasStopped = earlier !== undefined && earlier.count + earlier.sum.delta < 0n;
    if (hasStopped && startsOverAfterStop(earlier.sum, addition)) this.#judgeKnownSum(key);
    const known = this.#knownSums.get(key);
    const [count, sum] = [known?.count ?? current, combineSums(known?.sum, addition)];
    this.#knownSums.set(key, { count, sum });
    const total = addToCounter(count, sum.delta);
    const { ttlSeconds } = addition;
    if (existing === null && ttlSeconds === undefined) return total;
    const value = Buffer.from(`${total}`);
    const write = buffered ?? buildReplacementWrite(item, value, item === null ? { ttlSeconds } : {});
    this.#bufferedWrites.set(key, { ...write, value });
    return total;
  }

  #enqueue<Result>(key: string, operation: () => Promise<Result>): Promise<Result> {
    this.#convertToKnownSum(key);
    const result = this.#lastOperationByKey.get(key)?.then(operation) ?? operation();
    this.#lastOperationByKey.set(key, result);
    this.#unfinishedCount++;
    // `becomeReady` reports the error if the application does not await the result.
    result.then(
      () => this.#unfinishedCount--,
      () => {},
    );
    return result;
  }

  #checkWritable(key: string): void {
    this.#commands.toPrefixedKey(key);
    this.#checkUndamaged(key);
    if (!this.#hasEnded) return;
    const message = `${previewValue(key)} is written after the transaction's function has returned`;
    const error = new RaftkvError(
      'REQUEST_INVALID',
      message,
      "Await everything that the transaction's function starts.",
    );
    // The other writes alone may be half of what the application meant, such as an order without its stock.
    this.cancel(error);
    throw error;
  }

  /** A key that has been read before any damage cannot have been built from it. */
  #checkUndamaged(key: string): void {
    if (!this.#readPromises.has(key)) this.#decoded.checkKey(key);
  }
}

/**
 * Whether `later` begins a new net change if `earlier` has stopped at 0. Netting them would set the increase against
 * the part of the decrease that was not taken.
 */
function startsOverAfterStop(earlier: Sum, later: Sum): boolean {
  return earlier.bounds?.min === undefined && later.delta > 0n;
}

function parseCounter(key: string, value: Uint8Array | undefined): bigint {
  const [, digits] = /^\s*\+?(\d{1,64})\s*$/.exec(value === undefined ? '0' : Buffer.from(value).toString()) ?? [];
  if (digits !== undefined && BigInt(digits) <= UINT64_MAX) return BigInt(digits);
  throw failureError('REQUEST_REFUSED', {
    message: `incr ${previewValue(key)}: the value is not an unsigned 64-bit number`,
    reason: 'NOT_A_NUMBER',
  });
}
