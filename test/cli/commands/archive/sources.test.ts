import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ArchiveHistory } from '../../../../src/archive/history.ts';
import { SourceError } from '../../../../src/archive/source.ts';
import { shellQuote } from '../../../../src/base/shell.ts';
import { Op } from '../../../../src/kv/operations/operations.ts';
import { copyTree } from '../../../support/copy-tree.ts';
import { MemoryNode } from './memory-node.ts';
import { World } from './world.ts';

let world: World;
beforeEach(() => {
  world = new World();
});
afterEach(() => world.close());

/** Returns the time of the write. */
function set(key: string, value: string): number {
  const timeMs = world.nowMs + 1_000;
  world.nowMs = timeMs;
  world.node.write({ op: Op.set, key, value });
  world.nowMs += 1_000;
  return timeMs;
}

const has = (text: string) => expect.stringContaining(text);
const saveLatest = (...flags: string[]) =>
  world.command('snapshot', 'save', '--at', 'latest', join(world.directory, 'backup'), ...flags);
const prune = () => world.runArchiver({ addsBase: true, bytesMax: 1 });

it('finds the writes that a restore dropped in the old folder', async () => {
  const firstMs = set('order1', 'x');
  const backup = world.node.backUp();
  const secondMs = set('order2', 'y');
  await world.runArchiver();
  const old = world.folder;
  world.node = MemoryNode.restore(backup, world.newClusterId());
  await world.runArchiver();
  expect(await world.exportAt(secondMs)).toMatchObject({ items: { order2: 'y' }, stderr: has(`from ${old} alone`) });
  expect(await world.exportAt(secondMs + 1)).toMatchObject({ code: 1, stderr: has(`--archive ${shellQuote(old)}`) });
  const { stderr } = await world.command('changes', '--since', new Date(firstMs).toISOString());
  expect(stderr).toContain(`--archive ${shellQuote(old)}`);
  expect(stderr).toContain('Warning: there is no history from');
});

it('names the folder with the data after a restart on empty disks', async () => {
  set('a', 'x');
  await world.runArchiver();
  const old = world.folder;
  world.node = world.newEmptyNode();
  await world.runArchiver();
  expect(await saveLatest()).toMatchObject({ code: 1, stderr: has(`--at latest --archive ${shellQuote(old)}`) });
  expect(await saveLatest('--archive', old)).toMatchObject({ code: 0, stdout: has('Saved 1 item') });
});

it('names a configured archive that is missing, whether or not the cluster is up', async () => {
  rmSync(world.archive, { recursive: true });
  const stderr = has(`${world.archive} (archive.dir) contains no archive of this cluster, so only the nodes' logs`);
  expect(await world.exportAt('latest')).toMatchObject({ code: 0, stderr });
  world.isUp = false;
  expect(await world.exportAt('latest')).toMatchObject({ code: 1, stderr });
});

it.each([0, 3, 6])('fails every check after a rollback and %i new writes, until the folder is set aside', async (n) => {
  const { files } = world.node;
  const [abandonedMs = 0] = [1, 2, 3, 4, 5].map(() => set('a', 'abandoned'));
  await world.runArchiver();
  world.node = new MemoryNode(files);
  for (let i = 0; i < n; i++) set('a', 'new');
  // With 3 writes, both logs have the same length, and only the node's snapshot can tell them apart.
  if (n === 3) world.node.compact();
  for (const check of ['status', 'verify'])
    expect(await world.command('archive', check)).toMatchObject({ code: 1, stdout: has('rolled back') });
  expect(await saveLatest()).toMatchObject({ code: 1, stderr: has('DIVERGED') });
  world.setFolderAside();
  await world.runArchiver();
  expect((await world.command('archive', 'status')).code).toBe(0);
  expect((await world.exportAt(abandonedMs)).items).toEqual({ a: 'abandoned' });
});

