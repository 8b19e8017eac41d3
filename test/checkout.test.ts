import { execFileSync, execSync, spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';

const root = resolve(import.meta.dirname, '..');
// On Windows, npm is a batch file, which only a shell can run.
const hasTools = ['git', 'npm'].every((program) => spawnSync(`${program} --version`, { shell: true }).status === 0);
if (!hasTools) console.warn('skipped: no git or npm on this machine');

/** `npm test` exports its own configuration, and a Git hook exports the path of its repository. */
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(npm|git)_/i.test(name)));

function copyOf(paths: readonly string[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-checkout-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  for (const path of paths) cpSync(join(root, path), join(folder, path));
  return folder;
}

function packagesInProduction(): string[] {
  const cwd = copyOf(['package.json', 'package-lock.json', '.npmrc']);
  const argv = ['ls', '--package-lock-only', '--json', '--no-update-notifier', '--logs-max=0'];
  const tree = execSync(`npm ${argv.join(' ')}`, { cwd, env: { ...env, NODE_ENV: 'production' }, encoding: 'utf8' });
  return Object.keys(JSON.parse(tree).dependencies ?? {});
}

describe.skipIf(!hasTools)('a clone', () => {
  it('installs the build tools with NODE_ENV=production', { tags: 'long' }, () => {
    expect(packagesInProduction()).toEqual(expect.arrayContaining(['typescript', 'esbuild']));
  });

  it('has the same bytes with core.autocrlf=true', () => {
    const files = ['bin/raftkv.js', 'docs/images/lesson-dark.png', 'test/fixtures/06fd9c8/backup.snapshot.br'];
    const cwd = copyOf(['.gitattributes', 'test/fixtures/.gitattributes', ...files]);
    for (const argv of [['init'], ['add', '--force', '.'], ['checkout-index', '--all', '--prefix=clone/']]) {
      execFileSync('git', ['-c', 'core.autocrlf=true', ...argv], { cwd, env, stdio: 'pipe' });
    }
    const isChanged = (file: string) => !readFileSync(join(cwd, 'clone', file)).equals(readFileSync(join(root, file)));
    expect(files.filter(isChanged)).toEqual([]);
  });
});
