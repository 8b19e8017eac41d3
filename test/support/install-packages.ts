import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

/**
 * Turns off the output of npm and npx that depends on timing. A spinner appears after 200 ms, and although a terminal
 * erases it, a test that reads the output still sees it.
 */
export const QUIET_NPM = { npm_config_update_notifier: 'false', npm_config_progress: 'false' };

/** Restores the user's extra CAs, which vitest.config.ts hides from other processes, so npm can reach its registry. */
export function npmEnvironment(): NodeJS.ProcessEnv {
  return { NODE_EXTRA_CA_CERTS: process.env['EXTRA_CA_CERTS_FOR_NPM'] || undefined, ...process.env };
}

/**
 * Pins indirect dependencies, which exact versions leave floating: npm ignores whatever was published later. Move this
 * date when a test needs a newer package.
 */
const PUBLISHED_BEFORE = '2027-01-08';

/** Whether to install what a user would get today. Only `npm run test:latest` does. */
export const USES_LATEST_PACKAGES = process.env['LATEST_PACKAGES'] === '1';

/**
 * Makes `folder` a project with packages that are not dev dependencies. If npm cannot install them, it returns false,
 * or with `REQUIRE_PACKAGES=1` throws an error with npm's output.
 */
export async function installPackages(folder: string, packages: readonly string[], manifest = {}): Promise<boolean> {
  writeFileSync(join(folder, 'package.json'), JSON.stringify(manifest));
  const age = USES_LATEST_PACKAGES ? '--prefer-online' : `--before=${PUBLISHED_BEFORE}`;
  const argv = ['install', '--ignore-scripts', '--no-audit', '--no-fund', age, ...packages];
  try {
    await promisify(execFile)('npm', argv, { cwd: folder, env: npmEnvironment() });
    return true;
  } catch (error) {
    if (process.env['REQUIRE_PACKAGES'] === '1') throw error;
    return false;
  }
}
