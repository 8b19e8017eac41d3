import type { TemporaryFile } from '../base/temporary-files.ts';
import { isTooLarge } from '../kv/items/store.ts';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { TRANSACTION_COMMANDS_MAX, TRANSACTION_EXTRA_BYTES_MAX } from '../kv/operations/command-list.ts';
import type { Cas } from '../kv/operations/operations.ts';
import { absoluteExptime, base64Key } from '../memcached/encoding.ts';

/** The conditional writes of an undo, their size limits, and their encoding in the memcached text protocol. */

/** An earlier state of an item, whose value is in the spill file. */
export interface Target {
  readonly valueOffset: number;
  readonly valueBytes: number;
  readonly flags: number;
  readonly expiresAtMs: number;
}

export interface Write {
  /** A latin1 string, one character per byte. */
  readonly key: string;
  /** The condition: the item's current CAS value, or null if the item must not exist. */
  readonly cas: Cas | null;
  /** The item's current expiration time (see `exptimeOf`), which a touch changes without changing the CAS value. */
  readonly exptime: number;
  /** How much the write adds to the size of the store; negative if it frees space. */
  readonly growthBytes: number;
  /** The item to store. `keep` only checks the condition, for a key of a transaction that is already at its target. */
  readonly action: Target | 'delete' | 'keep';
}

/** Writes that take effect together or not at all. */
export type Group = readonly Write[];

/** Converts an expiration time to a Unix time in seconds, rounded up; 0 means never. */
export function exptimeOf(expiresAtMs: number): number {
  return absoluteExptime(Math.ceil(expiresAtMs / 1000));
}

/** Whether the key contains a separator of the text protocol. Only meta commands can send it, not transactions. */
export function needsBase64({ key }: Write): boolean {
  return /[ \r\n]/.test(key);
}

/** Adds up the size of a transaction, as a node does. */
export class TransactionSize {
  readonly #bytesMax: number;
  #commands: number;
  #bytes: number;

  /** @param reservedChecks the number of `check` commands to leave space for */
  constructor(itemBytesMax: number, reservedChecks = 0) {
    this.#commands = reservedChecks;
    this.#bytes = reservedChecks * KEY_BYTES_MAX;
    this.#bytesMax = itemBytesMax + TRANSACTION_EXTRA_BYTES_MAX;
  }

  /** Adds the group, and returns whether the transaction is still within its limits. */
  add(group: Group): boolean {
    for (const { key, action } of group) {
      this.#commands++;
      this.#bytes += key.length + (typeof action === 'object' ? action.valueBytes : 0);
    }
    return this.#commands <= TRANSACTION_COMMANDS_MAX && this.#bytes <= this.#bytesMax;
  }
}

/** Returns why the group cannot be written atomically, or null if it can. */
export function obstacleOf(group: Group, itemBytesMax: number): 'tooLarge' | 'unsupportedKey' | null {
  const hasLargeItem = group.some(
    ({ key, action }) => typeof action === 'object' && isTooLarge(key.length + action.valueBytes, { itemBytesMax }),
  );
  if (hasLargeItem || !new TransactionSize(itemBytesMax).add(group)) return 'tooLarge';
  return group.length > 1 && group.some(needsBase64) ? 'unsupportedKey' : null;
}

/** Whether the write leaves the expiration time as it finds it, and so cannot overwrite a concurrent touch. */
export function keepsTtl(write: Write): boolean {
  const { action, exptime } = write;
  if (typeof action !== 'object') return action === 'keep';
  return exptimeOf(action.expiresAtMs) === exptime && !needsBase64(write);
}

/** Encodes a write as one command of a transaction. */
export function transactionCommand(write: Write, values: TemporaryFile): string {
  const { key, cas, action } = write;
  if (action === 'keep') return `check ${key} ${cas ?? 0}\r\n`;
  // With `check` and `delete`, reverting a transaction could take twice as many commands as a transaction may have.
  if (action === 'delete') return `cas ${key} 0 -1 0 ${cas}\r\n\r\n`;
  const fields = `${key} ${action.flags} ${exptimeOf(action.expiresAtMs)} ${action.valueBytes}`;
  const line = cas === null ? `add ${fields}` : `cas ${fields} ${cas}${keepsTtl(write) ? ' keepttl' : ''}`;
  return `${line}\r\n${values.read(action.valueOffset, action.valueBytes)}\r\n`;
}

/** Encodes a store or a delete as a meta command, which accepts any key. */
export function metaCommand({ key, cas, action }: Write, values: TemporaryFile): string {
  if (typeof action !== 'object') return `md ${base64Key(key)} b C${cas}\r\n`;
  const options = `b F${action.flags} T${exptimeOf(action.expiresAtMs)} ${cas === null ? 'ME' : `C${cas}`}`;
  return `ms ${base64Key(key)} ${action.valueBytes} ${options}\r\n${values.read(action.valueOffset, action.valueBytes)}\r\n`;
}
