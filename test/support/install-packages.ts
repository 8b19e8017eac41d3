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

/** Makes `folder` a project with packages that are not dev dependencies. Returns false if npm cannot install them. */
export function installPackages(folder: string, packages: readonly string[]): Promise<boolean> {
  writeFileSync(join(folder, 'package.json'), '{}');
  const argv = ['install', '--ignore-scripts', '--no-audit', '--no-fund', ...packages];
  return promisify(execFile)('npm', argv, { cwd: folder, env: npmEnvironment() }).then(
    () => true,
    () => false,
  );
}
