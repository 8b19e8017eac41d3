import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { silentLogger } from '../../src/base/logger.ts';
import { loadConfig } from '../../src/config/load.ts';
import type { Config } from '../../src/config/schema.ts';
import { findOverlookedNodes, requireNoOverlookedData } from '../../src/node/overlooked-data.ts';
import { createVoterConfiguration } from '../../src/raft/state/configuration.ts';
import { fileDisk } from '../../src/storage/disk/disk.ts';
import { type MetaState, openMeta } from '../../src/storage/meta.ts';

const SEGMENT = 'wal/0000000000000001.wal';
const OVERLOOKED = { code: 'CONFIG_INVALID', message: expect.stringContaining('would overlook') };

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-overlooked-'));
  for (const name of ['HOME', 'USERPROFILE']) vi.stubEnv(name, join(folder, 'home'));
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true });
});

function write(name: string, text = 'x'): string {
  const path = join(folder, name);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  return path;
}

async function store(nodeId: number, state: Partial<MetaState> = {}, dataDir = 'data', clusterName = 'shop') {
  const directory = join(folder, dataDir, `node-${nodeId}`);
  const meta = await openMeta({ disk: fileDisk, directory, clusterName, nodeId, newDirectoryId: () => 1 });
  await meta.persist({ lifecycle: 'normal', ...state });
}

const foundedBy = (...ids: number[]) => ({ first: createVoterConfiguration(ids, [], 'c1') });

function configOf(ids: readonly number[], hostOf: (id: number) => string, dataDir: string): Config {
  const nodes = ids.map((id) => ({ id, host: hostOf(id), clientPort: id, peerPort: 100 + id, adminPort: 200 + id }));
  const file = write('cluster.json', JSON.stringify({ cluster: 'shop', dataDir, nodes }));
  return loadConfig({ file, environment: {} }).config;
}

const oneMachine = (ids: readonly number[], dataDir = 'data') => configOf(ids, (id) => `127.0.0.${id}`, dataDir);
const machines = (ids: readonly number[]) => configOf(ids, (id) => `db-${id}`, 'data');

/** Returns whether the node may bootstrap a cluster. */
async function check(config: Config, id: number, logger = silentLogger): Promise<boolean> {
  const node = config.nodes.find((listed) => listed.id === id);
  if (node === undefined) throw new Error(`no node ${id}`);
  return (await findOverlookedNodes(config, node, logger)).length === 0;
}

describe('a node without data', () => {
  it('refuses to bootstrap beside the data of other ids, names both ways forward, and writes nothing', async () => {
    await store(1, foundedBy(1));
    await expect(check(oneMachine([2]), 2)).rejects.toMatchObject({
      ...OVERLOOKED,
      message: `a new cluster would overlook the data of node 1 in ${join(folder, 'data')}`,
      remedy: expect.stringMatching(/put the old ids back.*move that data elsewhere/),
    });
    expect(readdirSync(join(folder, 'data'))).toEqual(['node-1']);
  });

  it.each([
    ['has lost its meta file', [SEGMENT]],
    ['has a corrupt meta file', [SEGMENT, 'meta']],
    ['comes from an interrupted restore', [`replacement/${SEGMENT}`]],
  ])('also refuses beside data that %s', async (_what, files) => {
    for (const file of files) write(`data/node-1/${file}`);
    await expect(check(oneMachine([2]), 2)).rejects.toMatchObject(OVERLOOKED);
  });

  it('still refuses if its own directory has never been in a cluster', async () => {
    await store(1);
    await store(2, { lifecycle: 'uninitialized' });
    await expect(check(oneMachine([2]), 2)).rejects.toMatchObject(OVERLOOKED);
  });

  it.each([
    ['it replaces the node on its machine', { old: 2, listed: [1, 3, 4], id: 4 }],
    ['it was wiped, and a removed node has left its data', { old: 1, listed: [2, 3, 4], id: 2 }],
    ['it was wiped after all the first members were replaced', { old: 1, listed: [4, 5, 6], id: 4 }],
    ['it shares a volume with another host, or the machines have swapped ids', { old: 2, listed: [1, 2, 3], id: 1 }],
  ])('only joins if %s', async (_what, { old, listed, id }) => {
    await store(old, foundedBy(1, 2, 3));
    const warn = vi.fn();
    expect(await check(machines(listed), id, { ...silentLogger, warn })).toBe(false);
    expect(warn).toHaveBeenCalledWith(
      expect.objectContaining({ code: 'CONFIG_INVALID' }),
      expect.stringContaining(`node ${old} in`),
    );
  });

  it('starts as usual if a listed node on its machine has data', async () => {
    for (const id of [2, 9]) await store(id);
    expect(await check(oneMachine([1, 2, 3, 4, 5]), 1)).toBe(true);
    expect(await check(oneMachine([1, 2, 3, 4, 5]), 5)).toBe(true);
  });

  it("bootstraps beside another cluster's data, an unused directory and unrelated files", async () => {
    await store(7, {}, 'data', 'blog');
    await store(1, {}, 'data/old');
    await store(8, { lifecycle: 'uninitialized' });
    for (const file of ['meta', 'node-9', 'node-20/README', 'snapshots/holiday.jpg']) write(`data/${file}`);
    expect(await check(oneMachine([1]), 1)).toBe(true);
  });
});

