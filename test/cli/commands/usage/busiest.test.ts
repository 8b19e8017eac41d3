import { expect, it } from 'vitest';
import { BusiestNamesCounter } from '../../../../src/cli/commands/usage/busiest.ts';

it('finds a name that becomes busy late, among many more names than it holds', () => {
  const busiest = new BusiestNamesCounter(100);
  for (let i = 0; i < 500; i++) busiest.add(`early${i % 50}`, { kind: 'read' });
  for (let i = 0; i < 60_000; i++) {
    busiest.add(`once${i}`, { kind: 'read' });
    if (i % 30 === 0) busiest.add('hot', { kind: 'write', bytes: 2 });
  }
  const list = busiest.list();
  expect(list.length).toBeLessThanOrEqual(100);
  expect(list[0]?.name).toBe('hot');
  // The name may be evicted until it outranks the early ones, so its count is a lower bound.
  expect(list[0]?.writes).toSatisfy((writes) => writes >= 1_900 && writes <= 2_000);
});
