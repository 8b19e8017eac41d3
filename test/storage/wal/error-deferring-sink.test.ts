import { describe, expect, it } from 'vitest';
import { RaftkvError } from '../../../src/base/errors.ts';
import type { LogBase } from '../../../src/storage/wal/types.ts';
import { MemoryDisk } from '../../support/memory-disk.ts';
import { append, errorOf, type OpenOptions, open, SMALL } from './harness.ts';

const SEGMENT = '/node/wal/0000000000000001.wal';

/** Rejects records that start with "new", as a binary rejects an entry from a later release. */
function rejectNew(bytes: Buffer): void {
  if (bytes.toString().startsWith('new')) throw new RaftkvError('FORMAT_UNSUPPORTED', `does not know "${bytes}"`);
}

/** Creates a closed log with the entries `one`, `new two` and `three`. */
async function logWithNewEntry(): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  const { wal } = await open(disk);
  for (const text of ['one', 'new two', 'three']) await append(wal, [Buffer.from(text)]);
  await wal.close();
  return disk;
}

/** Opens the log as a binary that accepts all entries, writes, and closes it. */
async function write(disk: MemoryDisk, text: string, choices: { firstIndex?: number; reset?: LogBase }): Promise<void> {
  const { wal } = await open(disk);
  await append(wal, [Buffer.from(text)], choices);
  await wal.close();
}

const openOlder = (disk: MemoryDisk, choices: OpenOptions = {}) => open(disk, { ...choices, check: rejectNew });

describe('an entry that the sink rejects', () => {
  it('fails startup and leaves the log unchanged', async () => {
    const disk = await logWithNewEntry();
    const before = disk.contentOf(SEGMENT);
    expect(await errorOf(openOlder(disk))).toMatchObject({
      code: 'FORMAT_UNSUPPORTED',
      message: 'does not know "new two" (/node/wal)',
    });
    expect(disk.contentOf(SEGMENT).equals(before)).toBe(true);
  });

  it('is harmless if it was overwritten', async () => {
    const disk = await logWithNewEntry();
    await write(disk, 'two', { firstIndex: 2 });
    const opened = await openOlder(disk);
    expect(opened.entries.map(String)).toEqual(['one', 'two']);
    await opened.wal.close();
  });

  it('is harmless if it was truncated by overwriting an earlier entry', async () => {
    const disk = await logWithNewEntry();
    await write(disk, 'another one', { firstIndex: 1 });
    const opened = await openOlder(disk);
    expect(opened.entries.map(String)).toEqual(['another one']);
    await opened.wal.close();
  });

  it('still fails startup if only a later entry was overwritten', async () => {
    const disk = await logWithNewEntry();
    await write(disk, 'another three', { firstIndex: 3 });
    expect((await errorOf(openOlder(disk))).message).toContain('new two');
  });

  it('is discarded by a log reset', async () => {
    const disk = await logWithNewEntry();
    const begin = { index: 7, term: 1 };
    await write(disk, 'eight', { reset: begin });
    const opened = await openOlder(disk, { begin });
    expect(opened).toMatchObject({ reset: begin, entries: [Buffer.from('eight')] });
    await opened.wal.close();
  });

  it('does not mask later corruption', async () => {
    const disk = await logWithNewEntry();
    disk.flipBit(SEGMENT, (4 * 512 - 400) * 8);
    expect((await errorOf(openOlder(disk))).code).toBe('WAL_DAMAGED');
  });
});

describe('a hard state that the sink rejects', () => {
  it('fails startup, whatever follows it', async () => {
    const disk = new MemoryDisk();
    const { wal } = await open(disk);
    await append(wal, [Buffer.from('one')], { hardState: Buffer.from('new') });
    await append(wal, [], { hardState: Buffer.from('old') });
    await append(wal, [Buffer.from('another one')], { firstIndex: 1 });
    await wal.close();
    expect((await errorOf(openOlder(disk, { limits: SMALL }))).code).toBe('FORMAT_UNSUPPORTED');
  });

  it('fails startup even if an earlier rejected entry is later overwritten', async () => {
    const disk = await logWithNewEntry();
    const { wal } = await open(disk);
    await append(wal, [Buffer.from('two')], { firstIndex: 2, hardState: Buffer.from('new') });
    await wal.close();
    expect((await errorOf(openOlder(disk))).message).toContain('does not know "new"');
  });
});
