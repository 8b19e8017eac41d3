import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../support/memcached-client.ts';
import { runCommand } from '../support/node-process.ts';
import { releaseOf } from '../support/releases.ts';
import { USER } from '../support/secure-cluster.ts';
import { ALL, allWell, change, cleanUpAfterEachTest, cluster, logged, startAll, untilLevel } from './upgrades.ts';

const OLD = releaseOf('0.2.0');

cleanUpAfterEachTest();

async function startOldCluster(secure: boolean): Promise<void> {
  await startAll(OLD.version, secure);
  await untilLevel(OLD.level);
}

it('an old cluster with logins is upgraded with a full stop, and then records authors and protects sessions', async () => {
  await startOldCluster(true);
  appendFileSync(join(cluster.folder, 'passwords'), 'eve:other\n');
  const before = await cluster.connect(1);
  const [, session] = (await before.request('session\r\n')).split(' ');
  const write = '1 add old 0 0 1\r\nx\r\n';
  const resume = `session ${session} 1\r\n`;
  expect(await before.request(write)).toBe('STORED');

  await change(ALL, 'this');
  await allWell();

  const after = await cluster.connect(3);
  expect(await after.get('old')).toBe('x');
  expect(await after.request(resume)).toBe(`OK ${session} 1`);
  expect(await after.request(write)).toBe('STORED');
  expect(await after.request('2 add new 0 0 1\r\nx\r\n')).toBe('STORED');
  const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  const eve = await connect(cluster.node(2).clientPort, undefined, tls);
  onTestFinished(() => eve.destroy());
  expect(await eve.set('login', 'eve other')).toBe('STORED');
  expect(await eve.request(resume)).toBe('SERVER_ERROR session ended: nothing was changed');
  expect(await eve.set('note', 'x')).toBe('STORED');

  await cluster.kill(2, 'SIGTERM');
  const { stdout } = await runCommand(['log', 'dump', cluster.directory(2), '--json']);
  const commands: { key?: string; author?: string }[] = stdout
    .trimEnd()
    .split('\n')
    .flatMap((line) => JSON.parse(line).commands ?? []);
  const authors = ['old', 'new', 'note'].map((key) => commands.find((command) => command.key === key)?.author);
  expect(authors).toEqual([undefined, USER, 'eve']);
});

it('a node left running an old release is refused with the steps to take, and does no harm', async () => {
  await startOldCluster(false);
  const from = cluster.lines().length;
  await change([1, 2], 'this');
  await Promise.all([1, 2].map((id) => cluster.serving(id)));
  const { term } = (await cluster.status(1)) ?? {};
  for (const id of [1, 2]) {
    await logged(id, from, 'PEER_REFUSED', 'node 3 speaks only', 'save a backup', 'stop all nodes, install');
    const client = await cluster.connect(id);
    expect(await client.set(`by${id}`, 'x')).toBe('STORED');
  }
  expect(await cluster.status(1)).toMatchObject({ term });
  await change([3], 'this');
  await allWell();
  const client = await cluster.connect(3);
  expect(await Promise.all([1, 2].map((id) => client.get(`by${id}`)))).toEqual(['x', 'x']);
});
