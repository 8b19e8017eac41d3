import { expect, it } from 'vitest';
import { INSTALL_LINES, installsIn, pinnedVersionOf } from './install-lines.ts';

it('every install line names the major versions that the pinned tests install', () => {
  const untested = INSTALL_LINES.flatMap(({ file, packages }) =>
    packages.filter((text) => pinnedVersionOf(text) === undefined).map((text) => `${file}: ${text}`),
  );
  expect(untested).toEqual([]);
  expect(INSTALL_LINES.length).toBeGreaterThan(5);
});

it('install lines are found in code blocks and in sentences, without their options and paths', () => {
  const text = 'npm install --global ./a.tgz && b\n  npm install -D c @d/e@1 # f\nRun `npm i g@2` first.';
  expect(installsIn(text)).toEqual([['c', '@d/e@1'], ['g@2']]);
});
