import { RaftkvError } from '../../../base/errors.ts';
import { joinWithCrlf } from '../../../client/items.ts';
import type { Sender } from '../../../client/nodes/failover.ts';
import { absoluteExptime, base64Key } from '../../../memcached/encoding.ts';
import { parseListingLine } from '../../admin/listing.ts';
import { expirySeconds, NOT_IN_TEXT_KEY, type PortableItem } from '../../files/export-format.ts';

/** The requests that `raftkv import` sends to the cluster. */

/** An item in the cluster, compared with the one to import. */
export interface ExistingItem {
  readonly cas: string;
  readonly valueBytes: number;
  readonly isIdentical: boolean;
}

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
   * Returns null if the key does not exist. Avoids `mg`, which could win the right to recache a stale item.
   * @throws RaftkvError see `Sender.send`
   */
  async find(item: PortableItem): Promise<ExistingItem | null> {
    const key = base64Key(item.key);
    // Most keys of an import are new, and `me` is much cheaper than a listing.
    if ((await this.#sender.send([key], joinWithCrlf([`me ${key} b`]), 'read')).line === 'EN') return null;
    const request = joinWithCrlf([`list ${key} o b v f e`]);
    const listing = await this.#sender.send([key], request, 'read', { lastLine: LIST_LAST_LINE_PATTERN });
    const [reply] = listing.before ?? [];
    const value = reply?.values.get('');
    if (reply === undefined || value === undefined) return null;
    const { cas, flags, expiresAtMs } = parseListingLine(reply.line);
    const isSameExpiry = exptimeOf(expiresAtMs) === exptimeOf(item.expiresAtMs);
    return {
      cas,
      valueBytes: value.length,
      isIdentical: isSameExpiry && flags === item.flags && value.equals(item.value),
    };
  }

  /**
   * Returns false if the key has changed since it was looked up. The write is always conditional, because a plain `set`
   * that a full store rejects would delete the old value.
   * @param cas the CAS value of the item to replace; null if the key must not exist
   * @throws RaftkvError REQUEST_REFUSED if the store is full; see `Sender.send`
   */
  async write({ key, value, flags, expiresAtMs }: PortableItem, cas: string | null): Promise<boolean> {
    const name = base64Key(key);
    const line = `ms ${name} ${value.length} b F${flags} T${exptimeOf(expiresAtMs)} ${cas === null ? 'ME' : `C${cas}`}`;
    const reply = await this.#sender.send([name], joinWithCrlf([line, value]), 'once');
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

/** Returns the exptime for an expiration time in the future: a Unix time, or 0 for never. */
function exptimeOf(expiresAtMs: number): number {
  return absoluteExptime(expirySeconds(expiresAtMs));
}
