import { mkdirSync, mkdtempSync } from 'node:fs';
import { join, resolve } from 'node:path';

const BUILD = resolve(import.meta.dirname, '../../build');

/** Creates a directory on a real disk. The default temporary directory may be in memory (vitest.config.ts). */
export function makeDiskFolder(): string {
  mkdirSync(BUILD, { recursive: true });
  return mkdtempSync(join(BUILD, 'disk-'));
}
