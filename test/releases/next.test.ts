import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { writeNextRelease } from './next.ts';

/** Whether it is valid TypeScript is in the long test. */
it('the patches for the simulated next release apply to the current source', () => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-next-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  expect(() => writeNextRelease(folder)).not.toThrow();
});
