import * as fs from 'node:fs';
import type { Disk } from '../../../../src/storage/disk/disk.ts';

/** Real files without the thread pool and without syncing, which would take most of the time of a tiny history. */
export const blockingDisk: Disk = {
  makeDirectory: async (path) => void fs.mkdirSync(path, { recursive: true }),
  list: async (path) => (fs.existsSync(path) ? fs.readdirSync(path).sort() : []),
  rename: async (from, to) => fs.renameSync(from, to),
  remove: async (path) => fs.rmSync(path),
  async syncDirectory() {},
  async open(path, { create }) {
    const descriptor = fs.openSync(path, create ? 'wx+' : 'r+');
    return {
      write(bytes, position, done) {
        fs.writeSync(descriptor, bytes, 0, bytes.length, position);
        queueMicrotask(() => done(null));
      },
      read: async (buffer, offset, length, position) => fs.readSync(descriptor, buffer, offset, length, position),
      size: async () => fs.fstatSync(descriptor).size,
      close: async () => fs.closeSync(descriptor),
      async sync() {},
    };
  },
};
