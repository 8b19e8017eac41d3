import { beforeAll, describe, expect, it } from 'vitest';
import { readSnapshotFile, readSnapshotStream } from '../../../src/storage/snapshots/reader.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { chunksOf, openFolder, writeSnapshot } from './harness.ts';

describe('a streamed snapshot', () => {
  let disk: MemoryDisk;
  let path: string;
  let file: Buffer;
  beforeAll(async () => {
    disk = new MemoryDisk();
    ({ path } = await writeSnapshot(await openFolder(disk), 7));
    file = disk.contentOf(path);
  });

  async function* inPieces(bytes: Buffer, pieceBytes: number): AsyncGenerator<Buffer> {
    for (let at = 0; at < bytes.length; at += pieceBytes) yield bytes.subarray(at, at + pieceBytes);
  }
  async function read(bytes: Buffer, pieceBytes = 1000) {
    const chunks: Buffer[] = [];
    const head = await readSnapshotStream(inPieces(bytes, pieceBytes), 'here', (chunk) => void chunks.push(chunk));
    return { head, chunks };
  }

  it.each([1, 7, 512, 1000, 1_000_000])('reads the same as the file, in buffers of %i bytes', async (pieceBytes) => {
    const { head, chunks } = await read(file, pieceBytes);
    expect(head).toEqual(await readSnapshotFile(disk, path, () => {}));
    expect(chunks).toEqual(chunksOf(7));
  });

  it('is corrupt if it ends early anywhere, or has trailing data', async () => {
    const damaged = expect.objectContaining({ code: 'SNAPSHOT_DAMAGED' });
    for (let length = 0; length < file.length; length += 13)
      await expect(read(file.subarray(0, length))).rejects.toEqual(damaged);
    await expect(read(Buffer.concat([file, Buffer.alloc(1)]))).rejects.toEqual(damaged);
  });

  it('is corrupt if any bit is flipped', async () => {
    for (let at = 0; at < file.length; at += 11) {
      const bytes = Buffer.from(file);
      bytes.writeUInt8(bytes.readUInt8(at) ^ 4, at);
      await expect(read(bytes)).rejects.toMatchObject({ code: expect.stringMatching(/DAMAGED|UNSUPPORTED/) });
    }
  });

  it('cancels the stream when reading stops', async () => {
    let ended = false;
    async function* endless(): AsyncGenerator<Buffer> {
      try {
        for (;;) yield Buffer.alloc(1000);
      } finally {
        ended = true;
      }
    }
    await expect(readSnapshotStream(endless(), 'here', () => {})).rejects.toThrow('the header is corrupt');
    expect(ended).toBe(true);
  });
});
