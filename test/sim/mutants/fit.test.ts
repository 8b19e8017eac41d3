import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { FIXED } from '../../explore/findings.ts';
import { nextRelease } from '../../releases/next.ts';
import { allMutants, changesOf, patched } from './all-mutants.ts';
import type { Mutant } from './mutant.ts';
import { changed, root } from './patched.ts';

/** `npm run sim:mutants` is slow. This test shows within a second that a change in `src` requires updating a mutant. */
describe('mutants', () => {
  it('have unique names', () => {
    const names = allMutants.map(({ name }) => name);
    expect(new Set(names).size).toBe(names.length);
  });

  it('name only findings that are saved', () => {
    expect(allMutants.filter(({ finding }) => finding && !existsSync(join(FIXED, finding)))).toEqual([]);
  });

  it('name a test only if they change src/raft', () => {
    const changesRaft = (mutant: Mutant) => changesOf(mutant).some(({ file }) => file.startsWith('raft/'));
    const misplaced = allMutants.filter((mutant) => mutant.test !== undefined && !changesRaft(mutant));
    expect(misplaced.map(({ name }) => name)).toEqual([]);
  });

  it.each(allMutants.map((mutant) => [mutant.name, mutant] as const))('%s changes the source', (_, mutant) => {
    const before = changed('the next release', mutant.mixed === 'newer' ? nextRelease : []);
    const after = patched(mutant);
    for (const { file } of changesOf(mutant))
      expect(after.get(file)).not.toBe(before.get(file) ?? readFileSync(join(root, 'src', file), 'utf8'));
    if (mutant.mixed === 'both') changed(mutant.name, [...changesOf(mutant), ...nextRelease]);
  });
});
