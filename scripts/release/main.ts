import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { program } from 'commander';
import { LAST_RELEASE } from '../../test/support/releases.ts';
import { machineTestAdvice, namesRepository, refusals, taggedCommit } from './checks.ts';
import { git, gitOrEmpty, ROOT, run } from './commands.ts';
import { prepareRelease, recordSubject, tarballOf } from './prepare.ts';

const DESCRIPTION = `Sets the version in a temporary clone, packs it, runs the quick start on the
package, and records the release's interface, and its data if a format changed.
Only then does it add two commits and a tag to this checkout. It never pushes
or publishes. After an interruption, run it again.
See docs/internals/releasing.md.`;

/** The processes of an interrupted step may still be writing to the clone. */
const REMOVAL_RETRIES = 10;

/** Whether an earlier run has added its commits, and no other commit has the tag. */
function isRecorded(version: string): boolean {
  const { commit } = LAST_RELEASE;
  const subjects = gitOrEmpty('log', '--format=%s', `${commit}..HEAD`).split('\n');
  return subjects.includes(recordSubject(version)) && (taggedCommit(version) || commit).startsWith(commit);
}

/** Changes the checkout in a separate process group, so that an interruption cannot leave Git's work half done. */
const updateCheckout = (...args: string[]) => run(['git', ...args], { cwd: ROOT, detached: true });

/** Returns the released commit. */
async function addCommits(version: string): Promise<string> {
  const interruption = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interruption.abort());
  const position = () => git('rev-parse', 'HEAD', '--symbolic-full-name', 'HEAD');
  const start = position();
  const clone = mkdtempSync(join(tmpdir(), 'raftkv-release-'));
  try {
    const commit = await prepareRelease(version, clone, interruption.signal);
    if (position() !== start) throw new Error('The branch changed during the release.');
    await updateCheckout('fetch', '--quiet', '--no-tags', clone, 'HEAD');
    await updateCheckout('merge', '--quiet', '--ff-only', '--no-autostash', git('-C', clone, 'rev-parse', 'HEAD'));
    return commit;
  } finally {
    rmSync(clone, { recursive: true, force: true, maxRetries: REMOVAL_RETRIES });
  }
}

async function release(version: string, options: { readonly dryRun?: true }): Promise<void> {
  const recorded = isRecorded(version);
  const reasons = recorded ? [] : refusals(version);
  if (reasons.length > 0) program.error([...reasons, 'Nothing was changed.'].join('\n'));
  const advice = recorded
    ? `${version} is already recorded.`
    : [
        'Checks that this command does not run:',
        'Needed: a green nightly run, or .ci/run --full',
        ...machineTestAdvice(),
      ].join('\n  ');
  // Without `--`, npm takes the option for itself.
  if (options.dryRun || process.env['npm_config_dry_run'] === 'true')
    return console.log(`${advice}\n\nNothing blocks ${version}. This was a dry run, so nothing was changed.`);

  const commit = recorded ? LAST_RELEASE.commit : await addCommits(version);
  if (!taggedCommit(version).startsWith(commit))
    await updateCheckout('tag', '-m', `raftkv ${version}`, `v${version}`, commit);
  const publishing = namesRepository()
    ? `To publish it:\n  gh workflow run publish.yml --ref v${version}`
    : 'It cannot be published, because package.json names no repository.\n' +
      'See docs/internals/releasing.md, "Before the first publication".';
  console.log(`
${advice}

Commit ${commit} is tagged v${version}, and was packed as ${tarballOf(version)}. To push it:
  git push --atomic origin HEAD v${version}
${publishing}`);
}

await program
  .name('npm run release --')
  .description(DESCRIPTION)
  .argument('<version>', 'such as 2.1.0 or 2.1.0-rc.1')
  .option('--dry-run', 'only check the checkout, and list the long tests that the release needs')
  .action(release)
  .parseAsync()
  .catch(({ message }: Error) =>
    program.error(`\n${message}\nThe release is unfinished. It is safe to run the command again.`),
  );
