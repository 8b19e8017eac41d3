import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { loginRightOf } from '../../src/server/access/user-rights.ts';
import { listFilesRecursively } from '../support/stored-data.ts';
import { textLogin } from '../support/users.ts';
import { copyFiles, OPERATOR, pushFiles, startNodes } from './access-files.ts';
import {
  ADMIN,
  changeWithout,
  cleanUpAfterEachTest,
  cluster,
  converse,
  EVERY_WAY,
  electStaleNode,
  expectWarnings,
  expectWithdrawn,
  httpsGet,
  metricsOf,
  NEW_FILES,
  NEW_PASSWORD,
  OLD_FILES,
  OLD_PASSWORD,
  REMOVED,
  SECRET,
  startWithOldFiles,
  untilLeaderless,
  waysIn,
} from './withdrawal.ts';

cleanUpAfterEachTest();

it.each([
  { nodes: 3, absence: 'down', absent: 'the leader' },
  { nodes: 3, absence: 'paused', absent: 'a follower' },
  { nodes: 3, absence: 'partitioned', absent: 'a follower' },
  { nodes: 5, absence: 'down', absent: 'two followers' },
  { nodes: 5, absence: 'paused', absent: 'the leader and a follower' },
  { nodes: 5, absence: 'partitioned', absent: 'the leader and a follower' },
] as const)('access stays withdrawn on $nodes nodes, with $absent $absence', async ({ nodes, absence, absent }) => {
  const ids = await startWithOldFiles(nodes, absence === 'partitioned');
  const followers = await cluster.followers();
  const candidates = absent.startsWith('the leader') ? [await cluster.leader(), ...followers] : followers;
  const stale = candidates.slice(0, (nodes - 1) / 2);
  const updated = ids.filter((id) => !stale.includes(id));

  await changeWithout(stale, updated, absence);
  await expectWithdrawn(updated);
  await expectWarnings(stale);

  const down = await electStaleNode(updated);
  await expectWithdrawn(updated);
  const running = cluster.running();
  await Promise.all(running.map((id) => cluster.kill(id)));
  await startNodes(cluster, running);
  await expectWithdrawn(updated);
  await startNodes(cluster, down);
  await expectWithdrawn(updated);

  await pushFiles(cluster, stale, NEW_FILES);
  await expectWarnings([]);
  await expectWithdrawn(ids);
});

it('a node without an authFile serves no data while the majority has one, but keeps voting', async () => {
  await startWithOldFiles(3);
  await cluster.kill(3);
  copyFiles(cluster, [3], null);
  await startNodes(cluster, [3]);
  await expectWarnings([3], 'give it the current cluster.json');
  const expectClosed = async () => {
    for (const login of [null, ADMIN]) expect(await waysIn(3, login)).toEqual([]);
    expect(await converse(3, 'watch mutations\r\n')).toBe('SERVER_ERROR node is out of service\r\n');
    expect((await httpsGet(cluster.node(3).adminPort, '/readyz', null)).resume().statusCode).toBe(503);
    expect(await waysIn(1, ADMIN)).toEqual(EVERY_WAY);
    // A text client's login is a `set`.
    expect(await (await cluster.connect(1)).get('login')).toBeNull();
  };
  await expectClosed();
  await electStaleNode([1, 2]);
  await expectClosed();
});

it('stores and reports no password, and no digest of a login', async () => {
  await startWithOldFiles(3);
  await changeWithout([3], [1, 2], 'down');
  const backup = join(cluster.folder, 'backup.snapshot');
  expect(await cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });
  const reports = [cluster.lines().join('\n'), ...(await Promise.all([1, 2, 3].map(metricsOf)))];
  await Promise.all([1, 2, 3].map((id) => cluster.kill(id, 'SIGTERM')));
  const files = [backup, ...listFilesRecursively(join(cluster.folder, 'data'))].map((file) => readFileSync(file));
  const contents = [...files, ...reports.map((text) => Buffer.from(text))];
  const isFound = (secret: string | Buffer) => contents.some((content) => content.includes(secret));

  expect(isFound(SECRET)).toBe(true);
  for (const [user, password] of [ADMIN, REMOVED, OLD_PASSWORD, NEW_PASSWORD]) {
    const digest = (await loginRightOf({ user, password }, 'test')).slice('login '.length);
    expect([password, digest, Buffer.from(digest, 'hex')].filter(isFound)).toEqual([]);
  }
});

it.each(['reload', 'restart'])('an operator logs in to a node without a majority after a %s', async (step) => {
  await startWithOldFiles(3);
  await Promise.all([2, 3].map((id) => cluster.kill(id)));
  await untilLeaderless(1);
  const rescue = { logins: [NEW_PASSWORD.join(':')], permissions: { users: { carol: { admin: 'full' } } } };
  copyFiles(cluster, [OPERATOR], rescue);
  if (step === 'reload') await pushFiles(cluster, [1], rescue);
  else {
    await cluster.kill(1);
    copyFiles(cluster, [1], rescue);
    await cluster.start(1);
  }
  const save = () => cluster.command('snapshot', 'save', '--stale', join(cluster.folder, 'rescue.snapshot'));
  await expect.poll(save).toMatchObject({ code: 0 });
  expect(await converse(1, textLogin(...NEW_PASSWORD))).toBe('STORED\r\n');
  expect((await httpsGet(cluster.node(1).adminPort, '/snapshot?stale', REMOVED)).resume().statusCode).toBe(401);
});

it.each(['restore', 'recover'])('after a %s, the cluster honors the files that the operator has now', async (way) => {
  const ids = await startWithOldFiles(3);
  await changeWithout([3], [1, 2], 'down');
  const backup = join(cluster.folder, 'backup.snapshot');
  expect(await cluster.command('snapshot', 'save', backup)).toMatchObject({ code: 0 });
  await Promise.all(ids.map((id) => cluster.kill(id, 'SIGTERM')));
  // These bring back what the old cluster had withdrawn.
  copyFiles(cluster, [OPERATOR, ...ids], OLD_FILES);
  for (const id of way === 'restore' ? ids : [1, 2]) rmSync(cluster.directory(id), { recursive: true });
  const args =
    way === 'restore' ? ['snapshot', 'restore', backup] : ['recover', '--force-new-cluster', '--id', '3', '--yes'];
  expect(await cluster.command(...args)).toMatchObject({ code: 0 });
  if (way === 'recover') {
    await startNodes(cluster, [3]);
    expect(await waysIn(3, REMOVED)).toContain('text');
  }
  await startNodes(cluster, way === 'restore' ? ids : [1, 2]);

  await expectWarnings([]);
  for (const id of ids) {
    expect(await waysIn(id, REMOVED)).toEqual(expect.arrayContaining(['text', 'binary', 'HTTP', 'write', '/snapshot']));
    expect(await waysIn(id, NEW_PASSWORD)).toEqual([]);
  }
});
