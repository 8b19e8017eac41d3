import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { expect, it } from 'vitest';

/** The comparison must find the faults of the releases. After changing the generator, search for new seeds. */
it.each([
  ['an aborted addition that takes effect', '1.0.0-rc.1', '', 27, /a rejected call took effect/],
  ['an item that outlives its release in a spike', '1.0.0-rc.1', '', 39, /stays after its release/],
  ['calls that time out behind a spike', '0.6.0', '0.5.0', 10, /failed with/],
  ['an update that is refused by a prediction', '0.6.0', '0.5.0', 7, /is refused, although it fits/],
  ['a round trip for each call of a mix', '0.5.0', '0.6.0', 8, /ms of flow/],
])('finds %s in %s', (_, candidate, against, seed, finding) => {
  const options = ['--candidate', candidate, '--against', against, '--seed', `${seed}`];
  const main = join(import.meta.dirname, 'main.ts');
  const { status, stdout, stderr } = spawnSync(process.execPath, ['--import', 'tsx', main, ...options], {
    encoding: 'utf8',
  });
  expect(stdout.split('FAILED')[1], stderr).toMatch(finding);
  expect(status).toBe(1);
});
