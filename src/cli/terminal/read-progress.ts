import { lstatSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { createReadOnlyDisk } from '../../offline/directory.ts';
import { bytesText } from '../../page/model/text.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { createProgressLine, type ProgressLine } from './progress-line.ts';

/** Shorter work needs no progress. */
const QUIET_MS = 1_000;

/**
 * Runs `work` with a disk on which nothing can be changed. If it takes longer than a moment, the standard error shows
 * how much of `path`, a file or a folder, it has read.
 */
export async function readWithProgress<Result>(
  path: string,
  work: (disk: Disk) => Promise<Result>,
  line: ProgressLine = createProgressLine(process.stderr),
  nowMs = () => performance.now(),
): Promise<Result> {
  const startedMs = nowMs();
  const total = sizeOf(path);
  let read = 0;
  const disk = createReadOnlyDisk((bytes) => {
    read += bytes;
    // Some parts are read twice.
    const shown = Math.min(read, total);
    if (nowMs() - startedMs > QUIET_MS)
      line.show('read', `reading ${path}: ${bytesText(shown)} of ${bytesText(total)}`);
  });
  try {
    return await work(disk);
  } finally {
    line.end();
  }
}

/** What this process may not look at is reported by who reads it. Links are not followed, but for `path` itself. */
function sizeOf(path: string, stat: typeof statSync | typeof lstatSync = statSync): number {
  try {
    const stats = stat(path);
    if (!stats.isDirectory()) return stats.size;
    return readdirSync(path).reduce((sum, name) => sum + sizeOf(join(path, name), lstatSync), 0);
  } catch {
    return 0;
  }
}
