import { lstatSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { bytesText } from '../../base/format.ts';
import { createReadOnlyDisk } from '../../offline/directory.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { createProgressLine, INITIAL_DELAY_MS, type ProgressLine } from './progress-line.ts';

/** Shows progress while an offline command reads a backup or a data directory. */

/**
 * Runs `work` with a read-only disk. If it takes a while, shows on stderr how much of `path` (a file or directory) has
 * been read.
 */
export async function readWithProgress<Result>(
  path: string,
  work: (disk: Disk) => Promise<Result>,
  line: ProgressLine = createProgressLine(process.stderr),
  nowMs = () => performance.now(),
): Promise<Result> {
  const startedMs = nowMs();
  const total = totalBytesUnder(path);
  let read = 0;
  const disk = createReadOnlyDisk((bytes) => {
    read += bytes;
    // Some data is read twice, so the count can exceed the total.
    const shown = Math.min(read, total);
    if (nowMs() - startedMs > INITIAL_DELAY_MS)
      line.show('read', `reading ${path}: ${bytesText(shown)} of ${bytesText(total)}`);
  });
  try {
    return await work(disk);
  } finally {
    line.end();
  }
}

/**
 * Returns the total size under `path`, following no symlinks below it. Errors count as 0; the actual read reports them.
 */
function totalBytesUnder(path: string, stat: typeof statSync | typeof lstatSync = statSync): number {
  try {
    const stats = stat(path);
    if (!stats.isDirectory()) return stats.size;
    return readdirSync(path).reduce((sum, name) => sum + totalBytesUnder(join(path, name), lstatSync), 0);
  } catch {
    return 0;
  }
}
