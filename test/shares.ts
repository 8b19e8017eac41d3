import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Chooses the long tests of CI's quick tier: some always run, and the others are divided into shares of equal duration.
 *
 *   npx tsx test/shares.ts always    prints the files that always run
 *   npx tsx test/shares.ts count     prints the number of shares
 *   npx tsx test/shares.ts 3         prints the files of the third share
 */

/** Path prefixes of the tests of the core's safety, of released data and programs, and of the last upgrade. */
export const ALWAYS = [
  'test/raft/',
  'test/cluster/crashes.long',
  'test/cluster/healing.long',
  'test/cluster/linearizability.long',
  'test/cluster/sessions.long',
  'test/cluster/transactions.long',
  'test/power/',
  'test/fixtures/',
  'test/released/cluster.test',
  'test/released/types.test',
  'test/cluster/upgrades.long',
  // Fails if a file of this list has been renamed.
  'test/ci.long',
];

/** The sum of the durations in a share. More tests make more shares, so the quick tier does not slow down. */
export const SHARE_SECONDS = 300;

/** The approximate seconds that the slower files take on two cores, with sampled sweeps. */
export const DURATIONS: Readonly<Record<string, number>> = JSON.parse(
  readFileSync(join(import.meta.dirname, 'durations.json'), 'utf8'),
);

export const secondsOf = (file: string) => DURATIONS[file] ?? (file.endsWith('.long.test.ts') ? 30 : 1);

/** Includes the files of `npm test`, because any of them may have tests that are tagged as long. */
export function listTestFiles(): string[] {
  return readdirSync(import.meta.dirname, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.ts') && !/^(hosts|kubernetes)\//.test(file))
    .map((file) => `test/${file}`)
    .sort();
}

export function divide(files: readonly string[]): { always: string[]; shares: string[][] } {
  const always = files.filter((file) => ALWAYS.some((prefix) => file.startsWith(prefix)));
  const rotating = files.filter((file) => !always.includes(file)).sort((a, b) => secondsOf(b) - secondsOf(a));
  const shares = Array.from({ length: Math.ceil(totalSeconds(rotating) / SHARE_SECONDS) }, (): string[] => []);
  for (const file of rotating) {
    const shortest = shares.reduce((one, other) => (totalSeconds(other) < totalSeconds(one) ? other : one));
    shortest.push(file);
  }
  return { always, shares };
}

export function totalSeconds(files: readonly string[]): number {
  return files.reduce((sum, file) => sum + secondsOf(file), 0);
}

if (process.argv[1] === import.meta.filename) {
  const { always, shares } = divide(listTestFiles());
  const [, , name] = process.argv;
  const files = name === 'always' ? always : shares[Number(name) - 1];
  if (name === 'count') console.log(`${shares.length}`);
  else if (files !== undefined) console.log(files.join('\n'));
  else {
    console.error(`usage: npx tsx test/shares.ts always | count | 1 to ${shares.length}`);
    process.exitCode = 2;
  }
}