describe('a copy of the archive', () => {
  it('is read alone with --offline, and verify says how far behind it is', async () => {
    set('a', 'x');
    await world.runArchiver();
    const copy = join(world.directory, 'copy');
    copyTree(world.archive, copy);
    set('greeting', 'hello');
    const { stdout } = await world.command('archive', 'verify', '--archive', copy);
    expect(stdout).toContain('behind the running cluster by 1 entry');
    expect(stdout).not.toContain('The replayed state matches');
    const saved = await saveLatest('--archive', copy, '--offline');
    expect(saved).toMatchObject({ stdout: has('Saved 1 item'), stderr: has('without the live nodes') });
  });

  it('fails the drill if its folder is empty', async () => {
    const copy = join(world.directory, 'copy');
    mkdirSync(join(copy, basename(world.folder)), { recursive: true });
    expect((await world.command('archive', 'verify', '--archive', copy)).code).toBe(1);
    expect(await saveLatest('--archive', copy, '--offline')).toMatchObject({ stderr: has('HISTORY_UNAVAILABLE') });
  });
});

describe('a file in the middle of the log', () => {
  let path: string;
  beforeEach(async () => {
    for (const value of ['x', 'y', 'z']) {
      set('a', value);
      await world.runArchiver();
    }
    path = join(world.folder, readdirSync(world.folder).findLast((name) => name.endsWith('.log')) ?? '');
  });

  it('fails --at latest if it is missing, unless the nodes have its entries', async () => {
    rmSync(path);
    expect(await saveLatest('--offline')).toMatchObject({ code: 1, stderr: has('ARCHIVE_DAMAGED') });
    expect((await world.exportAt('latest')).items).toEqual({ a: 'z' });
  });

  it('fails status if it is corrupt, and --quick says that it has not looked', async () => {
    writeFileSync(path, readFileSync(path).fill(0xff, 226, 230));
    expect(await world.command('archive', 'status')).toMatchObject({ code: 1, stdout: has(`${path} is damaged`) });
    expect((await world.command('archive', 'status', '--quick')).stdout).toContain('Only the beginning and the end');
  });
});

describe('pruning', () => {
  let mistakeMs: number;
  beforeEach(async () => {
    mistakeMs = set('a', 'mistake');
    await world.runArchiver();
    set('b', 'x');
    await world.runArchiver();
  });

  function pruneDuringNextRead(): void {
    const { baseAt } = ArchiveHistory.prototype;
    vi.spyOn(ArchiveHistory.prototype, 'baseAt').mockImplementationOnce(async function (this: ArchiveHistory, moment) {
      await prune();
      return baseAt.call(this, moment);
    });
  }

  it('does not hide the entries that the nodes still have', async () => {
    await prune();
    expect((await world.exportAt(mistakeMs)).items).toEqual({ a: 'mistake' });
    expect((await world.command('changes')).stdout).toContain('set a');
  });

  it('makes `changes` say where the history starts, if the nodes have compacted their logs too', async () => {
    expect((await world.command('changes', 'a')).stderr).not.toContain('The history starts');
    await prune();
    world.node.compact();
    expect(await world.command('changes', 'a')).toMatchObject({ stdout: '', stderr: has('The history starts at') });
  });

  it('still reaches the present if the older entries cannot be downloaded', async () => {
    world.node.compact();
    set('c', 'x');
    await prune();
    set('recent', 'x');
    const downloadSnapshot = () => {
      throw new SourceError('connection lost');
    };
    const failing = { ...world.node.asSource(), downloadSnapshot };
    vi.spyOn(world.node, 'asSource').mockReturnValue(failing);
    expect(await world.command('changes')).toMatchObject({ stdout: has('set recent'), stderr: has('are left out') });
  });

  it.each([
    ['export --at latest', { code: 0, stdout: has('"b"') }],
    ['archive verify', { code: 0 }],
    ['changes', { code: 1, stderr: has('the archiver pruned') }],
  ])('is not reported as damage during %s', async (command, expected) => {
    pruneDuringNextRead();
    expect(await world.command(...command.split(' '))).toMatchObject(expected);
  });
});
