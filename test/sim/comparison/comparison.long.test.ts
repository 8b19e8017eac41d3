import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';

/** The comparison must find the faults of the releases. After changing the generator, search for new seeds. */
it.each([
  ['a pipeline that keeps losing', '0.6.0', '0.5.0', 49, /failed with|took over/],
  ['an update that is refused by a prediction', '0.6.0', '0.5.0', 45, /is refused, although it fits/],
  ['a round trip for each call of a mix', '0.5.0', '0.6.0', 22, /ms of flow|failed with/],
])('finds %s in %s', (_, candidate, against, seed, finding) => {
  const options = ['--candidate', candidate, '--against', against, '--seed', `${seed}`];
  const main = join(import.meta.dirname, 'main.ts');
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--import', 'tsx', main, ...options], {
    encoding: 'utf8',
  });
  expect(stdout.split('FAILED')[1], stderr).toMatch(finding);
  expect(status).toBe(1);
});
