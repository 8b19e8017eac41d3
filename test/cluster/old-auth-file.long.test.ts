import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { LoginSource } from '../../src/cli/admin/credentials.ts';
import { subscribeToFeed } from '../../src/cli/admin/feed-client.ts';
import { createMembersClient } from '../../src/cli/admin/members-client.ts';
import { connect } from '../../src/client/main.ts';
import { lead } from '../../src/coordination/main.ts';
import { type Cluster, createCluster, showLogOfFailure } from '../support/cluster.ts';
import { copyFiles, OPERATOR, pushFiles, startNodes } from './access-files.ts';

const OLD_FILES = { logins: ['admin:password-of-admin', 'removed:password-of-removed'] };
const NEW_FILES = { logins: ['added:password-of-added', 'admin:password-of-admin'] };
/** Commands start with the first node. */
const OUTDATED = 1;
/** Longer than any test may take. */
const NEVER_MS = 3_600_000;
/** A client starts with a random node, so all of this many miss a given one once in 3,000 runs. */
const CLIENT_COUNT = 20;
const REFUSED = { code: 'ACCESS_REFUSED' };

let cluster: Cluster;
showLogOfFailure(() => cluster);
afterAll(() => cluster.stop());

beforeAll(async () => {
  cluster = await createCluster({ nodes: 3 });
  copyFiles(cluster, [OPERATOR, 1, 2, 3], OLD_FILES);
  await startNodes(cluster, [1, 2, 3]);
  expect(await cluster.command('status', '--wait')).toMatchObject({ code: 0 });
  await cluster.kill(OUTDATED, 'SIGTERM');
  await pushFiles(cluster, [2, 3], NEW_FILES);
  copyFiles(cluster, [OPERATOR], NEW_FILES);
  // This waits for a leader among the other nodes.
  expect(await cluster.command('member', 'list')).toMatchObject({ code: 0 });
  await startNodes(cluster, [OUTDATED]);
});

function clientOf(user: string, password = `password-of-${user}`) {
  const timeouts = { timeoutMs: NEVER_MS, nodeTimeoutMs: NEVER_MS };
  const client = connect({ nodes: cluster.addresses, user, password: async () => password, ...timeouts });
  onTestFinished(() => client.close());
  return client;
}

const repeat = (use: (key: string) => Promise<unknown>) =>
  Promise.all(Array.from({ length: CLIENT_COUNT }, (_, i) => use(`key${i}`)));

const accessOf = (login: string) => ({ cluster: 'test', tls: null, login: new LoginSource(() => [login]) });

describe('while one node has an old authFile', () => {
  it('a new user can write, follow and lead', async () => {
    await repeat((key) => clientOf('added').set(key, 'x'));
    await repeat((key) => clientOf('added').follow(key));
    await repeat((key) => lead(clientOf('added'), `leader:${key}`, { ttlSeconds: 60 }, async () => {}));
  });

  it.each(['cli keys', 'cli set a b', 'member list', 'usage --seconds 1', 'bench --seconds 1 --keys 10'])(
    'a new user can run `raftkv %s`',
    async (command) => {
      expect(await cluster.command(...command.split(' '))).toMatchObject({ code: 0 });
    },
  );

  it('a new user gets the views that `raftkv top` shows', async () => {
    const stop = new AbortController();
    onTestFinished(() => stop.abort());
    const kinds: string[] = [];
    for await (const { kind } of subscribeToFeed(accessOf('added password-of-added'), cluster.nodes, stop.signal))
      if (kinds.push(kind) === 2) break;
    expect(kinds).toEqual(['lost', 'view']);
  });

  it('a removed user is refused', async () => {
    await repeat((key) => expect(clientOf('removed').get(key)).rejects.toMatchObject(REFUSED));
    const config = { requestTimeoutMs: NEVER_MS, nodes: [] };
    const members = createMembersClient(accessOf('removed password-of-removed'), config, cluster.nodes.toReversed());
    await expect(members.view()).rejects.toMatchObject(REFUSED);
  });

  it('a wrong password is refused without waiting for a frozen node', async () => {
    cluster.pause(OUTDATED);
    onTestFinished(() => cluster.resume(OUTDATED));
    // A client that starts with the frozen node has no refusal to confirm, and waits for its node timeout.
    const first = await Promise.any(
      Array.from({ length: CLIENT_COUNT }, () =>
        clientOf('added', 'wrong')
          .get('a')
          .catch((error: unknown) => error),
      ),
    );
    expect(first).toMatchObject(REFUSED);
  });
});
