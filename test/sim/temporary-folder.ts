import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const folders: string[] = [];

/** Creates a directory that is removed when this process exits, even if it is interrupted. */
export function temporaryFolder(): string {
  if (folders.length === 0) {
    for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1));
    process.on('exit', () => {
      for (const path of folders) rmSync(path, { recursive: true, force: true });
    });
  }
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-sim-'));
  folders.push(folder);
  return folder;
}
