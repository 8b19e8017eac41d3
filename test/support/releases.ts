import { spawnSync } from 'node:child_process';

/** Every release, oldest first, with the highest cluster level that it supports. `npm run release` adds to it. */
export const RELEASES = [
  { version: '0.1.0', commit: '06fd9c8', level: 4 },
  { version: '0.2.0', commit: '8078beaf', level: 5 },
  { version: '0.3.0', commit: '3b77787d', level: 6 },
  { version: '0.4.0', commit: 'b8bb6808', level: 7 },
  { version: '0.5.0', commit: 'aded300c', level: 7 },
  { version: '0.6.0', commit: '755a5bd4', level: 8 },
  { version: '1.0.0-rc.1', commit: '1cf7f622', level: 8 },
  { version: '1.0.0-rc.2', commit: 'b5ad776e', level: 8 },
  { version: '1.0.0', commit: '17ae6dc9', level: 8 },
  { version: '1.1.0', commit: '2c8e9bb8', level: 10 },
  { version: '1.2.0', commit: '9870249c', level: 10 },
  { version: '1.3.0', commit: '1434968f', level: 10 },
  { version: '1.3.1', commit: 'a8e0f78f', level: 10 },
  { version: '1.3.2', commit: '3b3e94eb', level: 10 },
  { version: '1.3.3', commit: '3459acf1', level: 10 },
  { version: '1.3.4', commit: 'f134cc56', level: 10 },
  { version: '2.0.0', commit: '74ccf217', level: 10 },
  { version: '3.0.0', commit: '3a0eb4cd', level: 11 },
  { version: '4.0.0', commit: '46a0af64', level: 12 },
  { version: '5.0.0', commit: 'b099c4a0', level: 12 },
] as const;

export type Release = (typeof RELEASES)[number];
export type Version = Release['version'];

export const LAST_RELEASE = RELEASES.at(-1) as Release;

export const releaseOf = (version: Version) => RELEASES.find((release) => release.version === version) as Release;

const findRelease = (name: string) => RELEASES.find(({ version, commit }) => name === version || name === commit);

/** Whether Git can check out this version or commit. */
export function hasCommit(name: string): boolean {
  const commit = findRelease(name)?.commit ?? name;
  return spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: import.meta.dirname }).status === 0;
}

/** Says how to get the commits of the releases. `.ci/run` gives the same advice. */
export function historyAdvice(): string {
  const { stdout } = spawnSync('git', ['rev-parse', '--is-shallow-repository'], { cwd: import.meta.dirname });
  return `${stdout}`.trim() === 'false'
    ? 'After a squashed import, run `git fetch ORIGINAL main:history`, where ORIGINAL is the original repository, ' +
        'and then `git push origin history`.'
    : 'In a shallow clone, run `git fetch --unshallow`. Instead of a source archive, use `git clone`.';
}

/**
 * Resolves a version or commit to a commit that Git can check out. Otherwise it fails the test, or exits the script,
 * with a message and no stack trace.
 */
export function requireCommit(name: string): string {
  const release = findRelease(name);
  const commit = release?.commit ?? name;
  if (hasCommit(commit)) return commit;
  const message =
    release === undefined
      ? `${name} is neither a release nor a commit in this checkout.`
      : `Release ${release.version} is built from the Git history, but commit ${commit} is missing. ${historyAdvice()}`;
  if (process.env['VITEST']) throw Object.assign(new Error(message), { stack: message });
  console.error(message);
  process.exit(1);
}
