import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { installPackages } from './install-packages.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const YARN = '@yarnpkg/cli-dist@4.19.0';
const run = promisify(execFile);

/**
 * Makes `folder` a project of Yarn in its default mode, Plug'n'Play, with the packed checkout and `peers`. Returns a
 * function that runs `yarn` there, or null if npm cannot install Yarn.
 */
export async function installWithYarn(folder: string, peers: Readonly<Record<string, string>> = {}) {
  const home = join(folder, '.home');
  mkdirSync(home);
  if (!(await installPackages(home, [YARN], { dependencies: peers }))) return null;
  const env = { PATH: process.env['PATH'], HOME: home, YARN_ENABLE_NETWORK: '0', YARN_ENABLE_TELEMETRY: '0' };
  const modules = join(home, 'node_modules');
  const yarn = async (...args: string[]) =>
    (await run('node', [join(modules, '@yarnpkg/cli-dist/bin/yarn.js'), ...args], { cwd: folder, env })).stdout;

  const { stdout } = await run('npm', ['pack', '--ignore-scripts', '--silent', '--pack-destination', folder], {
    cwd: ROOT,
  });
  // Yarn does not read npm's settings, so it takes the other packages from npm's installation instead of a registry.
  const fromNpm = (names: readonly string[]) =>
    Object.fromEntries(names.map((name) => [name, `file:${join(modules, name)}`]));
  const dependencies = { raftkv: `file:./${stdout.trim().split('\n').at(-1)}`, ...fromNpm(Object.keys(peers)) };
  const resolutions = fromNpm(readdirSync(modules).filter((name) => /^\w/.test(name)));
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ dependencies, resolutions }));
  writeFileSync(join(folder, 'yarn.lock'), '');
  await yarn('install');
  return yarn;
}
