import { rmSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { afterEach, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';

/** Tests that `raftkv check` detects a replica that has diverged from the others. */

const VICTIM = 2;
/** The unbundled build, in which a single module can be patched. */
const BUILD = pathToFileURL(`${import.meta.dirname}/../../build/`).href;
/** Makes the process store a different value than the other nodes under one key, as bad memory or a bug would. */
const FLIP = `import { Store } from '${BUILD}kv/items/store.js';
const { insert } = Store.prototype;
Store.prototype.insert = function (...args) {
  const item = insert.apply(this, args);
  if (item.key === 'flipped') item.segment.bytes.write('?', item.valueOffset);
  return item;
};
await import('${BUILD}cli/main.js');
// The bundled program must not start, too.
await new Promise(() => {});`;

let cluster: Cluster;
let isFaulty = true;

const read = async (id: number, key: string) => {
  const client = await cluster.connect(id);
  const value = await client.get(key);
  client.destroy();
  return value;
};
const write = async (id: number, key: string, value: string) => {
  const client = await cluster.connect(id);
  expect(await client.set(key, value)).toBe('STORED');
  client.destroy();
};
const checked = async () => {
  const { code, stdout } = await cluster.command('check', '--json');
  return { code, ...JSON.parse(stdout) };
};

async function start(): Promise<void> {
  const flags = ['--import', `data:text/javascript,${encodeURIComponent(FLIP)}`];
  cluster = await startCluster({ nodeFlags: () => flags, inProcess: (id) => id !== VICTIM || !isFaulty });
}

afterEach(() => cluster?.stop());
showLogOfFailure(() => cluster);

/** Checks that the victim reports why it is out of service, and fails client requests immediately. */
async function expectOutOfService(): Promise<void> {
  const problem = await until('the victim to take itself out of service', async () => {
    const status = await cluster.status(VICTIM);
    return status?.healthProblem.includes('has digest') ? status.healthProblem : undefined;
  });
  const ready = await fetch(`http://127.0.0.1:${cluster.node(VICTIM).adminPort}/readyz`);
  expect([ready.status, await ready.text()]).toEqual([503, expect.stringContaining('has digest')]);
  expect(cluster.lines().some((line) => line.includes('DIVERGED') && line.includes(problem))).toBe(true);
  await expect(read(VICTIM, 'flipped')).rejects.toThrow('node is out of service');
  const { stdout } = await cluster.command('status');
  expect(stdout).toContain(problem);
}

/** Applies the remedy from the node's error message, this time without the injected corruption. */
async function heal(): Promise<void> {
  await cluster.kill(VICTIM, 'SIGTERM');
  await expect(cluster.start(VICTIM)).rejects.toThrow(/ended \(1\)/);
  rmSync(cluster.directory(VICTIM), { recursive: true });
  isFaulty = false;
  await cluster.start(VICTIM);
  await cluster.serving(VICTIM);
}

describe('diverged replicas', () => {
  it('are detected by raftkv check, and the minority replica stays out of service until it is wiped', async () => {
    await start();
    expect(await checked()).toMatchObject({
      code: 0,
      nodes: [{ differs: false }, { differs: false }, { differs: false }],
    });
    await write(1, 'flipped', 'value');
    const { code, digest, nodes } = await checked();
    expect([code, digest]).toEqual([1, expect.stringMatching(/^[0-9a-f]{16}$/)]);
    expect(nodes.map(({ differs }: { differs: boolean }) => differs)).toEqual([false, true, false]);
    await expectOutOfService();
    for (const id of [1, 3]) {
      await write(id, `at-${id}`, 'x');
      expect(await read(id, 'flipped')).toBe('value');
    }
    await heal();
    await cluster.caughtUp();
    const { code: after, stdout } = await cluster.command('check');
    expect([after, stdout]).toEqual([0, expect.stringContaining('All replicas hold the same state.')]);
    expect(await read(VICTIM, 'flipped')).toBe('value');
  });
});
