import { forEachPrefix } from '../../terminal/key-prefixes.ts';

/**
 * Sums up items by key prefix, exactly and in bounded memory. The keys arrive in order, so those with a common prefix
 * are adjacent. Only the prefixes of the current key are open, and a finished one keeps only its largest children.
 */

export interface Totals {
  items: number;
  /** As counted against `limits.storeBytesMax`. */
  bytes: number;
  neverExpiringItems: number;
  neverExpiringBytes: number;
}

export interface PrefixUsage extends Totals {
  /** A latin1 string (one character per byte). */
  readonly prefix: string;
  /** The largest longer prefixes, largest first. The totals also include the items that belong to none of them. */
  readonly children: PrefixUsage[];
}

/** How many levels of prefixes are kept below the root. */
const DEPTH_MAX = 3;

/** Inserts `entry` into a list that is sorted by size, largest first, and keeps at most `countMax` entries. */
export function keepLargest<T extends { readonly bytes: number }>(list: T[], entry: T, countMax: number): void {
  const position = list.findLastIndex(({ bytes }) => bytes >= entry.bytes) + 1;
  if (position >= countMax) return;
  list.splice(position, 0, entry);
  if (list.length > countMax) list.pop();
}

export class PrefixTree {
  readonly #root: PrefixUsage;
  /** The prefixes of the last key below the root, shortest first. */
  readonly #openPrefixes: PrefixUsage[] = [];
  readonly #separators: string;
  readonly #childrenMax: number;

  constructor(prefix: string, separators: string, childrenMax: number) {
    this.#root = emptyUsage(prefix);
    this.#separators = separators;
    this.#childrenMax = childrenMax;
  }

  /** @param key starts with the root's prefix, and sorts after all earlier keys */
  add(key: string, bytes: number, neverExpires: boolean): void {
    while (!key.startsWith(this.#innermostOpenPrefix().prefix) && this.#openPrefixes.length > 0) this.#closeInnermost();
    forEachPrefix(key, this.#innermostOpenPrefix().prefix.length, this.#separators, (length) => {
      this.#openPrefixes.push(emptyUsage(key.slice(0, length)));
    });
    const count = Number(neverExpires);
    addTotals(this.#innermostOpenPrefix(), {
      items: 1,
      bytes,
      neverExpiringItems: count,
      neverExpiringBytes: count * bytes,
    });
  }

  finish(): PrefixUsage {
    while (this.#openPrefixes.length > 0) this.#closeInnermost();
    return this.#root;
  }

  #innermostOpenPrefix(): PrefixUsage {
    return this.#openPrefixes.at(-1) ?? this.#root;
  }

  #closeInnermost(): void {
    const usage = this.#innermostOpenPrefix();
    this.#openPrefixes.pop();
    const parent = this.#innermostOpenPrefix();
    addTotals(parent, usage);
    // The rest of a single item's key says nothing about a group of keys.
    if (usage.items === 1) usage.children.length = 0;
    // If all keys that start with `rate-` start with `rate-limit:`, only the longer prefix is worth a level.
    const [largest] = usage.children;
    const kept = largest?.items === usage.items ? largest : usage;
    truncateToDepth(kept, DEPTH_MAX - 1);
    keepLargest(parent.children, kept, this.#childrenMax);
  }
}

function emptyUsage(prefix: string): PrefixUsage {
  return { prefix, items: 0, bytes: 0, neverExpiringItems: 0, neverExpiringBytes: 0, children: [] };
}

function addTotals(sum: Totals, part: Totals): void {
  sum.items += part.items;
  sum.bytes += part.bytes;
  sum.neverExpiringItems += part.neverExpiringItems;
  sum.neverExpiringBytes += part.neverExpiringBytes;
}

function truncateToDepth({ children }: PrefixUsage, levels: number): void {
  if (levels === 0) children.length = 0;
  for (const child of children) truncateToDepth(child, levels - 1);
}
