import { expect, it } from 'vitest';
import { type Action, countByPrefix } from '../../../../src/cli/commands/undo/prefix-counts.ts';

const keys = (count: number, action: Action, keyOf: (i: number) => string) =>
  Array.from({ length: count }, (_, i) => ({ key: keyOf(i), action }));

it('separates kinds of data, but not ids', () => {
  const rows = countByPrefix([
    ...keys(500, 'recreate', (i) => `user:${i >> 1}:${i}`),
    ...keys(100, 'delete', (i) => `shop:orders:${i}`),
    ...keys(1, 'overwrite', () => 'shop:counter'),
    ...keys(2, 'conflict', (i) => `plain${i}`),
  ]);
  expect(rows).toMatchObject([
    { prefix: '', counts: { conflict: 2, delete: 0 } },
    { prefix: 'shop:', counts: { overwrite: 1, delete: 0 } },
    { prefix: 'shop:orders:', counts: { delete: 100 } },
    { prefix: 'user:', counts: { recreate: 500 } },
  ]);
});

it.each(['', 'app:'])('fits many prefixes below "%s" on a screen, counts every key, and shows deletions', (app) => {
  const rows = countByPrefix([
    ...keys(30, 'delete', (i) => `${app}orders:${i}`),
    ...keys(24_000, 'recreate', (i) => `${app}${i >> 1}:${i}`),
  ]);
  expect(rows.length).toBeLessThan(20);
  expect(rows.reduce((sum, { counts }) => sum + counts.recreate, 0)).toBe(24_000);
  expect(rows.find(({ counts }) => counts.delete === 30)?.prefix).toBe(`${app}orders:`);
});
