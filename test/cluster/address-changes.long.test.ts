import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { silentLogger } from '../../src/base/logger.ts';
import { startNode } from '../../src/library/main.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { startLoad } from '../support/load.ts';

/**
 * Tests address changes: one member at a time by command, all at once through their config files, and one unannounced.
 */

const NODES = [1, 2, 3];
/** Acknowledged requests between two steps. */
const BETWEEN = 100;

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ inProcess: true });
});
afterAll(() => cluster?.stop());

const done = async (...args: string[]) => {
  const result = await cluster.command(...args);
  expect(result, `raftkv ${args.join(' ')}`).toMatchObject({ code: 0 });
  return result.stdout;
};

async function restartAt(id: number, host: string): Promise<void> {
  await cluster.kill(id, 'SIGTERM');
  cluster.move(id, host);
  await cluster.start(id);
  await cluster.serving(id);
}

describe('the nodes of a cluster', () => {
  it('keep their membership when an empty node with the same id appears at another address', async () => {
    const refusals: string[] = [];
    const record = (_: object, message: string) => void refusals.push(message);
    const stray = await startNode({
      id: 3,
      config: {
        ...JSON.parse(readFileSync(cluster.file, 'utf8')),
        dataDir: join(cluster.folder, 'stray'),
        nodes: [cluster.node(1), cluster.node(2), { ...cluster.node(3), host: '127.0.0.4' }],
      },
      logger: { ...silentLogger, warn: record },
    });
    const isRefused = (id: number) => refusals.some((text) => text.includes(`node 3, and is connected to node ${id}`));
    await until('both others to refuse it', async () => (isRefused(1) && isRefused(2)) || undefined);
    const client = await cluster.connect(3);
    expect(await client.set('kept', 'x')).toBe('STORED');
    client.destroy();
    expect(cluster.lines().some((line) => line.includes('connection to peer is lost'))).toBe(false);
    await stray.close();
  });

  it('move one at a time under load, and requests fail only on the node that is moving', async () => {
    const load = startLoad(cluster, {
      clients: 9,
      pauseBetweenRequestsMs: 5,
      async request(client, number, round) {
        expect(await client.set(`client-${number}`, `${round}`)).toBe('STORED');
        expect(await client.get(`client-${number}`)).toBe(`${round}`);
      },
    });
    for (const id of NODES) {
      await load.avoid(id);
      await load.progress(BETWEEN);
      expect(await done('member', 'update', `${id}`, '--host', '127.0.0.2')).toContain(
        `Node ${id} now has the peer address 127.0.0.2:`,
      );
      await restartAt(id, '127.0.0.2');
      await load.avoid();
      await load.progress(BETWEEN);
    }
    await load.stop();
    expect([load.errors, load.unknown()]).toEqual([[], 0]);
    await cluster.caughtUp();
  });

  it('are all found by status with an outdated config file, as long as one address is still correct', async () => {
    await restartAt(2, '127.0.0.1');
    await done('member', 'update', '2', '--host', '127.0.0.1');
    const status = await until('the links to node 2', async () => {
      const answer = JSON.parse(await done('status', '--json'));
      return answer.healthProblems.some((problem: string) => problem.includes('not connected')) ? undefined : answer;
    });
    expect(
      status.nodes.map((node: { id: number; host: string; reachable: boolean }) => [
        node.id,
        node.host,
        node.reachable,
      ]),
    ).toEqual([
      [1, '127.0.0.2', true],
      [2, '127.0.0.1', true],
      [3, '127.0.0.2', true],
    ]);
    expect(status.healthProblems).toEqual(
      [1, 3].map((id) => `node ${id} is at 127.0.0.2, but cluster.json lists a different host`),
    );
  });

  it('form a cluster again when all restart at the new addresses in their config files', async () => {
    await Promise.all(NODES.map((id) => cluster.kill(id, 'SIGTERM')));
    // Each file lists all of the new addresses.
    for (const id of NODES) cluster.move(id, '127.0.0.3');
    for (const id of NODES) cluster.move(id, '127.0.0.3');
    await Promise.all(NODES.map((id) => cluster.start(id)));
    await Promise.all(NODES.map((id) => cluster.serving(id)));
    const client = await cluster.connect(3);
    expect(await client.set('moved', 'x')).toBe('STORED');
    client.destroy();
  });

  it('report it when their address in the membership differs from their config file', async () => {
    await until('node 2 to say that it is known elsewhere', async () =>
      cluster
        .lines()
        .some((line) => line.includes('the members know node 2 at 127.0.0.1') && line.includes('says 127.0.0.3')),
    );
  });
});
