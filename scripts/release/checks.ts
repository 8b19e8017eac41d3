/** What a release needs. Nothing here changes the checkout. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { hasCommit, historyAdvice, LAST_RELEASE } from '../../test/support/releases.ts';
import { git, gitOrEmpty, ROOT } from './commands.ts';

const NUMBER = '(0|[1-9]\\d*)';
const VERSION = new RegExp(`^${NUMBER}\\.${NUMBER}\\.${NUMBER}(?:-rc\\.${NUMBER})?$`);
const FINDINGS = 'test/explore/open';

function isNewer(version: string, other: string): boolean {
  // A release sorts after its candidates.
  const key = (each: string) => (each.includes('-') ? each : `${each}-stable`);
  return key(version).localeCompare(key(other), 'en', { numeric: true }) > 0;
}

/** Returns the committer's name and email address, or an empty array if Git would have to guess them. */
export function gitIdentity(): string[] {
  const identity = gitOrEmpty('-c', 'user.useConfigOnly=true', 'var', 'GIT_COMMITTER_IDENT');
  return /^(.+) <(.+)>/.exec(identity)?.slice(1) ?? [];
}

/** Returns an empty string if the version has no tag. */
export const taggedCommit = (version: string) => gitOrEmpty('rev-parse', '--verify', `refs/tags/v${version}^{commit}`);

/** npm rejects a package with provenance unless it names the repository that built it. */
export const namesRepository = () => 'repository' in JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));

function hasChanges(): boolean {
  const [, section = ''] = readFileSync(join(ROOT, 'CHANGELOG.md'), 'utf8').split(/^## /m);
  const [heading, ...lines] = section.split('\n');
  return heading === 'Unreleased' && lines.some((line) => /^\s*[^#\s]/.test(line));
}

/** Returns every reason not to release, each with its remedy. */
export function refusals(version: string): string[] {
  if (!VERSION.test(version)) return [`"${version}" is not a version. Write it like 2.1.0 or 2.1.0-rc.1.`];
  if (!hasCommit(LAST_RELEASE.commit) || git('rev-parse', '--is-shallow-repository') === 'true')
    return [`The Git history is incomplete. ${historyAdvice()}`];
  const findings = existsSync(join(ROOT, FINDINGS)) ? readdirSync(join(ROOT, FINDINGS)) : [];
  return [
    !isNewer(version, LAST_RELEASE.version) && `${version} is too old. Choose a version after ${LAST_RELEASE.version}.`,
    taggedCommit(version) !== '' &&
      `The tag v${version} exists. Choose another version, or delete it if it is unpublished.`,
    git('--no-optional-locks', 'status', '--porcelain', '--untracked-files=normal') !== '' &&
      'There are uncommitted changes. Commit or remove what `git status` lists.',
    git('branch', '--show-current') === '' && 'No branch is checked out. Run `git switch main`.',
    gitIdentity().length === 0 && 'Git has no identity. Set user.name and user.email with `git config`.',
    !hasChanges() && 'CHANGELOG.md lists no changes. Describe them in its first section, "## Unreleased".',
    ...findings.map(
      (name) => name.endsWith('.json') && `The finding ${FINDINGS}/${name} blocks the release. Fix it first.`,
    ),
  ].filter((refusal) => refusal !== false);
}

/** How a node is configured, starts, stops and is upgraded. */
const LIFECYCLE = [
  'bin',
  'src/node',
  'src/config',
  'src/cli/node-*',
  'src/cli/commands/node.ts',
  'src/base/versions.ts',
];

/** The tests that boot machines, the paths that can affect them, and the mark of the code blocks that they run. */
const MACHINE_TESTS = [
  {
    command: 'REQUIRE_HOSTS=1 npm run test:hosts',
    paths: ['deploy/systemd', 'src/cli/production', 'src/cli/commands/init', 'src/cli/commands/bundle.ts'],
    mark: 'production',
  },
  {
    command: 'REQUIRE_KUBERNETES=1 npm run test:kubernetes',
    paths: ['deploy/kubernetes', 'deploy/docker'],
    mark: 'containers',
  },
];

function codeBlocks(commit: string, mark: string): string | undefined {
  const guides = gitOrEmpty('grep', '-h', '-e', '', commit, '--', 'docs/guides');
  return guides.match(new RegExp(`\`{3}\\w+ ${mark}\\n.*?\`{3}`, 'gs'))?.join();
}

/** Says for each of those tests whether the changes since the last release call for it. */
export function machineTestAdvice(): string[] {
  const { commit } = LAST_RELEASE;
  // Every release changes the image's tag.
  const isChanged = (path: string) => git('diff-tree', '-p', '-I', 'newTag:', commit, 'HEAD', '--', path) !== '';
  return MACHINE_TESTS.map(({ command, paths, mark }) => {
    const changed = [...paths, ...LIFECYCLE].filter(isChanged);
    if (codeBlocks(commit, mark) !== codeBlocks('HEAD', mark)) changed.push("the guides' commands");
    return changed.length === 0 ? `Not needed: ${command}` : `Needed: ${command} (changed: ${changed.join(', ')})`;
  });
}
