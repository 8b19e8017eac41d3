import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { startLoad } from '../support/load.ts';
import { fillFileSystem, mountMemory, mountSkipReason, unmountAll } from '../support/mounts.ts';
import { findMismatches } from '../support/stored-data.ts';

/**
 * Tests full disks, giving each node its own small tmpfs. Reads continue, writes are rejected with an explicit error,
 * and everything resumes once space is freed.
 *
 *   tmpfs of one node: [ log │ zeros ahead of it │ ballast, up to the last byte ]   ◀─ removed to make room
 */
const MIB = 1024 * 1024;
const DISK_BYTES = 112 * MIB;
const SEGMENT_BYTES = 32 * MIB;
const NODES = [1, 2, 3];
const VALUE = 'd'.repeat(100_000);
const REFUSAL = 'SERVER_ERROR disk full: nothing was changed';

const obstacle = mountSkipReason();
if (obstacle !== '') console.warn(`skipped: full disks (${obstacle})`);

let cluster: Cluster;
let disks: string;
const diskOf = (id: number) => join(disks, `disk-${id}`);
const ballastOf = (id: number) => join(diskOf(id), 'ballast');
showLogOfFailure(() => cluster);
beforeAll(async () => {
  if (obstacle !== '') return;
  disks = mkdtempSync(join(tmpdir(), 'raftkv-disks-'));
  for (const id of NODES) mountMemory(diskOf(id), `size=${DISK_BYTES}`);
  cluster = await startCluster({
    inProcess: true,
    settings: (id) => ({ dataDir: diskOf(id), walSegmentBytes: SEGMENT_BYTES }),
  });
});
afterAll(async () => {
  await cluster?.stop();
  unmountAll();
  if (disks !== undefined) rmSync(disks, { recursive: true, force: true });
});

const fillDisk = (id: number) => fillFileSystem(ballastOf(id));

function makeRoom(id: number): void {
  rmSync(ballastOf(id));
}

/** Writes large values to distinct keys. Counts rejections; any other error is unexpected. */
function startLargeWrites(prefix: string, clients: number) {
  const stored = new Map<string, string>();
  let refused = 0;
  const load = startLoad(cluster, {
    clients,
    pauseBetweenRequestsMs: 2,
    async request(client, number, round) {
      const key = `${prefix}.${number}.${round}`;
      const reply = await client.set(key, `${key} ${VALUE}`);
      if (reply === 'STORED') stored.set(key, `${key} ${VALUE}`);
      else if (reply === REFUSAL) refused++;
      else throw new Error(`${key}: ${reply}`);
    },
  });
  onTestFinished(() => load.stop());
  return { load, stored, refused: () => refused };
}

const healthProblemOf = async (id: number) => (await cluster.status(id))?.healthProblem ?? '';

describe.skipIf(obstacle !== '')('a full disk on one node', () => {
  it('if it is the leader: another node takes over, no request fails, and it catches up once space is freed', async () => {
    const leader = await cluster.leader();
    const { load, stored, refused } = startLargeWrites('one', 4);
    fillDisk(leader);
    await until('the leader to notice', async () => (await healthProblemOf(leader)).includes('full') || undefined);
    expect(await cluster.leader(leader)).not.toBe(leader);
    await load.progress(20);
    const problem = `the disk of node ${leader} is full: its log cannot grow until space is freed; the cluster accepts writes`;
    const serving = await cluster.command('status');
    expect(serving.stdout).toContain(`Health problem: ${problem}\n`);
    expect(serving.code).toBe(0);
    expect((await cluster.command('status', '--strict')).code).toBe(1);
    makeRoom(leader);
    await until('the node to take log again', async () => (await healthProblemOf(leader)) === '' || undefined);
    await load.progress(20);
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBe(0);
    expect(refused()).toBe(0);
    await cluster.caughtUp();
    for (const id of NODES) expect(await findMismatches(cluster, id, stored)).toEqual([]);
  });
});

describe.skipIf(obstacle !== '')('full disks on all nodes', () => {
  it('reject writes and serve reads until space is freed, and lose no acknowledged write', async () => {
    const { load, stored, refused } = startLargeWrites('all', 4);
    await load.progress(20);
    for (const id of NODES) fillDisk(id);
    await until('writes to be refused', async () => refused() > 20 || undefined);
    await load.stop();
    expect(load.errors).toEqual([]);
    expect(load.unknown()).toBe(0);
    for (const id of NODES) {
      const client = await cluster.connect(id);
      await until(`node ${id} to refuse`, async () => (await client.set('small', 'no')) === REFUSAL || undefined);
      expect(await client.request('delete all.0.0\r\n')).toBe(REFUSAL);
      expect(await client.request('ms small 2\r\nno\r\n')).toBe(REFUSAL);
    }
    for (const id of NODES) expect(await findMismatches(cluster, id, stored)).toEqual([]);
    const refusing = await cluster.command('status');
    expect(refusing.stdout).toContain('leads, but writes are rejected.\n');
    for (const id of NODES) expect(refusing.stdout).toContain(`Health problem: the disk of node ${id} is full`);
    expect(refusing.code).toBe(1);
    const [restarted = 0] = await cluster.followers();
    await cluster.kill(restarted);
    await cluster.start(restarted);
    for (const id of NODES) makeRoom(id);
    await cluster.serving(restarted);
    for (const id of NODES) {
      const client = await cluster.connect(id);
      await until(
        `node ${id} to take writes`,
        async () => (await client.set(`room${id}`, 'yes')) === 'STORED' || undefined,
      );
      stored.set(`room${id}`, 'yes');
    }
    await Promise.all(NODES.map((id) => cluster.kill(id)));
    await Promise.all(NODES.map((id) => cluster.start(id)));
    await Promise.all(NODES.map((id) => cluster.serving(id)));
    for (const id of NODES) expect(await findMismatches(cluster, id, stored)).toEqual([]);
    await until(
      'no health problem to be left',
      async () => (await cluster.command('status', '--strict')).code === 0 || undefined,
    );
  });
});
