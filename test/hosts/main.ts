import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { startVitest } from 'vitest/node';
import { buildCommit } from '../support/build-commit.ts';
import { hostsSkipReason } from './hosts.ts';

/**
 * Creates a Debian root, packs this release and the previous one, and runs the tests in this directory with them:
 *
 *   npm run test:hosts -- [--cache DIRECTORY] [--commit COMMIT] [FILE...]
 *
 * `--cache` keeps the Debian root for later runs. `--commit` tests that commit's package instead of
 * the working tree's. With REQUIRE_HOSTS=1, the command fails instead of being skipped.
 */

/** 0.5.0. */
const PREVIOUS_COMMIT = '755a5bd4';
const DEBIAN_SUITE = 'bookworm';
const DEBIAN_PACKAGES = 'systemd,systemd-sysv,dbus,openssh-server,sudo,rsync,libatomic1';
/** The longest procedures take a few minutes on a busy machine. */
const STEP_MS_MAX = 600_000;

const root = resolve(import.meta.dirname, '../..');
const { values, positionals: files } = parseArgs({
  options: { cache: { type: 'string' }, commit: { type: 'string' } },
  allowPositionals: true,
});
const outputOf = (program: string, args: string[], cwd = root) =>
  execFileSync(program, args, { cwd, encoding: 'utf8' }).trim();

/** Works under another name, so that an interrupted run leaves nothing that looks complete. */
function bootstrapDebian(debianRoot: string): void {
  console.log(`installing Debian in ${debianRoot}`);
  const directory = `${debianRoot}.new`;
  rmSync(directory, { recursive: true, force: true });
  // On another distribution there is no such mirror, and debootstrap uses its default.
  const mirror = outputOf('apt-get', ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian']).match(/^\S+/) ?? [];
  const args = ['--variant=minbase', `--include=${DEBIAN_PACKAGES}`, DEBIAN_SUITE, directory, ...mirror];
  // The namespace keeps an interrupted debootstrap from leaving /proc mounted in the directory.
  outputOf('unshare', ['--mount', 'debootstrap', ...args]);
  renameSync(directory, debianRoot);
}

function pack(project: string, work: string): string {
  const folder = mkdtempSync(join(work, 'package-'));
  return join(folder, outputOf('npm', ['pack', '--silent', '--ignore-scripts', '--pack-destination', folder], project));
}

async function runTests(work: string): Promise<void> {
  const cache = resolve(values.cache ?? work);
  mkdirSync(cache, { recursive: true, mode: 0o700 });
  const build = async (commit: string) => {
    const project = mkdtempSync(join(work, 'build-'));
    await buildCommit(commit, project);
    return project;
  };
  const debianRoot = join(cache, DEBIAN_SUITE);
  if (!existsSync(debianRoot)) bootstrapDebian(debianRoot);
  const provide = {
    debianRoot,
    previousPackage: pack(await build(PREVIOUS_COMMIT), work),
    currentPackage: pack(values.commit === undefined ? root : await build(values.commit), work),
  };
  await startVitest('test', files, {
    root,
    config: false,
    watch: false,
    include: ['test/hosts/*.test.ts'],
    reporters: ['verbose'],
    maxWorkers: 1,
    testTimeout: STEP_MS_MAX,
    hookTimeout: STEP_MS_MAX,
    provide,
  });
}

const skipReason = hostsSkipReason();
if (skipReason === '') {
  process.umask(0o022);
  const work = mkdtempSync(join(tmpdir(), 'raftkv-hosts-'));
  process.once('exit', () => rmSync(work, { recursive: true }));
  await runTests(work);
} else {
  console.warn(`skipped: the hosts test (${skipReason})`);
  if (process.env['REQUIRE_HOSTS'] === '1') process.exitCode = 1;
}
