/** Installs each line as it is written. `npm run test:latest` does so with today's releases. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, type TestContext } from 'vitest';
import { installPackages } from '../support/install-packages.ts';
import { INSTALL_LINES, parsePackage, withMajorOnly } from './install-lines.ts';

/** Returns every package that npm selects, also a nested one, in the form `keyv@6`. */
async function install(args: readonly string[], skip: TestContext['skip']) {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  skip(!(await installPackages(folder, args)), 'npm cannot install the packages here');
  const lock: { packages: Record<string, { version?: string }> } = JSON.parse(
    readFileSync(join(folder, 'package-lock.json'), 'utf8'),
  );
  return Object.entries(lock.packages).map(([path, { version }]) => ({
    text: withMajorOnly(`${path.split('node_modules/').at(-1)}@${version}`),
    isNested: path.includes('/node_modules/'),
  }));
}

// A library that brings its own Keyv of another major version is then given the user's, which it cannot use.
it.for(INSTALL_LINES)(
  '$file: $line installs no other major version of its packages',
  async ({ packages }, { skip }) => {
    const names = packages.map((text) => parsePackage(text).name);
    const installed = (await install(packages, skip)).map(({ text }) => text);
    expect(new Set(installed.filter((text) => names.includes(parsePackage(text).name)))).toEqual(
      new Set(packages.map(withMajorOnly)),
    );
  },
);

it('the newest major version of each package is in an install line', async ({ skip }) => {
  const named = INSTALL_LINES.flatMap(({ packages }) => packages.map(withMajorOnly));
  const names = [...new Set(named.map((text) => parsePackage(text).name))];
  const installed = await install(['--package-lock-only', '--legacy-peer-deps', ...names], skip);
  const newest = installed.filter(({ text, isNested }) => !isNested && names.includes(parsePackage(text).name));
  expect(newest).toHaveLength(names.length);
  expect(newest.map(({ text }) => text).filter((text) => !named.includes(text))).toEqual([]);
});
