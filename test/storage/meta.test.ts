import { describe, expect, it } from 'vitest';
import type { RaftkvError } from '../../src/base/errors.ts';
import { createVoterConfiguration } from '../../src/raft/state/configuration.ts';
import { type MetaOptions, openMeta } from '../../src/storage/meta.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { seededRandom } from '../support/random.ts';
import { SWEEP_STRIDE, sampleOf } from '../support/sweep.ts';
import { QUOTA_EXCEEDED, systemError } from '../support/system-error.ts';
import { append, errorOf, open, waitUntilIdle } from './wal/harness.ts';

const DIRECTORY = '/node';
const FILE = '/node/meta';
const ASIDE = '/node/damaged-1';
const openNode = (disk: MemoryDisk, options: Partial<MetaOptions> = {}) =>
  openMeta({ disk, directory: DIRECTORY, clusterName: 'demo', nodeId: 1, newDirectoryId: () => 42, ...options });
/** Quarantines corrupt files in `ASIDE`, and collects the reported errors in `errors`. */
const healing = () => {
  const errors: RaftkvError[] = [];
  const onDamage = async (error: RaftkvError) => {
    errors.push(error);
    return ASIDE;
  };
  return { errors, onDamage };
};
/** Creates the data directory of a node that has been a member for a while. */
async function usedNode(): Promise<MemoryDisk> {
  const disk = new MemoryDisk();
  const meta = await openNode(disk);
  await meta.persist({ logCreated: true, lifecycle: 'normal' });
  const { wal } = await open(disk);
  await append(wal, [Buffer.from('a')]);
  await wal.close();
  disk.plant('/node/snapshots/0000000000000001-1.snapshot', Buffer.from('a snapshot'));
  return disk;
}

describe('meta', () => {
  it('generates the directory id once, when the directory is created', async () => {
    const disk = new MemoryDisk();
    expect((await openNode(disk, { newDirectoryId: () => 7 })).directoryId).toBe(7);
    expect((await openNode(disk, { newDirectoryId: () => 8 })).directoryId).toBe(7);
  });

  it('persists the cluster id and the initial configuration', async () => {
    const disk = new MemoryDisk();
    const meta = await openNode(disk);
    expect([meta.lifecycle, meta.clusterId, meta.first, meta.onlyVoter]).toEqual(['uninitialized', '', null, null]);
    const first = createVoterConfiguration([1, 2, 5], [], '0123456789abcdef0123456789abcdef');
    await meta.persist({ lifecycle: 'normal', clusterId: first.clusterId, first });
    await meta.persist({ onlyVoter: false });
    const next = await openNode(disk);
    expect([next.lifecycle, next.directoryId, next.clusterId]).toEqual(['normal', 42, first.clusterId]);
    expect([next.first, next.onlyVoter]).toEqual([first, false]);
  });

  it('writes nothing if the directory is not new', async () => {
    const disk = new MemoryDisk();
    await openNode(disk);
    const content = disk.contentOf(FILE);
    disk.failOnce('EIO', (operation) => operation.kind === 'write');
    expect((await openNode(disk)).directoryId).toBe(42);
    expect(disk.contentOf(FILE)).toEqual(content);
  });

  it('never changes a directory id that it has returned, whenever power fails', async () => {
    let handedOutEarly = 0;
    let lost = 0;
    for (let seed = 1; seed <= sampleOf(200); seed++) {
      const random = seededRandom(seed);
      let operations = 0;
      let stopAt = 0;
      const disk = new MemoryDisk({
        schedule: (_, complete) => {
          if (++operations < stopAt) queueMicrotask(complete);
        },
      });
      let known = 0;
      for (let start = 1; start <= 4; start++) {
        stopAt = operations + 1 + Math.floor(random() * 12);
        let handedOut = 0;
        openNode(disk, { newDirectoryId: () => start }).then((meta) => {
          handedOut = meta.directoryId;
        });
        await waitUntilIdle();
        if (handedOut === 0) lost++;
        else if (start < 4) handedOutEarly++;
        if (known > 0 && handedOut > 0) expect(handedOut, `seed ${seed}, start ${start}`).toBe(known);
        known = Math.max(known, handedOut);
        if (random() < 0.7) disk.crash(random);
        else disk.kill(random);
      }
      stopAt = Number.POSITIVE_INFINITY;
      const { directoryId } = await openNode(disk, { newDirectoryId: () => 99 });
      if (known > 0) expect(directoryId, `seed ${seed}, last`).toBe(known);
    }
    expect([handedOutEarly > sampleOf(50), lost > sampleOf(50)]).toEqual([true, true]);
  });

  it('does not return a directory id that it failed to write', async () => {
    for (const kind of ['write', 'sync', 'rename', 'syncDirectory'] as const) {
      const disk = new MemoryDisk();
      disk.failOnce('EIO', (operation) => operation.kind === kind);
      await expect(openNode(disk), kind).rejects.toMatchObject({ code: 'EIO' });
    }
  });

  it('remembers that a log was created', async () => {
    const disk = new MemoryDisk();
    const first = await openNode(disk);
    expect(first.logCreated).toBe(false);
    await first.persist({ logCreated: true });
    disk.crash(() => 0.99);
    expect(await openNode(disk)).toMatchObject({ logCreated: true });
  });

  it('rejects the directory of another cluster or node without changing it', async () => {
    const disk = new MemoryDisk();
    await openNode(disk);
    for (const other of [{ clusterName: 'other' }, { nodeId: 2 }]) {
      const error = await errorOf(openNode(disk, other));
      expect(error.code).toBe('DATA_DIR_FOREIGN');
      expect(error.remedy).not.toBe('');
    }
    expect(await openNode(disk)).toMatchObject({ directoryId: 42 });
  });

  it('is rejected if any bit is flipped or the file is truncated', async () => {
    const disk = new MemoryDisk();
    await openNode(disk);
    const content = disk.contentOf(FILE);
    for (let bit = 0; bit < content.length * 8; bit += SWEEP_STRIDE) {
      disk.flipBit(FILE, bit);
      expect((await errorOf(openNode(disk))).code, `bit ${bit}`).toBe('META_DAMAGED');
      disk.flipBit(FILE, bit);
    }
    for (let length = 0; length < content.length; length++) {
      disk.plant(FILE, content.subarray(0, length));
      expect((await errorOf(openNode(disk))).code, `length ${length}`).toBe('META_DAMAGED');
    }
  });

  it('rejects a newer format', async () => {
    const disk = new MemoryDisk();
    await disk.makeDirectory(DIRECTORY);
    // The CRC-32 of the two lines, computed independently.
    disk.plant(FILE, Buffer.from('raftkv meta 4\n{}\nf0fed17e\n'));
    const error = await errorOf(openNode(disk));
    expect(error.code).toBe('FORMAT_UNSUPPORTED');
  });

  it('is not recreated if a log exists', async () => {
    const disk = new MemoryDisk();
    const { wal } = await open(disk);
    await append(wal, [Buffer.from('a')]);
    await wal.close();
    expect((await errorOf(openNode(disk))).code).toBe('META_DAMAGED');
  });
});

