import { randomUUID } from 'node:crypto';
import { closeSync, constants, mkdirSync, openSync, readdirSync, unlinkSync } from 'node:fs';
import { homedir, uptime } from 'node:os';
import { join } from 'node:path';

/**
 * Tells whether a lock holder is alive on Windows, where a pid cannot: Node.js exposes neither a boot id nor process
 * start times, and reports a killed process as dead while its writes may still be in flight.
 *
 * Instead, each process keeps an empty *marker* file open exclusively, in a directory local to the machine, and names
 * it in its lock record. Windows closes the file once all threads have exited. The marker of a process on another
 * machine is not found here, so that process never counts as dead.
 */

/** libuv's UV_FS_O_EXLOCK, which denies all sharing. `fs.constants` does not include it. */
const OPEN_EXCLUSIVELY = 0x1000_0000;
/** A marker is named after the machine's boot time in Unix seconds, and a random id. */
const MARKER_NAME_PATTERN = /^(\d+)-[\da-f-]{36}$/;
/** Clock adjustments shift the computed boot time. Booting, imaging the disk and booting the copy takes longer. */
const BOOT_TIME_TOLERANCE_SECONDS = 10;

type MarkerState = { readonly kind: 'dead' | 'unknown' } | { readonly kind: 'alive'; readonly started: string };

let ownMarker: string | null | undefined;

/** Returns the name of this process's marker, creating it on first use, or null if markers do not work here. */
export function markThisProcess(): string | null {
  if (ownMarker === undefined) ownMarker = createMarker();
  return ownMarker;
}

export function stateOfMarker(name: string | null): MarkerState {
  // A marker from another boot may have come with the disk image of a machine on which its process is still running.
  if (name === null || !isFromThisBoot(name)) return { kind: 'unknown' };
  try {
    closeSync(openSync(join(markerDirectory(), name), 'r'));
    return { kind: 'dead' };
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EBUSY' ? { kind: 'alive', started: name } : { kind: 'unknown' };
  }
}

function createMarker(): string | null {
  try {
    const directory = markerDirectory();
    const name = `${bootTimeSeconds()}-${randomUUID()}`;
    mkdirSync(directory, { recursive: true });
    removeOldMarkers(directory);
    const descriptor = openSync(join(directory, name), constants.O_RDWR | constants.O_CREAT | OPEN_EXCLUSIVELY);
    if (stateOfMarker(name).kind === 'alive') return name;
    // This file system ignores exclusive opens, so the marker would make a live process look dead.
    closeSync(descriptor);
    return null;
  } catch {
    return null;
  }
}

function removeOldMarkers(directory: string): void {
  for (const name of readdirSync(directory)) {
    try {
      if (!isFromThisBoot(name)) unlinkSync(join(directory, name));
    } catch {
      // It is still open, or another process has just removed it.
    }
  }
}

function markerDirectory(): string {
  return join(process.env['LOCALAPPDATA'] ?? join(homedir(), 'AppData', 'Local'), 'raftkv', 'processes');
}

function isFromThisBoot(name: string): boolean {
  const bootTime = MARKER_NAME_PATTERN.exec(name)?.[1];
  return bootTime !== undefined && Math.abs(Number(bootTime) - bootTimeSeconds()) <= BOOT_TIME_TOLERANCE_SECONDS;
}

function bootTimeSeconds(): number {
  return Math.round(Date.now() / 1000 - uptime());
}
