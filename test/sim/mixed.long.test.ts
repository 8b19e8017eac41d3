import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { writeMixedProject } from './mixed-project.ts';

/** Only a few seeds; `npm run sim -- --mixed` runs as many as time allows. */
const SEEDS = Array.from({ length: 15 }, (_, i) => 1 + i);

it('finds no invariant violation in mixed-version clusters', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-mixed-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeMixedProject(folder);
  const { runChecked } = (await import(join(folder, 'test/sim/seeds.ts'))) as typeof import('./seeds.ts');
  let rollbacks = 0;
  for (const seed of SEEDS) {
    const { counts, faults } = await runChecked(seed);
    expect(counts['levelRaises'], `seed ${seed}`).toBeGreaterThan(0);
    rollbacks += faults['rollBackDuringRaise']?.injected ?? 0;
  }
  expect(rollbacks).toBeGreaterThan(0);
});
