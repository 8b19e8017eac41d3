/** Follows the advice on installing in docs/reference/client-library.md, with raftkv's manifest and a stub of its build. */
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { installPackages, npmEnvironment, QUIET_NPM } from '../support/install-packages.ts';
import { writeFile } from './framework-project.ts';
import { findIn } from './recipe-project.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const REFERENCE = readFileSync(join(ROOT, 'docs/reference/client-library.md'), 'utf8');
const { devDependencies: _, man: __, ...MANIFEST } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));

let folder: string;
let clone: string;

const run = (cwd: string, file: string, args: readonly string[], env = {}) =>
  promisify(execFile)(file, args, { cwd, env: { ...npmEnvironment(), ...QUIET_NPM, ...env } });

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  clone = join(folder, 'raftkv');
  writeFile(clone, 'package.json', JSON.stringify(MANIFEST));
  writeFile(clone, 'bin/raftkv.js', "#!/usr/bin/env node\nimport '../dist/library.js';");
  writeFile(
    clone,
    'scripts/build.js',
    `import { mkdirSync, writeFileSync } from 'node:fs';
    mkdirSync('dist', { recursive: true });
    writeFileSync('dist/library.js', "console.log('built')");`,
  );
  await run(clone, 'git', ['init']);
  await run(clone, 'git', ['add', '.']);
  await run(clone, 'git', ['-c', 'user.name=Ada', '-c', 'user.email=ada@example.com', 'commit', '-m', 'Add a stub']);
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

it("pnpm 11 builds the package from its Git URL with the manual's setting", async ({ skip }) => {
  const url = `git+${pathToFileURL(clone)}`;
  const project = join(folder, 'project');
  const setting = findIn(REFERENCE, /pnpm[^`.]* (?:needs|entry in) `(.*?)`/);
  writeFile(project, 'package.json', '{}');
  writeFile(project, 'pnpm-workspace.yaml', setting.replace('URL', url));
  skip(!(await installPackages(folder, ['pnpm@11.29.2'])), 'npm cannot install pnpm here');
  const pnpm = join(folder, 'node_modules/pnpm/bin/pnpm.mjs');
  const folders = { XDG_CACHE_HOME: folder, XDG_DATA_HOME: folder, XDG_STATE_HOME: folder };
  await run(project, process.execPath, [pnpm, 'add', url], folders);
  expect(existsSync(join(project, 'node_modules/raftkv/dist/library.js'))).toBe(true);
});

it("the manual's global installation gives a command that runs", async () => {
  const command = findIn(REFERENCE, /global installation needs the tarball\W+`(.*?)`/);
  const prefix = join(folder, 'global');
  await run(clone, 'sh', ['-c', `npm pack && ${command}`], { npm_config_prefix: prefix, npm_config_offline: 'true' });
  expect((await run(folder, join(prefix, 'bin/raftkv'), [])).stdout).toBe('built\n');
});
