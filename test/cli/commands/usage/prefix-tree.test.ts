import { expect, it } from 'vitest';
import { PrefixTree, type PrefixUsage } from '../../../../src/cli/commands/usage/prefix-tree.ts';

function treeOf(keys: readonly string[], childrenMax = 3): PrefixUsage {
  const tree = new PrefixTree('', ':-', childrenMax);
  for (const key of keys.toSorted()) tree.add(key, key.length, key.endsWith('0'));
  return tree.finish();
}

const flatten = (usage: PrefixUsage): PrefixUsage[] => [usage, ...usage.children.flatMap(flatten)];

it('has exact totals for the largest prefixes, and stays small however many there are', () => {
  const keys = Array.from({ length: 20_000 }, (_, i) => `${i % 101}:${i % 7}:${i % 5}:${i % 3}:${i}`);
  const root = treeOf([...keys, ...Array.from({ length: 300 }, (_, i) => `z:${'x'.repeat(20)}${i}`)]);
  expect(root.children[0]).toMatchObject({ prefix: 'z:', items: 300, children: [] });
  expect(flatten(root).length).toBeLessThanOrEqual(1 + 3 + 9 + 27);
  const checked = root.children.slice(1).flatMap(flatten);
  expect(checked).toHaveLength(2 * 13);
  for (const usage of checked) {
    const matching = keys.filter((key) => key.startsWith(usage.prefix));
    const permanent = matching.filter((key) => key.endsWith('0'));
    expect(usage).toMatchObject({
      items: matching.length,
      bytes: matching.join('').length,
      neverExpiringItems: permanent.length,
      neverExpiringBytes: permanent.join('').length,
    });
  }
});

it('skips levels that do not branch, and names a single item by its shortest prefix', () => {
  const root = treeOf(['rate-limit:a:b:c:1', 'rate-limit:a:b:c:2', 'one:of:a:kind', 'plain']);
  expect(flatten(root).map(({ prefix, items }) => [prefix, items])).toEqual([
    ['', 4],
    ['rate-limit:a:b:c:', 2],
    ['one:', 1],
  ]);
});
