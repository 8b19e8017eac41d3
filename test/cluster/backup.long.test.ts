import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, createCluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { startKeyedLoad } from '../support/load.ts';
import { runCommand } from '../support/node-process.ts';
import { findMismatches } from '../support/stored-data.ts';

/**
 * Backs up a cluster under write load, and restores the backup as a five-node cluster:
 *
 *   three nodes, under load ── snapshot save ─▶ file ── inspect ── snapshot restore ─▶ five nodes, the same items
 */
const PROGRAM = resolve(import.meta.dirname, '../../bin/raftkv.js');
const ITEMS = 400;
const FIVE = [1, 2, 3, 4, 5];

let cluster: Cluster;
let five: Cluster;
let backup: string;
/** The writes acknowledged before the backup was requested. `all` also has the later ones. */
let before: ReadonlyMap<string, string>;
let all: ReadonlyMap<string, string>;
showLogOfFailure(() => cluster);
showLogOfFailure(() => five);
beforeAll(async () => {
  [cluster, five] = await Promise.all([
    startCluster({ inProcess: true }),
    createCluster({ nodes: 5, inProcess: true }),
  ]);
  backup = join(cluster.folder, 'backup.snapshot');
});
afterAll(async () => {
  await five?.stop();
  await cluster?.stop();
});

const keyOf = (i: number) => `kept${i}`;

/** Every item with its flags and CAS value (from a linearizable read) and its expiry time on that node. */
async function itemsAt(of: Cluster, id: number): Promise<{ items: unknown[]; expiries: string[] }> {
  const client = await of.connect(id);
  const items = await client.gets(...Array.from({ length: ITEMS }, (_, i) => keyOf(i)));
  const listing = await client.request('lru_crawler metadump all\r\n', 'block');
  client.destroy();
  const expiries = [...listing.matchAll(/key=(kept\d+) exp=(\S+)/g)].map(([, key, at]) => `${key} ${at}`).sort();
  return { items, expiries };
}

describe('a backup', () => {
  it('is saved under load and holds everything acknowledged before', async () => {
    const client = await cluster.connect(1);
    const replies: Promise<string>[] = [];
    for (let i = 0; i < ITEMS; i++) {
      const options = { flags: i * 1000, exptime: i % 3 === 0 ? 3600 + i : 0 };
      replies.push(client.set(keyOf(i), 'é'.repeat(i % 50) + i, options));
      // Keeps the CAS values from simply ascending.
      if (i % 7 === 0) replies.push(client.request(`touch ${keyOf(i >> 1)} ${5000 + i}\r\n`));
      if (i % 5 === 0) replies.push(client.store('append', keyOf(i >> 1), '+'));
    }
    expect(new Set(await Promise.all(replies))).toEqual(new Set(['STORED', 'TOUCHED']));
    const { load, stored } = startKeyedLoad(cluster, 'load', { clients: 8, pauseMs: 10 });
    await load.progress(500);
    before = new Map(stored);
    // Runs in a separate process, which must exit by itself.
    const saved = await runCommand(['snapshot', 'save', backup, '--config', cluster.operatorFile]);
    await load.progress(100);
    await load.stop();
    all = stored;
    expect(saved).toMatchObject({ code: 0 });
    console.log(saved.stdout.trim());
    expect(load.errors).toEqual([]);
    expect(await cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 1 });
  });

  it('is verified by inspect, and rejected if it was modified', async () => {
    const { code, stdout } = await runCommandInProcess(['snapshot', 'inspect', backup, '--json']);
    expect(code).toBe(0);
    const facts = JSON.parse(stdout) as Record<string, number>;
    expect(facts).toMatchObject({ cluster: 'test', voters: [1, 2, 3] });
    expect(facts['items']).toBeGreaterThanOrEqual(ITEMS + before.size);
    expect(facts['items']).toBeLessThanOrEqual(ITEMS + all.size);
    const damaged = join(cluster.folder, 'damaged.snapshot');
    const bytes = readFileSync(backup);
    bytes.writeUInt8(bytes.readUInt8(bytes.length >> 1) ^ 1, bytes.length >> 1);
    writeFileSync(damaged, bytes);
    const inspected = await runCommandInProcess(['snapshot', 'inspect', damaged]);
    expect(inspected.code).toBe(1);
    expect(inspected.stderr).toContain('SNAPSHOT_DAMAGED');
    expect(await five.command('snapshot', 'restore', damaged)).toMatchObject({ code: 1 });
  });

  it('can be piped from one cluster to another', async () => {
    const raftkv = (...args: string[]) => `"${process.execPath}" "${PROGRAM}" snapshot ${args.join(' ')}`;
    const data = join(five.folder, 'from a pipe');
    const save = raftkv('save', '-', '--config', cluster.operatorFile);
    const restore = raftkv('restore', '-', '--config', five.operatorFile, '--data-dir', `"${data}"`);
    const { stdout, stderr } = await promisify(execFile)('sh', ['-c', `${save} | gzip -1 | gunzip | ${restore}`]);
    expect(stderr).toMatch(/^Sent a backup up to entry \d+, from node \d, to standard output/);
    expect(stdout).toMatch(/^Restored [\d,]+ items/);
  });

  it('becomes a cluster of five nodes with equal contents', async () => {
    const restored = await five.command('snapshot', 'restore', backup);
    expect(restored).toMatchObject({ code: 0 });
    // The data directory now has data that a restore would overwrite.
    expect(await five.command('snapshot', 'restore', backup)).toMatchObject({ code: 1 });
    await Promise.all(FIVE.map((id) => five.start(id)));
    await Promise.all(FIVE.map((id) => five.serving(id)));
    const original = await itemsAt(cluster, 1);
    expect(original.items).toHaveLength(ITEMS);
    for (const id of FIVE) {
      expect(await itemsAt(five, id)).toEqual(original);
      expect(await findMismatches(five, id, before)).toEqual([]);
    }
    // The restored node has promoted the others, which started empty, to voters.
    await until('five voters', async () => ((await five.status(1))?.voters.length === FIVE.length ? true : undefined));
    const idsOf = await Promise.all(FIVE.map(async (id) => (await five.status(id))?.clusterId));
    expect(new Set(idsOf)).toEqual(new Set([expect.not.stringMatching((await cluster.status(1))?.clusterId ?? '')]));
  });

  it('behaves like the original cluster once restored', async () => {
    const client = await five.connect(2);
    const [item] = await client.gets(keyOf(9));
    expect(await client.store('cas', keyOf(9), 'changed', { unique: item?.unique ?? 0n })).toBe('STORED');
    const [changed] = await client.gets(keyOf(9));
    expect(changed?.unique).toBeGreaterThan(item?.unique ?? 0n);
    await five.kill(await five.leader());
    expect(await (await five.connect(five.running()[0] ?? 0)).get(keyOf(9))).toBe('changed');
  });

  it('is stale if taken from the only surviving node, and contains everything that node had applied', async () => {
    await cluster.caughtUp();
    const [last = 0, ...lost] = cluster.running();
    await Promise.all(lost.map((id) => cluster.kill(id)));
    const file = join(cluster.folder, 'stale.snapshot');
    const saved = await cluster.command('snapshot', 'save', '--stale', file);
    expect(saved.stdout).toContain(`from node ${last} to`);
    expect(saved.stdout).toContain('This backup is stale');
    const { stdout } = await runCommandInProcess(['snapshot', 'inspect', file, '--json']);
    expect(JSON.parse(stdout)).toMatchObject({ isStale: true, items: ITEMS + all.size });
  });
});
