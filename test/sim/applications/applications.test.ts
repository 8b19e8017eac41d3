import { expect, it } from 'vitest';
import { runChecked } from '../seeds.ts';
import { runSeed } from './run.ts';

/** `npm run sim -- --applications` runs as many seeds as time allows. */
const SEEDS = Array.from({ length: 2 }, (_, i) => i + 1);

it('simulated applications get what the manual promises, and a seed gives the same trace twice', async () => {
  const hashes = [];
  for (const seed of SEEDS) hashes.push((await runChecked(seed, runSeed)).traceHash);
  expect(new Set(hashes).size).toBe(SEEDS.length);
  for (const seed of SEEDS.slice(0, 1)) expect((await runChecked(seed, runSeed)).traceHash).toBe(hashes[seed - 1]);
});

it('a hundred or more seeds check every property, and replay exactly', { tags: 'long' }, async () => {
  const safety = ['order', 'once', 'isolation', 'exclusion', 'true errors', 'mirrors', 'quota', 'bounds'];
  const progress = ['completion', 'independence', 'no starvation', 'keeping', 'noticing', 'cleanup', 'cost', 'aborts'];
  const once = ['runOnce', 'charge', 'periodic jobs'];
  const scenes = [
    'items',
    'methods',
    'transactions',
    'outcomes',
    'connections',
    'coordination',
    'adapters',
    'sessions',
    'load',
  ];
  const unchecked = new Set([...safety, ...progress, ...once, ...scenes].map((property) => `checked: ${property}`));
  // Which seeds reach a rare property changes with the workloads.
  for (let seed = 100; seed < (unchecked.size === 0 ? 200 : 400); seed++) {
    const { counts, traceHash } = await runChecked(seed, runSeed);
    for (const name of Object.keys(counts)) unchecked.delete(name);
    if (seed % 4 === 0) expect((await runChecked(seed, runSeed)).traceHash, `seed ${seed}`).toBe(traceHash);
  }
  expect([...unchecked]).toEqual([]);
});