describe('the lifecycle status of a directory', () => {
  it('starts as uninitialized, and afterwards is the last persisted value', async () => {
    const disk = new MemoryDisk();
    const first = await openNode(disk);
    expect(first).toMatchObject({ lifecycle: 'uninitialized', directoryId: 42 });
    await first.persist({ lifecycle: 'recovering', directoryId: 77 });
    expect(first).toMatchObject({ lifecycle: 'recovering', directoryId: 77 });
    await first.persist({ logCreated: true });
    expect(await openNode(disk)).toMatchObject({ lifecycle: 'recovering', directoryId: 77, logCreated: true });
  });

  it('is never older than the last completed change, whenever power fails', async () => {
    /** Counts power failures before and after the third change completed. */
    const failures = { early: 0, late: 0 };
    for (let seed = 1; seed <= sampleOf(300); seed++) {
      const random = seededRandom(seed);
      let operations = 0;
      let stopAt = Number.POSITIVE_INFINITY;
      const disk = new MemoryDisk({
        schedule: (_, complete) => {
          if (++operations < stopAt) queueMicrotask(complete);
        },
      });
      const meta = await openNode(disk, { newDirectoryId: () => 0 });
      stopAt = operations + 1 + Math.floor(random() * 40);
      let begun = 0;
      let done = 0;
      const persistAll = async () => {
        for (let directoryId = 1; directoryId <= 6; directoryId++) {
          begun = directoryId;
          const persisted = meta.persist({ lifecycle: 'recovering', directoryId });
          // Run concurrently, although they share a temporary file name.
          if (directoryId === 3) await meta.persist({ logCreated: true });
          await persisted;
          done = directoryId;
        }
      };
      void persistAll();
      await waitUntilIdle();
      if (random() < 0.7) disk.crash(random);
      else disk.kill(random);
      stopAt = Number.POSITIVE_INFINITY;
      const again = await openNode(disk);
      expect(again.directoryId, `seed ${seed}`).toBeGreaterThanOrEqual(done);
      expect(again.directoryId, `seed ${seed}`).toBeLessThanOrEqual(begun);
      expect(again.lifecycle).toBe(again.directoryId === 0 ? 'uninitialized' : 'recovering');
      if (done >= 3) expect(again.logCreated).toBe(true);
      failures[done >= 3 ? 'late' : 'early']++;
    }
    expect(Math.min(failures.early, failures.late)).toBeGreaterThan(sampleOf(50));
  });

  it('is unchanged by a failed write, after which nothing more is persisted', async () => {
    for (const kind of ['write', 'sync', 'rename', 'syncDirectory'] as const) {
      const disk = new MemoryDisk();
      const meta = await openNode(disk);
      disk.failOnce('EIO', (operation) => operation.kind === kind);
      await expect(meta.persist({ lifecycle: 'normal' }), kind).rejects.toMatchObject({ code: 'EIO' });
      expect(meta.lifecycle).toBe('uninitialized');
      await expect(meta.persist({ logCreated: true }), kind).rejects.toMatchObject({ code: 'EIO' });
    }
  });
});

