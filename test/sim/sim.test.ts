import { expect, it } from 'vitest';
import { runChecked } from './seeds.ts';

/** `npm run sim` runs as many seeds as time allows. */
it('the simulator finds no invariant violation, and produces the same trace hash when a seed is rerun', {
  tags: 'long',
}, async () => {
  const [once, again, other] = [await runChecked(2), await runChecked(2), await runChecked(3)];
  expect(again.traceHash).toBe(once.traceHash);
  expect(again.events).toBe(once.events);
  expect(other.traceHash).not.toBe(once.traceHash);
  for (const { elections, entries, replies } of [once, other]) {
    expect(Math.min(elections, entries, replies)).toBeGreaterThan(0);
  }
});
