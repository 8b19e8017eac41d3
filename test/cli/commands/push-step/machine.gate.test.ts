import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { checkRestore, chooseNewest, listCopies } from '../../../../src/cli/commands/push-step/decisions.ts';
import { recordRestore, saveCopy, setAside } from '../../../../src/cli/commands/push-step/machine.ts';
import type { Backup, Request } from '../../../../src/cli/commands/push-step/messages.ts';
import { surveyMachine } from '../../../../src/cli/commands/push-step/survey.ts';
import { readBackup } from '../../../../src/cli/history/backup-file.ts';
import { fileDisk } from '../../../../src/storage/disk/disk.ts';
import { CLUSTER_ID, LAST_INDEX, record, runScript } from '../../../archive/recording.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../../../support/cluster.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { platformHas } from '../../../support/platform.ts';
import { listFilesRecursively } from '../../../support/stored-data.ts';
import { BACKUP, REQUEST } from './fixtures.ts';

/** One machine has all three nodes of a real cluster. */

let cluster: Cluster;
let request: Request;
showLogOfFailure(() => cluster);

beforeEach(async () => {
  cluster = await startCluster({ inProcess: true });
  await (await cluster.connect(1)).set('order', 'paid');
  await cluster.caughtUp();
  const directories = { configDir: join(cluster.folder, 'etc'), archiveDir: join(cluster.folder, 'archive') };
  request = { ...REQUEST, ...directories, dataDir: dirname(cluster.directory(1)), nodeHosts: ['a'], archiverHost: 'a' };
});
afterEach(() => cluster.stop());

const survey = async () => new Map([['a', await surveyMachine(request)]]);
const check = async (backup: Backup, discardNewer = false) =>
  checkRestore(request, await survey(), { backup, discardNewer, isStopped: false });

async function stopAll(): Promise<void> {
  for (const id of cluster.running()) await cluster.kill(id);
}

async function rescue() {
  const scratch = mkdtempSync(join(cluster.folder, 'scratch-'));
  const file = await saveCopy(request, chooseNewest(listCopies(request, await survey())), scratch);
  const { head, configuration, state } = await readBackup(file);
  const end = { index: head.index, term: head.term, timeMs: state.timeMs };
  const items = (await runCommandInProcess(['export', '--backup', file])).stdout;
  return { file, items, backup: { ...BACKUP, clusterId: configuration.clusterId, end } };
}

describe.runIf(platformHas('file modes'))("a machine's data", () => {
  it('is newer than a backup after a write, but not after an election', async () => {
    const { backup } = await rescue();
    const leader = await cluster.leader();
    await cluster.kill(leader);
    const successor = await cluster.leader(leader);
    await cluster.caughtUp();
    expect(await check(backup)).toEqual([]);
    await (await cluster.connect(successor)).set('order', 'shipped');
    await expect(check(backup)).rejects.toThrow('would lose later writes');
  });

  it("is rescued with the last acknowledged write from a follower's log", async () => {
    const leader = await cluster.leader();
    await (await cluster.connect(leader)).set('order', 'shipped');
    await Promise.all(cluster.running().map((id) => cluster.kill(id)));
    rmSync(cluster.directory(leader), { recursive: true });
    const { items, backup } = await rescue();
    expect(items).toContain('"shipped"');
    expect(await check(backup)).toEqual([]);
  });

  it('counts as newer if it is damaged, and is rescued without being changed', async () => {
    await (await cluster.connect(1)).set('later', 'to be damaged');
    await (await cluster.connect(1)).set('last', 'proves that the damage is no torn write');
    await cluster.caughtUp();
    await stopAll();
    for (const id of [2, 3]) rmSync(cluster.directory(id), { recursive: true });
    const file = listFilesRecursively(cluster.directory(1)).find((path) => readFileSync(path).includes('to be')) ?? '';
    const damaged = readFileSync(file);
    damaged.write('XX', damaged.indexOf('to be'));
    writeFileSync(file, damaged);
    const { items, backup } = await rescue();
    expect(items).toContain('"paid"');
    expect(readFileSync(file).equals(damaged)).toBe(true);
    await expect(check(backup)).rejects.toThrow('unreadable data');
  });

  it('counts as newer if it is not recognized, but not if it is empty', async () => {
    const { backup } = await rescue();
    mkdirSync(join(request.dataDir, 'node-9/unfinished'), { recursive: true });
    expect(await check(backup)).toEqual([]);
    writeFileSync(join(request.dataDir, 'node-9/unknown'), '');
    await expect(check(backup)).rejects.toThrow(/node-9: unreadable data/);
  });

  it('is set aside only once no node runs, and still counts afterward', async () => {
    await cluster.kill(1);
    await expect(setAside(request.dataDir)).rejects.toMatchObject({ code: 'DATA_DIR_LOCKED' });
    expect(existsSync(cluster.directory(1))).toBe(true);
    await stopAll();
    const aside = await setAside(request.dataDir);
    expect(readdirSync(aside ?? '')).toEqual(['node-1', 'node-2', 'node-3']);
    expect(await setAside(request.dataDir)).toBeNull();
    await expect(check(BACKUP)).rejects.toThrow(/old\.\w+.node-3: writes up to/);
    expect((await rescue()).items).toContain('"paid"');
  });

  it('can be restored again until the restored cluster has a write', async () => {
    await stopAll();
    const { file, backup } = await rescue();
    await setAside(request.dataDir);
    expect(await cluster.command('snapshot', 'restore', file)).toMatchObject({ code: 0 });
    const clusterId = await recordRestore(request.dataDir, backup);
    await cluster.heal();
    expect(await cluster.status(2)).toMatchObject({ clusterId });
    await until('the nodes to be idle', () => check(backup).catch(() => undefined));
    await (await cluster.connect(1)).set('order', 'shipped');
    await expect(check(backup, true)).rejects.toThrow('already restored');
  });

  it('includes every folder of the archive', async () => {
    await stopAll();
    rmSync(request.dataDir, { recursive: true });
    const recording = await record();
    const folder = join(request.archiveDir, CLUSTER_ID);
    mkdirSync(folder, { recursive: true });
    await runScript(fileDisk, recording, { folder });
    const end = { index: LAST_INDEX, term: 1, timeMs: recording.states[LAST_INDEX]?.timeMs };
    expect((await surveyMachine(request)).copies).toMatchObject([{ kind: 'archive', end, lastWrite: end }]);
    const { backup } = await rescue();
    expect(backup.end).toEqual(end);
    expect(await check(backup)).toEqual([]);

    cpSync(folder, `${folder}.old`, { recursive: true });
    writeFileSync(join(`${folder}.old`, '0000000000000099.snapshot'), 'damaged');
    await expect(check(backup)).rejects.toThrow(/\.old: .*unreadable data/);
  });
});
