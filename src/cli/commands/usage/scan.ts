import { STORE_OVERHEAD_BYTES_PER_ITEM } from '../../../kv/items/store.ts';
import type { RequestIdsSummary } from '../../../kv/request-records.ts';
import { withAnyNode } from '../../admin/any-node.ts';
import type { ListingEntry } from '../../admin/listing.ts';
import { listOnNode } from '../../admin/listing-pages.ts';
import { readRequestIds } from '../../admin/request-ids.ts';
import { readStats, type ServerAccess } from '../../admin/text-connection.ts';
import { keepLargest, PrefixTree, type PrefixUsage } from './prefix-tree.ts';
import { type QuotaUsage, readQuotaUsage } from './quotas.ts';

/** Measures what fills the store, from a listing of keys and sizes. It requests one page at a time. */

/** What to look at, and in how much detail. */
export interface Scope {
  /** A latin1 string (one character per byte). */
  readonly prefix: string;
  /** The characters that end a prefix. */
  readonly separators: string;
  /** The maximum length of each list. */
  readonly top: number;
}

export interface LargeItem {
  readonly key: string;
  readonly bytes: number;
  /** Unix time in milliseconds; `Infinity` if the item never expires. */
  readonly expiresAtMs: number;
}

export interface StoreUsage {
  /** The whole store, regardless of the prefix. */
  readonly store: { readonly items: number; readonly bytes: number; readonly bytesMax: number };
  readonly requestIds: RequestIdsSummary;
  readonly quotas: readonly QuotaUsage[];
  readonly tree: PrefixUsage;
  readonly largest: readonly LargeItem[];
}

const DENIED_REMEDY = 'Name a prefix that this user may read, or set RAFTKV_AUTH_FILE to another login.';

/** If a node fails, the next one continues after the last key. @throws RaftkvError see `withAnyNode` */
export function scanStore(
  nodes: readonly ServerAccess[],
  { prefix, separators, top }: Scope,
  onProgress: (items: number, storeItems: number) => void,
): Promise<StoreUsage> {
  const tree = new PrefixTree(prefix, separators, top);
  const largest: LargeItem[] = [];
  let lastKey = '';
  let items = 0;
  const addItem = ({ key, valueBytes, expiresAtMs }: ListingEntry) => {
    const bytes = key.length + valueBytes + STORE_OVERHEAD_BYTES_PER_ITEM;
    tree.add(key, bytes, !Number.isFinite(expiresAtMs));
    keepLargest(largest, { key, bytes, expiresAtMs }, top);
    lastKey = key;
    items++;
  };
  return withAnyNode(nodes, async (server) => {
    const readStore = async () => {
      const stats = await readStats(server, 'stats');
      const stat = (name: string) => Number(stats.get(name));
      return { items: stat('curr_items'), bytes: stat('bytes'), bytesMax: stat('limit_maxbytes') };
    };
    const { items: storeItems } = await readStore();
    for await (const entries of listOnNode(server, { prefix, flags: 's t', after: lastKey }, DENIED_REMEDY)) {
      entries.forEach(addItem);
      onProgress(items, storeItems);
    }
    // Read the totals again: unlike a listing, `stats` does not wait for the node to catch up.
    const totals = { store: await readStore(), requestIds: await readRequestIds(server) };
    return { ...totals, quotas: await readQuotaUsage(server, prefix), tree: tree.finish(), largest };
  });
}
