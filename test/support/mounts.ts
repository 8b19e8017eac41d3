import { execFileSync } from 'node:child_process';
import { closeSync, mkdirSync, mkdtempSync, openSync, rmdirSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** In-memory file systems that a test mounts. They are unmounted when the process exits, for whatever reason. */

const mounted = new Set<string>();
process.on('exit', unmountAll);

function runQuietly(command: string, ...args: string[]): void {
  execFileSync(command, args, { stdio: 'ignore' });
}

/** @param options as for `mount -o`, for example `size=1048576` */
export function mountMemory(folder: string, options: string): void {
  mkdirSync(folder, { recursive: true });
  runQuietly('mount', '-t', 'tmpfs', '-o', options, 'raftkv-test', folder);
  mounted.add(folder);
}

/** Creates the file `ballast`, which takes all the free space of its file system. */
export function fillFileSystem(ballast: string): void {
  const file = openSync(ballast, 'w');
  try {
    for (let size = 1024 * 1024; size >= 4096; ) {
      try {
        writeSync(file, Buffer.alloc(size));
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error;
        size /= 2;
      }
    }
  } finally {
    closeSync(file);
  }
}

export function unmountAll(): void {
  for (const folder of mounted) {
    runQuietly('umount', '-l', folder);
    mounted.delete(folder);
  }
}

/** Why this process cannot mount; empty if it can. */
export function mountSkipReason(): string {
  if (process.platform !== 'linux') return 'needs tmpfs';
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-mount-'));
  try {
    mountMemory(folder, 'size=4096');
    unmountAll();
    return '';
  } catch {
    return 'only root may mount';
  } finally {
    rmdirSync(folder);
  }
}
