import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { highestSupportedLevel } from '../../src/base/versions.ts';
import { LAST_RELEASE } from '../../test/support/releases.ts';
import { gitIdentity } from './checks.ts';
import { ENVIRONMENT, git, ROOT, run } from './commands.ts';

export const tarballOf = (version: string) => `build/raftkv-${version}.tgz`;

/** The next patch or candidate, so that later builds do not report the release's version. */
const versionAfter = (version: string) => version.replace(/\d+$/, (last) => `${Number(last) + 1}`);

export const recordSubject = (version: string) => `Record ${version}, and move to ${versionAfter(version)}`;

/** Whether the checkout has a cluster level, or a version of a format, that no release has written. */
function hasNewFormat(checkout: string): boolean {
  const samples = readFileSync(join(checkout, 'test/fixtures/bytes.txt'), 'utf8');
  return highestSupportedLevel() > LAST_RELEASE.level || /^== (?!.*, released with )/m.test(samples);
}

/**
 * Clones the checkout into the empty directory `clone`, and makes two commits there: the release, and its record, which
 * needs the release's hash. Returns that hash.
 */
export async function prepareRelease(version: string, clone: string, signal: AbortSignal): Promise<string> {
  const [name, email] = gitIdentity();
  const step = (...command: string[]) => {
    console.log(`\n$ ${command.join(' ')}`);
    return run(command, { cwd: clone, env: ENVIRONMENT, signal });
  };
  const edit = (file: string, pattern: RegExp, replacement: string) => {
    const text = readFileSync(join(clone, file), 'utf8');
    if (!pattern.test(text)) throw new Error(`${file} has no match for ${pattern}.`);
    writeFileSync(join(clone, file), text.replace(pattern, replacement));
  };
  const commitVersion = async (to: string, subject: string) => {
    await step('npm', 'version', to, '--no-git-tag-version', '--allow-same-version');
    for (const file of git('-C', clone, 'grep', '-l', 'newTag:', 'deploy').split('\n'))
      edit(file, /newTag: .*/, `newTag: ${to}`);
    await step('git', 'add', '--all');
    await step('git', '-c', `user.name=${name}`, '-c', `user.email=${email}`, 'commit', '--quiet', '-m', subject);
  };

  await step('git', 'clone', '--quiet', '--shared', ROOT, '.');
  edit('CHANGELOG.md', /^## Unreleased$/m, `## ${version}`);
  await commitVersion(version, `Release ${version}`);
  const commit = git('-C', clone, 'rev-parse', '--short=8', 'HEAD');

  // Dependencies are bundled, so they must come from the lockfile, whatever the checkout has installed.
  await step('npm', 'ci', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund');
  await step('npm', 'pack', '--ignore-scripts=false', '--loglevel=warn', '--pack-destination', 'build');
  // A link may point to the changelog's renamed heading.
  await step('npx', 'vitest', 'run', 'test/documents.test.ts', '-t', 'broken link');
  const tarball = tarballOf(version);
  await step('npx', 'tsx', 'scripts/release/quick-start.ts', tarball);

  await step('npx', 'tsx', 'test/released/freeze.ts', version);
  const recordsData = hasNewFormat(clone);
  if (recordsData) {
    await step('npx', 'tsx', 'test/fixtures/record.ts', commit);
    await step('npx', 'biome', 'format', '--write', 'test/fixtures');
  }
  const entry = `{ version: '${version}', commit: '${commit}', level: ${highestSupportedLevel()} }`;
  edit('test/support/releases.ts', /^\] as const;/m, `  ${entry},\n$&`);
  edit('CHANGELOG.md', /^## /m, '## Unreleased\n\n$&');
  await commitVersion(versionAfter(version), recordSubject(version));
  if (recordsData) await step('npx', 'vitest', 'run', 'test/fixtures/data.gate.test.ts', '-t', version);

  cpSync(join(clone, tarball), join(ROOT, tarball));
  return commit;
}
