import { expect, it, onTestFinished } from 'vitest';
import { LineSorter } from '../../../src/cli/files/line-sorter.ts';

it.each([1, 1_000, 1_000_000])('sorts by key bytes, keeping the order of equal keys, in runs of %i bytes', (bytes) => {
  const keys = ['\xff', 'a b', 'a', '\n', 'a\0', 'b', '\x80'];
  const records = Array.from({ length: 600 }, (_, i) => ({
    key: keys[(i * i + (i >> 2)) % 7] ?? '',
    text: `${i} \xe4`,
  }));
  const sorter = new LineSorter(bytes);
  onTestFinished(() => sorter.clear());
  for (const { key, text } of records) sorter.add(key, text);
  const expected = keys.toSorted().flatMap((key) => records.filter((record) => record.key === key));
  expect([...sorter.read()]).toEqual(expected);
  expect([...sorter.read()]).toEqual(expected);
});
