import type { Bytes } from './bytes.ts';
import { type Item, type Listing, type Lock, nextPageStart } from './reads.ts';

/** The rows of a list on screen, which can keep their order while the listing changes. */

export type Row = {
  readonly key: Bytes;
  /** Why the latest listing lacks the row. Its other fields are then out of date. */
  readonly absence?: 'gone' | 'onNextPage';
} & (
  | { readonly kind: 'folder' }
  | ({ readonly kind: 'item' } & Pick<Item, 'size' | 'ttl'>)
  | ({ readonly kind: 'lock' } & Lock)
);

export interface ShownRows {
  readonly rows: readonly Row[];
  /** How many rows of the latest listing are not shown. */
  readonly waiting: number;
  /** Whether catching up would add or remove a row, or the next page. */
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
    ...listing.locks.map((lock): Row => ({ kind: 'lock', ...lock })),
  ];
  return { rows, waiting: 0, isOutdated: false, next: isComplete ? nextPageStart(listing) : null, isComplete };
}

/** Updates the values of the rows on screen, without moving any of them. */
export function holdRows(shown: ShownRows, latest: ShownRows): ShownRows {
  const unshown = new Map(latest.rows.map((row) => [row.key, row]));
  const rows = shown.rows.map((row): Row => {
    const current = unshown.get(row.key);
    unshown.delete(row.key);
    return current ?? (latest.isComplete ? { ...row, absence: absenceOf(row, latest.next) } : row);
  });
  // The rest of a slow search is what the user has asked for, and moves nothing if it goes at the end.
  if (!shown.isComplete) return { ...latest, rows: [...rows, ...unshown.values()] };
  // The end of the page is held too. A later one would skip rows that were never shown, and the buttons for a new
  // second page would cover the last row.
  const isOutdated =
    unshown.size > 0 || rows.some(({ absence }) => absence) || (shown.next === null && latest.next !== null);
  return { ...shown, rows, waiting: unshown.size, isOutdated };
}

/** New rows push others off a full page, which says nothing about whether those still exist. */
function absenceOf({ kind, key }: Row, next: Bytes | null): NonNullable<Row['absence']> {
  return next !== null && (key >= next || (kind === 'folder' && next.startsWith(key))) ? 'onNextPage' : 'gone';
}
