import { basename, join } from 'node:path';
import { crc32 } from 'node:zlib';
import { beforeAll, describe, expect, it } from 'vitest';
import { type Catalog, chainsOf, problemsOf, rangeOf } from '../../src/archive/catalog.ts';
import { MemoryDisk } from '../support/memory-disk.ts';
import { seededRandom } from '../support/random.ts';
import { catalogOf, FOLDER, LAST_INDEX, type Recording, record, restore, runScript } from './recording.ts';

/**
 * A crash at any point, a full disk, and a damaged, missing or foreign file never produce a wrong restore. Each is
 * either repaired, or reported together with the range that is still restorable.
 */

let recording: Recording;
beforeAll(async () => {
  recording = await record();
});

const rangesOf = (catalog: Catalog) => chainsOf(catalog).map(rangeOf);
const boundsOf = (catalog: Catalog) => rangesOf(catalog).map(({ firstIndex, lastIndex }) => [firstIndex, lastIndex]);
const indexesOf = (catalog: Catalog) =>
  rangesOf(catalog).flatMap(({ firstIndex, lastIndex }) =>
    Array.from({ length: lastIndex - firstIndex + 1 }, (_, i) => firstIndex + i),
  );

async function expectCorrectRestores(disk: MemoryDisk, catalog: Catalog, indexes: readonly number[], context: string) {
  for (const index of indexes) {
    const restored = await restore(disk, catalog, index);
    expect(restored.hash(), `${context}: entry ${index}`).toBe(recording.states[index]?.digest);
  }
}

/** Checks that the archive has no problems, has kept what was durable, and restores correctly. */
async function expectIntact(disk: MemoryDisk, durableIndex: number, context: string): Promise<void> {
  const catalog = await catalogOf(disk, 'full');
  expect(problemsOf(catalog), context).toEqual([]);
  expect(rangesOf(catalog).at(-1)?.lastIndex ?? 0, context).toBeGreaterThanOrEqual(durableIndex);
  await expectCorrectRestores(disk, catalog, boundsOf(catalog).flat(), context);
}

async function expectToResume(disk: MemoryDisk, context: string): Promise<void> {
  await runScript(disk, recording);
  await expectIntact(disk, LAST_INDEX, `${context}, resumed`);
  expect(disk.paths().filter((path) => path.endsWith('.part'))).toEqual([]);
}

it('an archive keeps the base that keepDays needs, and records a gap', async () => {
  const disk = new MemoryDisk();
  await runScript(disk, recording);
  const catalog = await catalogOf(disk, 'quick');
  expect(boundsOf(catalog)).toEqual([
    [16, 22],
    [26, 40],
  ]);
  expect(disk.paths().map((path) => basename(path).replaceAll(/\b0+(?=\d)/g, ''))).toEqual([
    ...['15-18.log', '16.snapshot', '16.start', '19-20.log', '21-22.log', '23-26.gap', '26.snapshot'],
    ...['27-32.log', '33-36.log', '34.snapshot', '37-38.log', '39.open'],
  ]);
  await expectCorrectRestores(disk, catalog, indexesOf(catalog), 'no fault');
});

describe('an archive loses nothing durable, and resumes', () => {
  it.each(['kill', 'crash'] as const)('after a %s at any disk operation', { tags: 'long' }, async (fault) => {
    let step = 0;
    for (let isDone = false; !isDone; step++) {
      const disk = new MemoryDisk();
      let durableIndex = 0;
      let changes = 0;
      isDone = await new Promise<boolean>((resolve, reject) => {
        disk.schedule = ({ kind }, complete) => {
          const isChange = !['list', 'read', 'size', 'close'].includes(kind);
          queueMicrotask(isChange && changes++ === step ? () => resolve(false) : complete);
        };
        runScript(disk, recording, { onDurable: (index) => (durableIndex = index) }).then(() => resolve(true), reject);
      });
      disk[fault](seededRandom(step));
      disk.schedule = (_, complete) => queueMicrotask(complete);
      await expectIntact(disk, durableIndex, `${fault} at step ${step}`);
      await expectToResume(disk, `${fault} at step ${step}`);
    }
    expect(step).toBeGreaterThan(100);
  });

  it('after the disk fills up at any size', { tags: 'long' }, async () => {
    let failures = 0;
    for (let capacityBytes = 0, isFull = true; isFull; capacityBytes += 97) {
      const disk = Object.assign(new MemoryDisk(), { capacityBytes });
      let durableIndex = 0;
      const attempt = () => runScript(disk, recording, { onDurable: (index) => (durableIndex = index) });
      // The second attempt runs recovery on the full disk.
      const error = await attempt()
        .catch(attempt)
        .catch((thrown) => thrown);
      isFull = error !== undefined;
      if (isFull) expect(error).toMatchObject({ code: 'ENOSPC' });
      failures += Number(isFull);
      await expectIntact(disk, durableIndex, `full at ${capacityBytes} bytes`);
      disk.capacityBytes = Number.POSITIVE_INFINITY;
      await expectToResume(disk, `full at ${capacityBytes} bytes`);
    }
    expect(failures).toBeGreaterThan(20);
  });
});

