import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { highestSupportedLevel, supportedVersions } from '../../src/base/versions.ts';
import type { connect } from '../../src/client/main.ts';
import { describeWriters } from '../releases/writers.ts';
import { builtRelease } from '../support/build-commit.ts';
import { connect as connectPlain } from '../support/memcached-client.ts';
import { runCommand } from '../support/node-process.ts';
import { RELEASES, releaseOf } from '../support/releases.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import {
  ALL,
  allWell,
  change,
  cleanUpAfterEachTest,
  cluster,
  expectEveryWriteOnce,
  expectRefusal,
  expectRollingUpgrade,
  logged,
  runs,
  startAll,
  startLoad,
  startWith,
  untilLevel,
  upgrade,
} from './upgrades.ts';

/** The releases before the last one whose peer protocol version is still supported. */
const ROLLING = RELEASES.slice(0, -1).filter(({ level }) => level >= supportedVersions.protocolMin);

cleanUpAfterEachTest();

it.each(ROLLING.flatMap((from) => runs.map((run) => ({ ...from, run }))))(
  'a cluster on $version is upgraded node by node, rolled back, and upgraded permanently (run $run)',
  expectRollingUpgrade,
);

it('a cluster with logins can be rolled back until the level rises, and then records authors and protects sessions', async () => {
  await startAll('0.2.0', true);
  await untilLevel(releaseOf('0.2.0').level);
  appendFileSync(join(cluster.folder, 'passwords'), 'eve:other\n');
  const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  const released: { connect: typeof connect } = await import(
    pathToFileURL(join(await builtRelease('0.2.0'), 'dist/library.js')).href
  );
  const access = { tls, user: USER, password: PASSWORD };
  const writers = await startLoad({ connectReleased: released.connect, withTransactions: true, access });
  const [, oldSession] = (await (await cluster.connect(1)).request('session\r\n')).split(' ');
  const resume = `session ${oldSession} 1\r\n`;

  await upgrade('this');
  expect((await cluster.command('status')).stdout).toContain('client sessions are unprotected');
  await upgrade('0.2.0', [1]);
  await upgrade('this', [1]);
  expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
  await untilLevel(highestSupportedLevel());
  expect((await cluster.command('status')).stdout).not.toContain('unprotected');

  expect(await (await cluster.connect(1)).request(resume)).toBe(`OK ${oldSession} 0`);
  // The libraries must resume their sessions, which now have an owner, on other nodes.
  await upgrade('this');
  const eve = await connectPlain(cluster.node(2).clientPort, undefined, tls);
  onTestFinished(() => eve.destroy());
  expect(await eve.set('login', 'eve other')).toBe('STORED');
  expect(await eve.request(resume)).toBe('SERVER_ERROR session ended: nothing was changed');
  expect(await eve.set('note', 'x')).toBe('STORED');
  await expectEveryWriteOnce(writers);
  await allWell();

  await cluster.kill(2, 'SIGTERM');
  const { stdout } = await runCommand(['log', 'dump', cluster.directory(2), '--json']);
  const [before = '', after = ''] = stdout.split(new RegExp(`^.*"level":${highestSupportedLevel()}}$`, 'm'));
  const commandsIn = (text: string) =>
    text.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line).commands ?? [])));
  const write = { op: 'cas', key: 'library.released.cas' };
  expect(commandsIn(before)).toContainEqual(expect.objectContaining(write));
  expect(before).not.toContain('"author"');
  expect(commandsIn(after)).toContainEqual(expect.objectContaining({ ...write, author: USER }));
  expect(commandsIn(after)).toContainEqual({ op: 'set', key: 'note', valueBytes: 1, author: 'eve' });
});

it.each(runs)(
  'the first release is upgraded with a full stop, and can be rolled back to until the upgrade is finished (run %i)',
  async () => {
    await startAll('0.1.0');
    const writers = await startLoad();
    await writers.progress();
    await change(ALL, 'this');
    await writers.progress();
    await writers.stop();
    console.log(`without service: ${describeWriters(writers)}`);
    await allWell();
    expect(await writers.lost()).toEqual([]);
    await change(ALL, '0.1.0');
    await allWell();
    expect(await writers.lost()).toEqual([]);
    await change(ALL, 'this');
    await allWell();
    expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
    await cluster.kill(3, 'SIGTERM');
    await expectRefusal(3, '0.1.0', 'the log entry at byte 0 is of no known kind');
    await startWith(3, 'this');
    await allWell();
    expect(await writers.lost()).toEqual([]);
  },
);

it('a node left running the first release is rejected and does no harm', async () => {
  await startAll('0.1.0');
  const from = cluster.lines().length;
  await change([1, 2], 'this');
  await Promise.all([1, 2].map((id) => cluster.serving(id)));
  const { term } = (await cluster.status(1)) ?? {};
  for (const id of ALL) await logged(id, from, 'PEER_REFUSED', 'but node 3 speaks only version 4');
  for (const id of [1, 2]) {
    const client = await cluster.connect(id);
    expect(await client.set(`by${id}`, 'x')).toBe('STORED');
  }
  expect(await cluster.status(1)).toMatchObject({ term });
  await change([3], 'this');
  await allWell();
  const client = await cluster.connect(3);
  expect(await Promise.all([1, 2].map((id) => client.get(`by${id}`)))).toEqual(['x', 'x']);
});
