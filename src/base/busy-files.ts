import { spawn } from 'node:child_process';
import { rmSync } from 'node:fs';
import { systemClock } from './clock.ts';
import { type Platform, thisPlatform } from './platform.ts';

/** Retries file operations that fail only because another process, such as a virus scanner, has the file open. */

/**
 * About a second in total. A write that starts just before the data directory's lease expires must finish within the
 * four seconds that remain until another process may take over.
 */
const RETRY_DELAYS_MS = [10, 20, 40, 80, 160, 320, 500];

function rethrowUnlessBusy(error: unknown, { busyFileErrors }: Platform): void {
  if (!busyFileErrors.includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
}

export async function retryWhileBusy<T>(operation: () => Promise<T>, platform = thisPlatform): Promise<T> {
  for (const delayMs of RETRY_DELAYS_MS) {
    try {
      return await operation();
    } catch (error) {
      rethrowUnlessBusy(error, platform);
      await new Promise<void>((resolve) => void systemClock.after(delayMs, resolve));
    }
  }
  return operation();
}

export function retryWhileBusySync<T>(operation: () => T, platform = thisPlatform): T {
  for (const delayMs of RETRY_DELAYS_MS) {
    try {
      return operation();
    } catch (error) {
      rethrowUnlessBusy(error, platform);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)), 0, 0, delayMs);
    }
  }
  return operation();
}

const REMOVAL_SCRIPT = 'fs.rmSync(process.argv[1], { recursive: true, force: true, maxRetries: 10 })';

/**
 * Removes a temporary directory and its contents. If it stays busy, usually because this process is exiting with files
 * in it still open, a detached process finishes the removal.
 */
export function removeTree(path: string): void {
  try {
    retryWhileBusySync(() => rmSync(path, { recursive: true, force: true }));
  } catch (error) {
    rethrowUnlessBusy(error, thisPlatform);
    const remover = spawn(process.execPath, ['-e', REMOVAL_SCRIPT, path], { detached: true, stdio: 'ignore' });
    remover.on('error', () => {}).unref();
  }
}
