import { beforeEach, describe, expect, it } from 'vitest';
import { type Disk, type DiskFile, writeFully } from '../../../src/storage/disk/disk.ts';
import { lockGuardedDisk } from '../../../src/storage/lock/lock.ts';

let calls: string[];
let isHeld: boolean;
/** Called in the middle of each modification. */
let meanwhile: () => void;
let disk: Disk;

beforeEach(() => {
  calls = [];
  isHeld = true;
  meanwhile = () => {};
  const call = (name: string) => async () => {
    calls.push(name);
    meanwhile();
  };
  const file: DiskFile = {
    write(_bytes, _position, done) {
      calls.push('write');
      setImmediate(() => {
        meanwhile();
        done(null);
      });
    },
    read: async () => 7,
    size: async () => 9,
    sync: call('sync'),
    close: async () => void calls.push('close'),
  };
  const bare: Disk = {
    makeDirectory: call('makeDirectory'),
    list: async () => ['a'],
    open: async () => {
      await call('open')();
      return file;
    },
    rename: call('rename'),
    remove: call('remove'),
    syncDirectory: call('syncDirectory'),
  };
  disk = lockGuardedDisk(bare, () => isHeld, '/data/node-1');
});

const open = () => disk.open('f', { create: true, dataSync: true });
const CHANGES: [string, () => Promise<unknown>][] = [
  ['makeDirectory', () => disk.makeDirectory('d')],
  ['open', open],
  ['rename', () => disk.rename('a', 'b')],
  ['remove', () => disk.remove('a')],
  ['syncDirectory', () => disk.syncDirectory('d')],
];

describe('a lock-guarded disk', () => {
  it('allows every operation while the lock is held', async () => {
    for (const [, change] of CHANGES) await change();
    const file = await open();
    await writeFully(file, Buffer.alloc(1), 1, 0);
    await file.sync();
    expect([await file.read(Buffer.alloc(1), 0, 1, 0), await file.size(), await disk.list('d')]).toEqual([7, 9, ['a']]);
    await file.close();
    expect(calls.join()).toBe('makeDirectory,open,rename,remove,syncDirectory,open,write,sync,close');
  });

  it.each(CHANGES)(
    'starts no %s after the lock is lost, and fails one that completes after the loss',
    async (name, change) => {
      isHeld = false;
      const lost = { code: 'DATA_DIR_LOST', message: expect.stringContaining('/data/node-1') };
      await expect(change()).rejects.toMatchObject(lost);
      expect(calls).toEqual([]);
      isHeld = true;
      meanwhile = () => {
        isHeld = false;
      };
      await expect(change()).rejects.toMatchObject(lost);
      expect(calls).toEqual([name]);
    },
  );

  it('starts no write after the lock is lost, and fails a write that completes after the loss', async () => {
    const file = await open();
    const done: unknown[] = [];
    const write = () => file.write(Buffer.alloc(1), 0, (error) => done.push(error));
    meanwhile = () => {
      isHeld = false;
    };
    write();
    await new Promise(setImmediate);
    await new Promise(setImmediate);
    write();
    await new Promise(setImmediate);
    expect(calls).toEqual(['open', 'write']);
    // Closing the log waits for this callback.
    expect(done).toMatchObject([{ code: 'DATA_DIR_LOST' }, { code: 'DATA_DIR_LOST' }]);
    await expect(file.sync()).rejects.toMatchObject({ code: 'DATA_DIR_LOST' });
  });
});
