import { createDeferred } from '../../../base/abort.ts';
import { closestMatch } from '../../../base/errors.ts';
import type { Client, IncrOptions, RaftkvClient, TransactionContext } from '../../../client/api.ts';
import { ITEM_TEXT_BYTES_MAX } from '../../../config/bounded-input.ts';
import { UsageError } from '../../terminal/output.ts';
import { transactionTooLargeError } from './input-limits.ts';

/** The single-item operations that work both inside and outside a transaction. */
export interface ItemOperations extends Pick<Client, 'getItem' | 'set' | 'add' | 'delete'> {
  /** Returns the new count, or null if only the commit determines it. */
  incr(key: string, by: number | bigint, options: IncrOptions): Promise<bigint | null>;
}

/** A line was not run, because an earlier line has aborted its transaction. */
export class SkippedLine extends UsageError {}

/** How transactions start and end here, in SQL, in Redis and in etcdctl. */
const START_WORDS = ['begin', 'start', 'multi', 'transaction', 'txn', 'tx'];
const END_WORDS = ['commit', 'abort', 'rollback', 'exec', 'discard'];

function firstWordOf(line: string): string {
  return /^[^a-z#]*(?:raftkv +cli +)?([a-z]+)/i.exec(line)?.[1]?.toLowerCase() ?? '';
}

function looksLikeStart(line: string): boolean {
  const word = firstWordOf(line);
  return START_WORDS.includes(word) || closestMatch(word, ['begin']) !== undefined;
}

interface OpenTransaction {
  readonly items: ItemOperations;
  /** Lets the transaction callback return, which commits the writes. */
  readonly commit: () => void;
  readonly abortController: AbortController;
  /** Resolves to false on a conflict, that is, if an item that was read has changed. */
  readonly outcome: Promise<boolean>;
}

/** Adapts the callback-based `Client.transact` to the shell's `begin`, `commit` and `abort` commands. */
export class ShellTransaction {
  readonly #client: RaftkvClient;
  /** `failed` lasts until `commit` or `abort`, so that the remaining lines do not run outside the transaction. */
  #state: OpenTransaction | 'failed' | 'none' = 'none';

  constructor(client: RaftkvClient) {
    this.#client = client;
  }

  /** Null unless a transaction is open and has not failed. */
  get items(): ItemOperations | null {
    return typeof this.#state === 'object' ? this.#state.items : null;
  }

  /** True from `begin` until `commit` or `abort`. */
  get isPending(): boolean {
    return this.#state !== 'none';
  }

  get hasFailed(): boolean {
    return this.#state === 'failed';
  }

  /** Aborts the transaction that a failed line belonged to or tried to start. Returns whether there was one. */
  async handleFailedLine(line: string): Promise<boolean> {
    if (this.hasFailed) {
      if (END_WORDS.includes(firstWordOf(line))) this.#state = 'none';
      return false;
    }
    if (this.items === null && !looksLikeStart(line)) return false;
    await this.#fail();
    return true;
  }

  /** Aborts the transaction if it is open, so that its remaining lines are skipped. */
  async #fail(): Promise<void> {
    if (this.items !== null) await this.abort();
    this.#state = 'failed';
  }

  /**
   * Aborts the open transaction, and returns whether there was one, or whether the lines leave one unfinished. If they
   * include its end, no later line belongs to it, and so none is skipped.
   */
  async handleDiscardedLines(lines: readonly string[]): Promise<boolean> {
    const wasOpen = this.items !== null;
    if (wasOpen) await this.#fail();
    for (const line of lines) await this.handleFailedLine(line);
    return wasOpen || this.hasFailed;
  }

  /** @throws RaftkvError see `Client.transact` */
  async begin(): Promise<void> {
    const stop = new AbortController();
    const { promise: committed, resolve: commit } = createDeferred();
    const { promise: begun, resolve: begin } = createDeferred<ItemOperations>();
    let runs = 0;
    const work = async (transaction: TransactionContext) => {
      // `transact` reruns the callback after a conflict, but the user's commands cannot be replayed.
      if (++runs > 1) return false;
      begin(itemOperations(transaction));
      await committed;
      return true;
    };
    const outcome = this.#client.transact(work, { signal: stop.signal });
    const items = await Promise.race([begun, outcome.then(() => null)]);
    if (items !== null) this.#state = { items, commit, abortController: stop, outcome };
  }

  /** Returns false if an item that was read has changed. @throws UsageError; RaftkvError see `Client.transact` */
  commit(): Promise<boolean> {
    const open = this.#takeOpenTransaction();
    if (open === 'failed') throw new SkippedLine('nothing was changed, because a line of the transaction failed');
    open.commit();
    return open.outcome;
  }

  /** @throws UsageError if no transaction is open */
  async abort(): Promise<void> {
    const open = this.#takeOpenTransaction();
    if (open === 'failed') return;
    open.abortController.abort();
    await open.outcome.catch(() => {});
  }

  #takeOpenTransaction(): OpenTransaction | 'failed' {
    const open = this.#state;
    if (open === 'none') throw new UsageError('no transaction is open; start one with `begin`');
    this.#state = 'none';
    return open;
  }
}

/** Far more than a node accepts, so that only a script whose `commit` may never come is stopped here. */
const TRANSACTION_BYTES_MAX = ITEM_TEXT_BYTES_MAX;
/** Roughly the memory that a key takes besides its value, whether it is read or written. */
const KEY_OVERHEAD_BYTES = 1_024;

/** Limits the memory that a script's input can make a transaction hold. A key's last write replaces the others. */
function withMemoryLimit(transaction: TransactionContext): Pick<TransactionContext, 'getItem' | 'set' | 'sum'> {
  const bytesOfKey = new Map<string, number>();
  let totalBytes = 0;
  const charge = (key: string, valueBytes: number) => {
    const bytes = valueBytes + KEY_OVERHEAD_BYTES;
    totalBytes += bytes - (bytesOfKey.get(key) ?? 0);
    if (totalBytes > TRANSACTION_BYTES_MAX) throw transactionTooLargeError(TRANSACTION_BYTES_MAX);
    bytesOfKey.set(key, bytes);
  };
  return {
    async getItem(key) {
      if (!bytesOfKey.has(key)) charge(key, 0);
      return transaction.getItem(key);
    },
    set(key, value, options) {
      charge(key, Buffer.byteLength(value));
      transaction.set(key, value, options);
    },
    sum(key, by, options) {
      if (!bytesOfKey.has(key)) charge(key, 0);
      transaction.sum(key, by, options);
    },
  };
}

function itemOperations(transaction: TransactionContext): ItemOperations {
  const { getItem, set, sum } = withMemoryLimit(transaction);
  return {
    getItem,
    async set(key, value, options) {
      set(key, value, options);
    },
    async add(key, value, options) {
      if ((await getItem(key)) !== null) return false;
      set(key, value, options);
      return true;
    },
    async delete(key) {
      if ((await getItem(key)) === null) return false;
      transaction.delete(key);
      return true;
    },
    async incr(key, by, options) {
      // Reading the count would make the counter's users conflict, and a script could not tell that from a refusal.
      sum(key, by, options);
      return null;
    },
  };
}
