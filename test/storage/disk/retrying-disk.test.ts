import { describe, expect, it } from 'vitest';
import { silentLogger } from '../../../src/base/logger.ts';
import { type Disk, retryingDisk } from '../../../src/storage/disk/disk.ts';
import { createManualClock } from '../../support/manual-clock.ts';

/** A disk on which each operation fails with the next of these codes, then succeeds. */
function failingDisk(...codes: string[]): Disk {
  const attempt = async <T>(result: T): Promise<T> => {
    const code = codes.shift();
    if (code !== undefined) throw Object.assign(new Error(code), { code });
    return result;
  };
  const file = { write() {}, read: () => attempt(0), sync: () => attempt(undefined), size: () => attempt(0) };
  return {
    makeDirectory: () => attempt(undefined),
    list: () => attempt(['name']),
    open: () => attempt({ ...file, close: () => attempt(undefined) }),
    rename: () => attempt(undefined),
    remove: () => attempt(undefined),
    syncDirectory: () => attempt(undefined),
  };
}

const OPERATIONS: readonly [string, (disk: Disk) => Promise<unknown>][] = [
  ['makeDirectory', (disk) => disk.makeDirectory('/a')],
  ['list', (disk) => disk.list('/a')],
  ['open', (disk) => disk.open('/a', { create: true, dataSync: false })],
  ['remove', (disk) => disk.remove('/a')],
  ['syncDirectory', (disk) => disk.syncDirectory('/a')],
];

describe('a retrying disk', () => {
  it.each(OPERATIONS)('retries %s until a file descriptor is free', async (_, operate) => {
    const time = createManualClock();
    const disk = retryingDisk(failingDisk('EMFILE', 'ENFILE'), time.clock, silentLogger);
    let isDone = false;
    const done = operate(disk).then(() => {
      isDone = true;
    });
    await time.until(() => time.scheduled.length === 1);
    time.advance(1000);
    await time.until(() => time.scheduled.length === 2);
    expect(isDone).toBe(false);
    time.advance(1000);
    await done;
  });

  it('propagates any other error immediately', async () => {
    const disk = retryingDisk(failingDisk('ENOSPC'), createManualClock().clock, silentLogger);
    await expect(disk.open('/a', { create: true, dataSync: false })).rejects.toMatchObject({ code: 'ENOSPC' });
  });
});