describe('a full disk', () => {
  it.each(['ENOSPC', QUOTA_EXCEEDED])('fails a change, and accepts another once there is space: %s', async (code) => {
    for (const kind of ['write', 'sync', 'rename', 'syncDirectory'] as const) {
      const disk = new MemoryDisk();
      let open = 0;
      disk.fault = (operation) => {
        if (operation.kind === 'open') open++;
        if (operation.kind === 'close') open--;
        return null;
      };
      const meta = await openNode(disk);
      disk.failOnce(code, (operation) => operation.kind === kind);
      await expect(meta.persist({ onlyVoter: true }), kind).rejects.toHaveProperty(
        'errno',
        systemError(code, kind).errno,
      );
      expect(meta.onlyVoter).toBeNull();
      await meta.persist({ logCreated: true });
      expect(await openNode(disk), kind).toMatchObject({ logCreated: true, onlyVoter: null });
      expect(open, kind).toBe(0);
    }
  });
});

describe('a corrupt meta file, with quarantine enabled', () => {
  const FOLDERS = ['/node/wal', '/node/snapshots'];
  const left = (disk: MemoryDisk) => disk.paths().filter((path) => FOLDERS.some((f) => path.startsWith(`${f}/`)));

  it('starts over empty, with the log, the snapshots and the corrupt meta quarantined', async () => {
    const disk = await usedNode();
    const content = new Map(left(disk).map((path) => [path, disk.contentOf(path)]));
    expect(content.size).toBeGreaterThanOrEqual(2);
    disk.flipBit(FILE, 300);
    const damagedMeta = disk.contentOf(FILE);
    const { errors, onDamage } = healing();
    const meta = await openNode(disk, { onDamage });
    expect(errors.map(({ code }) => code)).toEqual(['META_DAMAGED']);
    expect(meta).toMatchObject({ lifecycle: 'recovering', clusterId: '', logCreated: false });
    expect(left(disk)).toEqual([]);
    expect(disk.contentOf(`${ASIDE}/meta`)).toEqual(damagedMeta);
    for (const [path, bytes] of content) expect(disk.contentOf(path.replace('/node', ASIDE))).toEqual(bytes);
    expect(await openNode(disk)).toMatchObject({ lifecycle: 'recovering' });
  });

  it('results in a new directory id', async () => {
    const disk = await usedNode();
    disk.flipBit(FILE, 300);
    const meta = await openNode(disk, { onDamage: healing().onDamage, newDirectoryId: () => 4711 });
    expect(meta).toMatchObject({ lifecycle: 'recovering', directoryId: 4711 });
  });

  it('includes a meta that is missing although a log or a snapshot exists', async () => {
    for (const lost of [FILE, '/node/wal/']) {
      const disk = await usedNode();
      for (const path of disk.paths()) if (path === FILE || path.startsWith(lost)) disk.wipe(path);
      expect((await errorOf(openNode(disk))).code).toBe('META_DAMAGED');
      const { errors, onDamage } = healing();
      await openNode(disk, { onDamage });
      expect(errors).toHaveLength(1);
      expect(left(disk)).toEqual([]);
    }
  });

  it('does not include the directory of another node or a newer format', async () => {
    const { errors, onDamage } = healing();
    const disk = await usedNode();
    expect((await errorOf(openNode(disk, { onDamage, nodeId: 2 }))).code).toBe('DATA_DIR_FOREIGN');
    disk.plant(FILE, Buffer.from('raftkv meta 4\n{}\nf0fed17e\n'));
    expect((await errorOf(openNode(disk, { onDamage }))).code).toBe('FORMAT_UNSUPPORTED');
    expect(errors).toEqual([]);
    expect(left(disk).length).toBeGreaterThan(0);
  });

  for (const lost of ['damaged', 'missing'] as const) {
    it(`a ${lost} meta never leaves the old log under a new meta or goes undetected, whenever power fails`, async () => {
      const whole = await usedNode();
      if (lost === 'damaged') whole.flipBit(FILE, 300);
      else whole.wipe(FILE);
      let hasEnded = false;
      for (let stopAfter = 0; !hasEnded; stopAfter++) {
        for (let seed = 1; seed <= sampleOf(12); seed++) {
          const random = seededRandom(stopAfter * 100 + seed);
          const disk = whole.clone();
          let operations = 0;
          disk.schedule = (_, complete) => {
            if (operations++ < stopAfter) queueMicrotask(complete);
          };
          let ended = false;
          void openNode(disk, { onDamage: healing().onDamage, newDirectoryId: () => 4711 }).then(() => {
            ended = true;
          });
          await waitUntilIdle();
          hasEnded = ended;
          if (seed % 3 === 0) disk.kill(random);
          else disk.crash(random);
          disk.schedule = (_, complete) => queueMicrotask(complete);
          const again = await openNode(disk, { onDamage: healing().onDamage, newDirectoryId: () => 4712 });
          const where = `stopped after ${stopAfter}, seed ${seed}`;
          expect(again.lifecycle, where).toBe('recovering');
          expect(left(disk), where).toEqual([]);
          if (ended) expect(again.directoryId, where).toBe(4711);
        }
      }
    });
  }
});
