import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { buildCommit } from '../support/build-commit.ts';
import { LAST_RELEASE } from '../support/releases.ts';
import { hostsSkipReason } from './hosts.ts';
import { debianRootIn, execute, ROOT, runSuite } from './runner.ts';

/**
 * Creates a Debian root, packs this release and the previous one, and runs the tests in this directory with them.
 * runner.ts describes the options.
 */

const DEBIAN_RELEASE = 'bookworm';
const DEBIAN_PACKAGES = ['systemd', 'systemd-sysv', 'dbus', 'openssh-server', 'sudo', 'rsync', 'libatomic1'];

/** Without a commit, packs the working tree. */
async function pack(work: string, commit: string | undefined): Promise<string> {
  const project = commit === undefined ? ROOT : mkdtempSync(join(work, 'build-'));
  if (commit !== undefined) await buildCommit(commit, project);
  const folder = mkdtempSync(join(work, 'package-'));
  return join(folder, execute('npm', ['pack', '--silent', '--ignore-scripts', '--pack-destination', folder], project));
}

await runSuite('hosts', hostsSkipReason(), async ({ work, cache, commit, runTests }) =>
  runTests({
    debianRoot: debianRootIn(join(cache, DEBIAN_RELEASE), DEBIAN_RELEASE, DEBIAN_PACKAGES),
    previousPackage: await pack(work, LAST_RELEASE.commit),
    currentPackage: await pack(work, commit),
  }),
);
