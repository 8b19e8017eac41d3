import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { writeNextRelease } from './next.ts';

/** next.long.test.ts checks that the result is valid TypeScript. */
it('the patches for the simulated next release apply to the current source', () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-next-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  expect(() => writeNextRelease(folder)).not.toThrow();
});
