import { join } from 'node:path';
import { expect, it } from 'vitest';
import { chainsOf, problemsOf } from '../../src/archive/catalog.ts';
import { verifyByReplay } from '../../src/archive/verify.ts';
import { fileDisk } from '../../src/storage/disk/disk.ts';
import { CLUSTER_ID, catalogOf, restore } from './recording.ts';

/** Every version must read the archives of all earlier releases. Never edit or re-record these files. */
const folder = join(import.meta.dirname, '../fixtures/archive-0.3.0', CLUSTER_ID);

it('an archive written by 0.3.0, with a gap and an open file, verifies and restores', async () => {
  const catalog = await catalogOf(fileDisk, 'full', folder);
  expect(problemsOf(catalog)).toEqual([]);
  expect(chainsOf(catalog).map(({ bases, end }) => [bases[0].position.index, end.index])).toEqual([
    [0, 22],
    [26, 40],
  ]);
  expect(await verifyByReplay(catalog, null)).toEqual({ matchingBases: 3, matchesCluster: false, problems: [] });
  for (const index of [5, 22, 26, 40])
    expect((await restore(fileDisk, catalog, index)).get(`key-${index % 5}`)?.value).toBe(`0123-${index}`);
});

it("verification fails if the replayed state differs from the cluster's digest", async () => {
  const { problems } = await verifyByReplay(await catalogOf(fileDisk, 'full', folder), { index: 30, digest: '0' });
  expect(problems).toEqual(["the state after entry 30 differs from the cluster's"]);
});
