import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import type { ProvidedContext } from 'vitest';
import { startVitest } from 'vitest/node';

/**
 * Runs the suites that need root and boot machines of their own:
 *
 *   npm run test:hosts      -- [--cache DIRECTORY] [--commit COMMIT] [FILE...]
 *   npm run test:kubernetes -- [--cache DIRECTORY] [--commit COMMIT] [FILE...]
 *
 * `--cache` keeps the downloads for later runs. `--commit` tests that commit instead of the working tree, but with the
 * working tree's guides. With REQUIRE_HOSTS=1 or REQUIRE_KUBERNETES=1, the command fails instead of being skipped.
 */

/** The longest procedures take ten minutes on a busy machine. */
const STEP_MS_MAX = 900_000;

export const ROOT = resolve(import.meta.dirname, '../..');

interface Suite {
  /** A directory that is removed after the run. */
  readonly work: string;
  readonly cache: string;
  readonly commit: string | undefined;
  runTests(provide: Partial<ProvidedContext>, maxWorkers?: number): Promise<void>;
}

export function execute(program: string, args: readonly string[], cwd = ROOT): string {
  return execFileSync(program, args, { cwd, encoding: 'utf8' }).trim();
}

/** Installs Debian unless `directory` exists, and returns `directory`. */
export function debianRootIn(directory: string, release: string, packages: readonly string[]): string {
  if (existsSync(directory)) return directory;
  console.log(`installing Debian in ${directory}`);
  // An interrupted run must leave nothing that looks complete.
  const unfinished = `${directory}.new`;
  rmSync(unfinished, { recursive: true, force: true });
  // On another distribution there is no such mirror, and debootstrap uses its default.
  const mirror = execute('apt-get', ['indextargets', '--format', '$(REPO_URI)', 'Label: Debian']).match(/^\S+/) ?? [];
  const args = ['--variant=minbase', `--include=${packages.join(',')}`, release, unfinished, ...mirror];
  // The namespace keeps an interrupted debootstrap from leaving /proc mounted in the directory.
  execute('unshare', ['--mount', 'debootstrap', ...args]);
  renameSync(unfinished, directory);
  return directory;
}

/** @param name the suite's directory in `test` */
export async function runSuite(name: string, skipReason: string, run: (suite: Suite) => Promise<void>): Promise<void> {
  const { values, positionals: files } = parseArgs({
    options: { cache: { type: 'string' }, commit: { type: 'string' } },
    allowPositionals: true,
  });
  if (skipReason !== '') {
    console.warn(`skipped: the ${name} test (${skipReason})`);
    if (process.env[`REQUIRE_${name.toUpperCase()}`] === '1') process.exitCode = 1;
    return;
  }
  process.umask(0o022);
  const work = mkdtempSync(join(tmpdir(), `raftkv-${name}-`));
  process.once('exit', () => rmSync(work, { recursive: true }));
  const cache = resolve(values.cache ?? work);
  mkdirSync(cache, { recursive: true, mode: 0o700 });
  await run({
    work,
    cache,
    commit: values.commit,
    async runTests(provide, maxWorkers = 1) {
      await startVitest('test', files, {
        root: ROOT,
        config: false,
        watch: false,
        include: [`test/${name}/*.test.ts`],
        reporters: ['verbose'],
        maxWorkers,
        testTimeout: STEP_MS_MAX,
        hookTimeout: STEP_MS_MAX,
        provide,
      });
    },
  });
}
