import { expect, it } from 'vitest';
import { EMPTY_LISTING } from '../../../src/page/store/reads.ts';
import { holdRows, type ShownRows, showRows } from '../../../src/page/store/rows.ts';

/** A key that ends with a colon is a folder. */
function listed(keys: string[], { isComplete = true, from = '' } = {}): ShownRows {
  const folders = keys.filter((key) => key.endsWith(':'));
  const items = keys
    .filter((key) => !key.endsWith(':'))
    .map((key) => ({ key, cas: '1', size: 0, ttl: null, flags: 0 }));
  return showRows({ ...EMPTY_LISTING, folders, items, next: from ? [`/items?prefix=&from=${from}`] : [] }, isComplete);
}

const namesOf = ({ rows }: ShownRows) => rows.map(({ key, absence }) => (absence ? `${key} ${absence}` : key));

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

it('tells rows that are gone from those on the next page, which may start inside a folder', () => {
  const held = holdRows(listed(['b:', 'c', 'd:', 'e']), listed(['a'], { from: 'd:1' }));
  expect(namesOf(held)).toEqual(['b: gone', 'd: onNextPage', 'c gone', 'e onNextPage']);
});

it('offers to catch up when a full page gets a successor, although no row has changed', () => {
  expect(holdRows(listed(['a']), listed(['a'], { from: 'b' }))).toMatchObject({ next: null, isOutdated: true });
});
