import { chmodSync, chownSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { retryWhileBusySync } from '../../base/busy-files.ts';

/**
 * Replaces a file atomically, so that a node never reads a partial file. Preserves the owner and mode, because the node
 * may run as a different user. `mode` applies to a new file.
 */
export function replaceFile(path: string, content: string, mode: number): void {
  const tempPath = `${path}.tmp`;
  const before = statSync(path, { throwIfNoEntry: false });
  writeFileSync(tempPath, content, { mode });
  if (before !== undefined) {
    chownSync(tempPath, before.uid, before.gid);
    chmodSync(tempPath, before.mode);
  }
  retryWhileBusySync(() => renameSync(tempPath, path));
}