describe('an archive never restores a wrong state, and reports what is lost', () => {
  const intact = new MemoryDisk();
  const foreign = new MemoryDisk();
  const dataFiles = () => intact.paths().filter((path) => /\.(log|snapshot)$/.test(path));
  beforeAll(async () => {
    await runScript(intact, recording, { keepDays: 100 });
    await runScript(foreign, await record('f'.repeat(32)), { keepDays: 100 });
  });

  async function check(path: string, what: string, damage: (disk: MemoryDisk) => void): Promise<Catalog> {
    const context = `${basename(path)} ${what}`;
    const disk = intact.clone();
    damage(disk);
    const full = await catalogOf(disk, 'full');
    await expectCorrectRestores(disk, full, indexesOf(full), context);
    // A quick listing may promise too much, but then the restore must fail and say what is left.
    const quick = await catalogOf(disk, 'quick');
    for (const index of indexesOf(quick)) {
      const outcome = await restore(disk, quick, index).catch((error) => error);
      if (outcome instanceof Error)
        expect(outcome, context).toMatchObject({
          code: 'ARCHIVE_DAMAGED',
          message: expect.stringMatching(/restorable/),
        });
      else expect(outcome.hash(), `${context}: entry ${index}`).toBe(recording.states[index]?.digest);
    }
    return full;
  }

  it('if a bit is flipped or a file is truncated', { tags: 'long' }, async () => {
    for (const path of dataFiles()) {
      const content = intact.contentOf(path);
      for (const offset of [20, 200, 230, content.length - 45, content.length - 3]) {
        const flipped = await check(path, `flipped at ${offset}`, (disk) => disk.flipBit(path, offset * 8));
        const cut = await check(path, `cut at ${offset}`, (disk) => disk.plant(path, content.subarray(0, offset)));
        for (const catalog of [flipped, cut]) expect(problemsOf(catalog).join()).toContain(path);
      }
    }
  });

  it('if a file is missing', { tags: 'long' }, async () => {
    const complete = indexesOf(await catalogOf(intact, 'full'));
    let losses = 0;
    for (const path of dataFiles()) {
      const catalog = await check(path, 'missing', (disk) => disk.wipe(path));
      const isLost = indexesOf(catalog).length < complete.length;
      if (isLost) expect(problemsOf(catalog).join(), path).toMatch(/entries \d+ to \d+ cannot be restored/);
      losses += Number(isLost);
    }
    expect(losses).toBeGreaterThan(5);
  });

  it("if a file is replaced by another cluster's, or by another file of the archive", { tags: 'long' }, async () => {
    for (const path of dataFiles()) {
      const replaced = await check(path, 'foreign', (disk) => disk.plant(path, foreign.contentOf(path)));
      expect(problemsOf(replaced).join()).toContain(`${path} belongs to another cluster`);
      const sibling = dataFiles().find((other) => other !== path && other.slice(-4) === path.slice(-4)) ?? '';
      const renamed = await check(path, 'renamed', (disk) => disk.plant(path, intact.contentOf(sibling)));
      expect(problemsOf(renamed).join()).toContain(`${path} was renamed`);
    }
  });

  it('and fetches damaged entries after the newest base again', async () => {
    const disk = intact.clone();
    disk.flipBit(dataFiles().at(-1) ?? '', 230 * 8);
    await runScript(disk, recording, { keepDays: 100 });
    await expectIntact(disk, LAST_INDEX, 'repaired');
  });

  it('and changes nothing if a file has a newer format', async () => {
    const disk = intact.clone();
    const path = join(FOLDER, '0000000000000039.open');
    const content = disk.contentOf(path);
    content.writeUInt32LE(2, 8);
    content.writeUInt32LE(crc32(content.subarray(0, 188)), 188);
    disk.plant(path, content);
    await expect(runScript(disk, recording)).rejects.toMatchObject({ code: 'FORMAT_UNSUPPORTED' });
    expect(disk.paths()).toEqual(intact.paths());
  });
});
