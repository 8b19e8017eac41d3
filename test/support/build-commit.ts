import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { npmEnvironment } from './install-packages.ts';
import { releaseOf, requireCommit, type Version } from './releases.ts';

/**
 * Builds raftkv from any release or commit, to compare it with the current version or to run both in one cluster:
 *
 *   npx tsx test/support/build-commit.ts 1.3.4 /tmp/released && /tmp/released/bin/raftkv.js --version
 */
const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;

/** Clones this repository into `folder`, which must be empty or missing, and builds a version or commit there. */
export async function buildCommit(name: string, folder: string): Promise<void> {
  const commit = requireCommit(name);
  const within = { cwd: folder, env: npmEnvironment(), maxBuffer: OUTPUT_BYTES_MAX };
  // `--shared` avoids copying the history and, unlike a worktree, leaves no trace in this repository.
  await run('git', ['clone', '--quiet', '--shared', '--no-checkout', root, folder]);
  await run('git', ['checkout', '--quiet', '--detach', commit], within);
  if (hasDependenciesOf(folder)) symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  else await run('npm', ['ci', '--ignore-scripts', '--prefer-offline', '--no-audit', '--no-fund'], within);
  await run('npm', ['run', 'build'], within);
}

/** Returns a folder with `bin` and `dist` of a release. It stays in `build/`, so that test files share one build. */
export async function builtRelease(version: Version): Promise<string> {
  const { commit } = releaseOf(version);
  // Under `node_modules`, vitest loads the library unchanged, and does not look for the sources of its source maps.
  const folder = join(root, 'build/releases/node_modules', commit);
  if (existsSync(folder)) return folder;
  const project = mkdtempSync(join(tmpdir(), 'raftkv-release-'));
  const unfinished = `${folder}-${basename(project)}`;
  try {
    await buildCommit(commit, project);
    for (const part of ['bin', 'dist', 'package.json'])
      cpSync(join(project, part), join(unfinished, part), { recursive: true });
    renameSync(unfinished, folder);
  } catch (error) {
    // Another test file may have finished the same build first.
    if (!existsSync(folder)) throw error;
  } finally {
    for (const each of [project, unfinished]) rmSync(each, { recursive: true, force: true });
  }
  return folder;
}

/** Whether this repository has every package that `project` locks, in the same version, so `npm ci` can be skipped. */
function hasDependenciesOf(project: string): boolean {
  const installed = lockedPackages(root);
  // The empty path is the project itself, whose version changes with each release.
  return Object.entries(lockedPackages(project)).every(
    ([path, { version }]) => path === '' || installed[path]?.version === version,
  );
}

function lockedPackages(project: string): Record<string, { readonly version: string }> {
  return JSON.parse(readFileSync(join(project, 'package-lock.json'), 'utf8')).packages;
}

if (process.argv[1] === import.meta.filename) {
  const [commit, folder] = process.argv.slice(2);
  if (commit === undefined || folder === undefined) throw new Error('name a commit and a folder for its program');
  await buildCommit(commit, resolve(folder));
}
