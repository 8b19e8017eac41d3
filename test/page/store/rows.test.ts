import { expect, it } from 'vitest';
import { EMPTY_LISTING, type Listing } from '../../../src/page/store/reads.ts';
import { holdRows, type ShownRows, showRows, withDisplacedRows } from '../../../src/page/store/rows.ts';

/** A key that ends with a colon is a folder. */
function listingOf(keys: string[], from = ''): Listing {
  const folders = keys.filter((key) => key.endsWith(':'));
  const items = keys
    .filter((key) => !key.endsWith(':'))
    .map((key) => ({ key, cas: '1', size: 0, ttl: null, flags: 0 }));
  return { ...EMPTY_LISTING, folders, items, next: from ? [`/items?prefix=&from=${from}`] : [] };
}

const listed = (keys: string[], { isComplete = true, from = '' } = {}) => showRows(listingOf(keys, from), isComplete);
const namesOf = ({ rows }: ShownRows) => rows.map(({ key, isGone }) => (isGone ? `${key} gone` : key));

it('appends the rest of a slow listing, even folders, and holds the rows from then on', () => {
  const loaded = holdRows(listed(['a'], { isComplete: false }), listed(['a', 'b:', 'c']));
  expect({ names: namesOf(loaded), waiting: loaded.waiting }).toEqual({ names: ['a', 'b:', 'c'], waiting: 0 });
  const later = holdRows(loaded, listed(['a', 'b:', 'c', 'd']));
  expect({ names: namesOf(later), waiting: later.waiting }).toEqual({ names: ['a', 'b:', 'c'], waiting: 1 });
});

it('calls no row gone that a restarted listing has yet to reach', () => {
  const held = holdRows(listed(['a', 'b'], { isComplete: false }), listed(['a'], { isComplete: false }));
  expect(namesOf(held)).toEqual(['a', 'b']);
});

it('calls no row gone that may be on the next page, which may start inside a folder', () => {
  const held = holdRows(listed(['b:', 'c', 'd:', 'e']), listed(['a'], { from: 'd:1' }));
  expect(namesOf(held)).toEqual(['b: gone', 'd:', 'c gone', 'e']);
});

it('reads the rows beyond the page, and skips the new rows between them', async () => {
  const stored = ['a1', 'a2', 'a3', 'b', 'c', 'c1', 'c2', 'c3', 'e'];
  const starts: string[] = [];
  const readFrom = async (start: string) => {
    starts.push(start);
    const keys = stored.filter((key) => key >= start);
    return listingOf(keys.slice(0, 2), keys[2]);
  };
  const shown = listed(['b', 'c', 'd', 'e']);
  const held = holdRows(shown, await withDisplacedRows(listed(['a1', 'a2'], { from: 'a3' }), shown.rows, readFrom));
  expect({ names: namesOf(held), starts }).toEqual({ names: ['b', 'c', 'd gone', 'e'], starts: ['b', 'd'] });
});

it('says that more rows are waiting only if the latest page ends among new rows', () => {
  const shown = listed(['m', 'n'], { from: 'o' });
  const hasMore = (keys: string[], from: string) => holdRows(shown, listed(keys, { from })).hasMoreWaiting;
  expect({ many: hasMore(['a', 'b'], 'c'), one: hasMore(['a', 'm'], 'n'), later: hasMore(['n', 'o'], 'p') }).toEqual({
    many: true,
    one: false,
    later: false,
  });
});

it('offers to catch up when a full page gets a successor, although no row has changed', () => {
  expect(holdRows(listed(['a']), listed(['a'], { from: 'b' }))).toMatchObject({ next: null, isOutdated: true });
});
