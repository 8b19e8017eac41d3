import { expect, it } from 'vitest';
import { inverseOf, resultOf } from '../../../src/page/store/changes.ts';
import { changeOf, startDraft } from '../../../src/page/store/draft.ts';

const item = { key: 'k', value: 'old', size: 3, cas: '5', flags: 7, ttl: 60, readAtMs: 0 };

it('undoes a deletion with the remaining TTL, unless the item would have expired', () => {
  const deletion = { key: 'k', before: item, after: null };
  expect(inverseOf(deletion, null, 20_000)?.after).toEqual({ value: 'old', flags: 7, ttl: 40 });
  expect(inverseOf(deletion, null, 60_000)).toBeNull();
});

it('expects a new CAS value after an edit, but not after a new TTL', () => {
  expect(resultOf(changeOf('k', { ...startDraft(item), text: 'new' }, item), '9', 0)?.cas).toBe('9');
  expect(resultOf(changeOf('k', { ...startDraft(item), expiry: 'seconds' }, item), '9', 0)?.cas).toBe('5');
});

it('recreates an item with its TTL and flags', () => {
  expect(changeOf('k', startDraft(item), null).after).toEqual({ value: 'old', flags: 7, ttl: 60 });
});
