import { expect, it } from 'vitest';
import { allMutants } from './all-mutants.ts';
import type { Mutant } from './mutant.ts';
import { findTypeErrors } from './type-check.ts';

/** Shows that the check can fail. */
const OUTDATED: Mutant = {
  name: 'outdated',
  fault: 'uses a name that does not exist',
  file: 'replica/locks/queue.ts',
  within: 'close',
  body: 'missingName();',
};

it('every mutant compiles, unless it is outdated', async () => {
  expect(await findTypeErrors([...allMutants, OUTDATED])).toEqual({
    outdated: expect.stringContaining("Cannot find name 'missingName'"),
  });
});
