import { RaftkvError } from '../../../base/errors.ts';
import { joinWithCrlf } from '../../../client/items.ts';
import type { Sender } from '../../../client/nodes/failover.ts';
import { absoluteExptime } from '../../../memcached/encoding.ts';
import { type ListingEntry, parseListingLine } from '../../admin/listing.ts';
import { expirySeconds, NOT_IN_TEXT_KEY } from '../../files/export-format.ts';
import type { PackedItem } from './packed-item.ts';

/**
 * The requests that `raftkv import` sends to the cluster. They name no keys for the sender to order by, because an
 * import never has two requests for one key in flight.
 */

/** An item in the cluster, compared with the one to import. */
export interface ExistingItem {
  readonly cas: string;
  readonly valueBytes: number;
  readonly isIdentical: boolean;
}

/** Below the smallest `limits.multiGetLineBytesMax` that a node can have. A longer line would close the connection. */
const LIST_LINE_BYTES_MAX = 4_000;
const LIST_COMMAND = 'list * b v f e';
const FULL_PAGE_LINE = 'EN m';
const LIST_LAST_LINE_PATTERN = /^EN/;
const COMMIT_LAST_LINE_PATTERN = /^(NOT_)?COMMITTED/;

export class ImportTarget {
  readonly #sender: Sender;
  readonly #canCheckPermissions: boolean;

  /** @param canCheckPermissions whether the cluster might deny a write */
  constructor(sender: Sender, canCheckPermissions: boolean) {
    this.#sender = sender;
    this.#canCheckPermissions = canCheckPermissions;
  }

  /**
   * Returns what the cluster has under the keys of `items`. Avoids `mg`, which could win the right to recache a stale
   * item.
   * @throws RaftkvError see `Sender.send`
   */
  async find(items: readonly PackedItem[]): Promise<Map<string, ExistingItem>> {
    const itemsByKey = new Map(items.map((item) => [item.key, item]));
    const found = new Map<string, ExistingItem>();
    const onListed = (entry: ListingEntry, value: Buffer): void => {
      const item = itemsByKey.get(entry.key);
      if (item !== undefined) found.set(item.key, compare(item, entry, value));
    };
    await Promise.all(splitIntoListings(itemsByKey.keys()).map((keys) => this.#list(keys, onListed)));
    return found;
  }

  /** Reads a page at a time, because the values may be much larger than those in the input. */
  async #list(keys: readonly string[], onListed: (entry: ListingEntry, value: Buffer) => void): Promise<void> {
    for (let rest = keys; rest.length > 0; ) {
      const request = joinWithCrlf([LIST_COMMAND + rest.map(keyFlag).join('')]);
      const { line, before = [] } = await this.#sender.send([], request, 'read', { lastLine: LIST_LAST_LINE_PATTERN });
      let lastKey = '';
      for (const reply of before) {
        const entry = parseListingLine(reply.line);
        const value = reply.values.get('');
        if (value !== undefined) onListed(entry, value);
        lastKey = entry.key;
      }
      rest = line === FULL_PAGE_LINE ? rest.slice(rest.indexOf(lastKey) + 1) : [];
    }
  }

  /**
   * Returns false if the key has changed since it was looked up. The write is always conditional, because a plain `set`
   * that a full store rejects would delete the old value.
   * @param cas the CAS value of the item to replace; null if the key must not exist
   * @throws RaftkvError REQUEST_REFUSED if the store is full; see `Sender.send`
   */
  async write({ key, valueBase64, flags, expiresAtMs }: PackedItem, cas: string | null): Promise<boolean> {
    const name = btoa(key);
    const value = atob(valueBase64);
    const line = `ms ${name} ${value.length} b F${flags} T${exptimeOf(expiresAtMs)} ${cas === null ? 'ME' : `C${cas}`}`;
    const reply = await this.#sender.send([], Buffer.from(`${line}\r\n${value}\r\n`, 'latin1'), 'once');
    return reply.line === 'HD';
  }

  /**
   * Checks that the user may write `keys`, with a transaction whose two conditions contradict each other. The node
   * authorizes all of its commands, but it can never commit.
   * @throws RaftkvError ACCESS_REFUSED
   */
  async checkWritable(keys: readonly string[]): Promise<void> {
    // Transactions have no base64 keys.
    const names = keys.filter((key) => !NOT_IN_TEXT_KEY.test(key));
    const [first] = names;
    if (!this.#canCheckPermissions || first === undefined) return;
    const commands = ['begin', `check ${first} 0`, `check ${first} 1`, ...names.map((name) => `touch ${name} 0`)];
    const body = `${commands.join('\r\n')}\r\n`;
    const shape = { lastLine: COMMIT_LAST_LINE_PATTERN, numberAt: body.length };
    try {
      await this.#sender.send([], Buffer.from(`${body}commit\r\n`, 'latin1'), 'once', shape);
    } catch (error) {
      // A dry run needs no disk space, and an import reports the full disks at its first write.
      if (!(error instanceof RaftkvError) || error.reason !== 'DISK_FULL') throw error;
    }
  }
}

function keyFlag(key: string): string {
  return ` K${btoa(key)}`;
}

/** Returns groups of keys that each fit in the line of one `list`. */
function splitIntoListings(keys: Iterable<string>): string[][] {
  const groups: string[][] = [];
  let freeBytes = 0;
  for (const key of keys) {
    const bytes = keyFlag(key).length;
    if (bytes > freeBytes) {
      groups.push([]);
      freeBytes = LIST_LINE_BYTES_MAX - LIST_COMMAND.length;
    }
    groups.at(-1)?.push(key);
    freeBytes -= bytes;
  }
  return groups;
}

function compare(item: PackedItem, { cas, flags, expiresAtMs }: ListingEntry, value: Buffer): ExistingItem {
  const isSameExpiry = exptimeOf(expiresAtMs) === exptimeOf(item.expiresAtMs);
  const isIdentical = isSameExpiry && flags === item.flags && value.toString('base64') === item.valueBase64;
  return { cas, valueBytes: value.length, isIdentical };
}

/** Returns the exptime for an expiration time in the future: a Unix time, or 0 for never. */
function exptimeOf(expiresAtMs: number): number {
  return absoluteExptime(expirySeconds(expiresAtMs));
}