describe('a node whose restore was interrupted', () => {
  it('starts beside the data of other ids', async () => {
    await store(1);
    write(`data/node-2/replacement/${SEGMENT}`);
    expect(await check(oneMachine([2]), 2)).toBe(true);
  });
});

describe('a whole cluster on one machine', () => {
  it('is refused until one of its nodes has data', async () => {
    for (const id of [4, 10]) await store(id, foundedBy(1, 2, 3, 4, 10));
    await expect(requireNoOverlookedData(oneMachine([1, 2, 3]))).rejects.toThrow('the data of nodes 4 and 10 in');
    await store(3);
    await expect(requireNoOverlookedData(oneMachine([1, 2, 3]))).resolves.toBeUndefined();
  });
});

describe('dataDir', () => {
  it("is refused if it is one node's directory, unless the node already keeps its data below it", async () => {
    await store(2);
    const config = oneMachine([1, 2, 3], 'data/node-2');
    await expect(check(config, 2)).rejects.toMatchObject({
      ...OVERLOOKED,
      remedy: expect.stringContaining('the parent of that directory, which must be named node-2'),
    });
    await store(2, {}, 'data/node-2');
    expect(await check(config, 2)).toBe(true);
  });

  it.each([
    ['~/kv', 'home/kv'],
    ["'var/kv'", 'var/kv'],
    [' kv', 'kv'],
  ])('is refused if the literal %j is empty while %s has the data', async (literal, intended) => {
    await store(1, {}, intended);
    mkdirSync(join(folder, literal), { recursive: true });
    await expect(check(oneMachine([1], literal), 1)).rejects.toMatchObject({
      ...OVERLOOKED,
      remedy: expect.stringContaining(`set dataDir to ${join(folder, intended)}.`),
    });
    await store(1, {}, literal);
    expect(await check(oneMachine([1], literal), 1)).toBe(true);
  });

  it.each(['$DATA/kv', '%APPDATA%/kv', '~ada/kv', ' kv', "'kv'"])('is not created as %j', async (literal) => {
    await expect(check(oneMachine([1], literal), 1)).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
    mkdirSync(join(folder, literal), { recursive: true });
    expect(await check(oneMachine([1], literal), 1)).toBe(true);
  });

  it('may be new below an existing directory with such a name, and may have inner spaces and quotes', async () => {
    mkdirSync(join(folder, '$work'));
    expect(await check(oneMachine([1], "$work/Ada's files/kv"), 1)).toBe(true);
  });
});
