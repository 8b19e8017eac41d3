import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';

const ROOT = resolve(import.meta.dirname, '../..');

/**
 * Installs a tarball, by default one of the checkout, in an empty directory, and returns the package's directory. Needs
 * no registry.
 */
export async function installTarball(project: string, packed?: string): Promise<string> {
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
  const npm = (cwd: string, ...args: string[]) =>
    promisify(execFile)('npm', [...args, '--ignore-scripts', '--cache', join(project, '.npm')], { cwd });
  const pack = () => npm(ROOT, 'pack', '--silent', '--pack-destination', project);
  const tarball = packed ?? `./${(await pack()).stdout.trim().split('\n').at(-1)}`;
  // Without --legacy-peer-deps, npm 11 needs a registry to look up the optional peer dependencies.
  await npm(project, 'install', '--offline', '--legacy-peer-deps', '--no-audit', '--no-fund', tarball);
  return join(project, 'node_modules/raftkv');
}
