import type { Bytes } from './bytes.ts';
import { type Item, type Listing, type Lock, nextPageStart } from './reads.ts';

/** The rows of a list on screen, which can keep their order while the listing changes. */

export type Row = {
  readonly key: Bytes;
  /** The row is only holding its place, and its other fields are out of date. */
  readonly isGone?: true;
} & (
  | { readonly kind: 'folder' }
  | ({ readonly kind: 'item' } & Pick<Item, 'size' | 'ttl'>)
  | ({
      readonly kind: 'lock';
      /** The label that the row was laid out for. It keeps the row's height while other holders come and go. */
      readonly sizingLabel: Bytes;
    } & Lock)
);

export interface ShownRows {
  readonly rows: readonly Row[];
  /** The state of the rows that were on screen but are now beyond this page. Null stands for a row that is gone. */
  readonly displaced: ReadonlyMap<Bytes, Row | null>;
  /** How many rows of the latest listing are not shown. */
  readonly waiting: number;
  /** Whether the new rows continue beyond the latest listing, so that `waiting` is only a lower bound. */
  readonly hasMoreWaiting: boolean;
  /** Whether catching up would add, remove or enlarge a row, or add the next page. */
  readonly isOutdated: boolean;
  /** The key at which the next page starts, or null if none is known. */
  readonly next: Bytes | null;
  /** False while the first listing is still being read. */
  readonly isComplete: boolean;
}

export function showRows(listing: Listing, isComplete: boolean): ShownRows {
  const rows: Row[] = [
    ...listing.folders.map((key): Row => ({ kind: 'folder', key })),
    ...listing.items.map(({ key, size, ttl }): Row => ({ kind: 'item', key, size, ttl })),
    ...listing.locks.map((lock): Row => ({ kind: 'lock', sizingLabel: lock.label, ...lock })),
  ];
  const next = isComplete ? nextPageStart(listing) : null;
  return { rows, displaced: new Map(), waiting: 0, hasMoreWaiting: false, isOutdated: false, next, isComplete };
}

/**
 * Looks up the rows that new ones have pushed off a full page, which says nothing about whether they still exist. Each
 * read starts at one of them, so the number of new rows does not add to the number of reads.
 */
export async function withDisplacedRows(
  page: ShownRows,
  onScreen: readonly Row[],
  readFrom: (key: Bytes) => Promise<Listing>,
): Promise<ShownRows> {
  const displaced = new Map<Bytes, Row | null>();
  let listed = page;
  for (const row of [...onScreen].sort((a, b) => (a.key < b.key ? -1 : 1))) {
    if (!isBeyond(row, page)) continue;
    if (isBeyond(row, listed)) listed = showRows(await readFrom(row.key), true);
    displaced.set(row.key, listed.rows.find(({ key }) => key === row.key) ?? null);
  }
  return { ...page, displaced };
}

/** The next page may start inside a folder. */
function isBeyond({ kind, key }: Row, { rows, next }: ShownRows): boolean {
  if (next === null) return false;
  return key >= next || (kind === 'folder' && next.startsWith(key) && !rows.some((row) => row.key === key));
}

/** Updates the values of the rows on screen, without moving any of them. */
export function holdRows(shown: ShownRows, latest: ShownRows): ShownRows {
  const unshown = new Map(latest.rows.map((row) => [row.key, row]));
  const rows = shown.rows.map((row): Row => {
    const current = isBeyond(row, latest) ? latest.displaced.get(row.key) : (unshown.get(row.key) ?? null);
    unshown.delete(row.key);
    if (!current) return current === null && latest.isComplete ? { ...row, isGone: true } : row;
    return current.kind === 'lock' && row.kind === 'lock' ? { ...current, sizingLabel: row.sizingLabel } : current;
  });
  // The rest of a slow search is what the user has asked for, and moves nothing if it goes at the end.
  if (!shown.isComplete) return { ...latest, rows: [...rows, ...unshown.values()] };
  // The end of the page is held too. A later one would skip rows that were never shown, and the buttons for a new
  // second page would cover the last row.
  const { next } = latest;
  const isOutdated =
    unshown.size > 0 || rows.some((row) => row.isGone || hasOutgrown(row)) || (shown.next === null && next !== null);
  const hasMoreWaiting =
    next !== null &&
    (shown.next === null || next < shown.next) &&
    !rows.some(({ kind, key }) => (kind === 'folder' ? next.startsWith(key) : next === key));
  return { ...shown, rows, waiting: unshown.size, hasMoreWaiting, isOutdated };
}

/** Whether a lock's holder may not fit in its row. */
export const hasOutgrown = (row: Row): boolean => row.kind === 'lock' && row.label.length > row.sizingLabel.length;
