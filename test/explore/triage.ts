/**
 * Decides whether a finding blocks a release. Every finding does, except for a weakness that the last release has too:
 * a program that does worse than with an older client.
 */
import { execFileSync } from 'node:child_process';
import { root } from '../sim/mutants/patched.ts';
import { LAST_RELEASE, RELEASES, requireCommit } from '../support/releases.ts';
import { type Finding, withoutPseudocode } from './findings.ts';
import { replay } from './replay.ts';

/** The other checks report broken promises, starvation, collapses, failures to recover, crashes and hangs. */
const BEST_EFFORT_CHECK = 'no regression';

/** For a new finding in the working tree, which has failed `check`. */
export async function blocksRelease(finding: Finding, check: string): Promise<boolean> {
  if ('seed' in finding || check !== BEST_EFFORT_CHECK) return true;
  return (await findHarm(finding, false)) !== null;
}

/**
 * Returns the problem that blocks a release, or null. In the working tree, that includes doing worse than when it was
 * found, so that a known finding cannot drift a little with each release.
 */
export function findHarm(finding: Finding, asFound: boolean): Promise<string | null> {
  const baselines = asFound ? [releaseBefore(finding.foundIn)] : [LAST_RELEASE.version, finding.foundIn];
  return replay(finding, { asFound, baselines });
}

/** Says what to do about a finding that does not block. */
export function describeKnown(problem: string): string {
  const isOnlySlower = withoutPseudocode(problem)
    .split('\n')
    .every((line) => line.includes(' ms instead of '));
  return isOnlySlower
    ? 'does not block a release'
    : 'does not block a release, but a released program fails: describe it in docs/reference/client-library.md';
}

function releaseBefore(name: string): string {
  const ancestors = execFileSync('git', ['rev-list', `${requireCommit(name)}^@`], { cwd: root, encoding: 'utf8' });
  return (RELEASES.findLast(({ commit }) => `\n${ancestors}`.includes(`\n${commit}`)) ?? RELEASES[0]).version;
}
