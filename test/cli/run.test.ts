import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { packageFile, readVersion } from '../../src/base/package.ts';

const IMITATE_BUN = `
  Object.defineProperty(process.versions, 'node', { value: '24.3.0' });
  process.getBuiltinModule('node:v8').setFlagsFromString = () => {
    throw new Error('node:v8 setFlagsFromString is not yet implemented in Bun');
  };`;

it('runs a command on a runtime that reports Node.js 24 but cannot set V8 flags, as Bun does', () => {
  const preload = `data:text/javascript,${encodeURIComponent(IMITATE_BUN)}`;
  const args = ['--import', preload, packageFile('bin/raftkv.js'), '--version'];
  expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).toContain(readVersion());
});
