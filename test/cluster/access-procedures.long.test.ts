import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { afterEach, expect, it, onTestFinished } from 'vitest';
import * as current from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, createCluster, showLogOfFailure, until } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { connect } from '../support/memcached-client.ts';
import { LAST_RELEASE } from '../support/releases.ts';
import { basicAuth, textLogin } from '../support/users.ts';
import { type AccessFiles, copyFiles, FULL_ACCESS, OPERATOR, pushFiles, startNodes } from './access-files.ts';
import { startLockHolders } from './lock-holders.ts';

/** Follows each documented change of passwords or permissions under load. No call of the user `app` may fail. */

const IDS = [1, 2, 3];
const CALLS_BETWEEN_STEPS = 10;
const PAUSE_MS = 5;
const APP = { write: ['holders:', 'lock:holders:', 'pinned:'] };

let cluster: Cluster;
showLogOfFailure(() => cluster);
afterEach(() => cluster.stop());

function filesOf(passwords: readonly string[], users: object = { app: APP }, enforce = true): AccessFiles {
  const logins = ['ops:password-of-ops', ...passwords.map((password) => `app:${password}`)];
  return { logins, permissions: { users: { ops: FULL_ACCESS, ...users }, enforce } };
}

async function start(files: AccessFiles | null, program: (id: number) => string | undefined = () => undefined) {
  cluster = await createCluster({ httpOrigins: [], program });
  copyFiles(cluster, [OPERATOR, ...IDS], files);
  await startNodes(cluster, IDS);
  expect(await cluster.command('status', '--wait', '--strict')).toMatchObject({ code: 0 });
}

/** A memcached client and an HTTP client that use one node, and never retry. */
function pinClients(id: number, password: string | null, failures: string[]) {
  const { clientPort, httpPort = 0 } = cluster.node(id);
  const headers = password === null ? {} : basicAuth('app', password);
  const check = (reply: string | number, expected: string | number) => {
    clients.calls++;
    if (reply !== expected) failures.push(`node ${id}: ${reply}`);
  };
  let isOver = false;
  const run = async () => {
    const text = await connect(clientPort);
    if (password !== null) check(await text.request(textLogin('app', password)), 'STORED');
    while (!isOver) {
      const value = `${clients.calls}`;
      check(await text.set(`pinned:${id}`, value), 'STORED');
      check((await ask(httpPort, `GET /items/pinned:${id}`, { headers })).body, value);
      await sleep(PAUSE_MS);
    }
    text.destroy();
  };
  const running = run().catch((error) => failures.push(`node ${id}: ${error}`));
  const clients = {
    calls: 0,
    async stop() {
      isOver = true;
      await running;
    },
  };
  return clients;
}

interface LoadOptions {
  readonly password: string | null;
  readonly libraries?: readonly (typeof current)[];
  readonly pinnedIds?: readonly number[];
}

/** Starts Node.js clients that take turns on a lock, and pinned clients. Each step waits until all have progressed. */
async function startLoad({ password, libraries = [current], pinnedIds = IDS }: LoadOptions) {
  const failures: string[] = [];
  const holders = await startLockHolders(cluster, libraries, { user: 'app', password: () => password ?? 'first' });
  onTestFinished(() => holders.close());
  const pinned = new Map(pinnedIds.map((id) => [id, pinClients(id, password, failures)]));
  let pinnedCalls = 0;
  const progress = async () => {
    await holders.progress();
    for (const clients of pinned.values()) {
      const target = clients.calls + CALLS_BETWEEN_STEPS;
      await until('the pinned clients', async () => clients.calls >= target || failures.length > 0 || undefined);
    }
    expect(failures).toEqual([]);
  };
  /** Stops the node's pinned clients during `action`, and then starts them with the current password. */
  const withoutPinned = async (id: number, action?: () => Promise<void>) => {
    await pinned.get(id)?.stop();
    pinnedCalls += pinned.get(id)?.calls ?? 0;
    await action?.();
    if (pinned.has(id)) pinned.set(id, pinClients(id, password, failures));
  };
  await progress();
  return {
    async push(files: AccessFiles, ids = IDS) {
      for (const id of ids) {
        await pushFiles(cluster, [id], files);
        await progress();
      }
    },
    /** @param files replace the node's files while it is down */
    async restart(ids = IDS, files?: AccessFiles) {
      for (const id of ids) {
        await withoutPinned(id, async () => {
          expect(await cluster.kill(id, 'SIGTERM')).toBe(0);
          if (files !== undefined) copyFiles(cluster, [id], files);
          await holders.progress();
          await startNodes(cluster, [id]);
        });
        expect(await cluster.command('status', '--wait')).toMatchObject({ code: 0 });
        await progress();
      }
    },
    async usePassword(next: string) {
      password = next;
      for (const id of pinnedIds) await withoutPinned(id);
      await progress();
    },
    async finish() {
      expect(await cluster.command('status', '--wait', '--strict')).toMatchObject({ code: 0 });
      await progress();
      await holders.stop();
      await Promise.all([...pinned.values()].map((clients) => clients.stop()));
      const calls = [...pinned.values()].reduce((sum, clients) => sum + clients.calls, pinnedCalls);
      console.log(`${failures.length} of ${calls} calls of pinned clients failed`);
      expect(failures).toEqual([]);
    },
  };
}

async function expectStatusEverywhere(path: string, password: string | null, status: number): Promise<void> {
  const headers = password === null ? {} : basicAuth('app', password);
  for (const { httpPort = 0 } of cluster.nodes)
    await expect.poll(() => ask(httpPort, `GET ${path}`, { headers })).toMatchObject({ status });
}

it('rotates a password', async () => {
  await start(filesOf(['first']));
  const load = await startLoad({ password: 'first' });
  await load.push(filesOf(['first', 'second']));
  await load.usePassword('second');
  await load.push(filesOf(['second']));
  await load.finish();
  await expectStatusEverywhere('/items/pinned:1', 'first', 401);
});

it('widens, splits and narrows the grants that are in use', async () => {
  await start(filesOf(['first']));
  const load = await startLoad({ password: 'first' });
  await load.push(filesOf(['first'], { app: { write: [''] } }));
  await expectStatusEverywhere('/items/other', 'first', 404);
  const split = ['holders:', 'lock:', ...IDS.map((id) => `pinned:${id}`)];
  await load.push(filesOf(['first'], { app: { write: split } }), [3, 2, 1]);
  await load.push(filesOf(['first']));
  await load.finish();
  await expectStatusEverywhere('/items/other', 'first', 403);
});

it('turns passwords on with a rolling restart, if all clients are Node.js clients', async () => {
  await start(null);
  const load = await startLoad({ password: 'first', pinnedIds: [] });
  const { logins } = filesOf(['first']);
  copyFiles(cluster, [OPERATOR], { logins });
  await load.restart(IDS, { logins });
  await load.finish();
  await expectStatusEverywhere('/items/holders:count', null, 401);
});

it('turns passwords and permissions on by way of the anonymous user', async () => {
  await start(null);
  const load = await startLoad({ password: null });
  const open = filesOf(['first'], { app: APP, anonymous: FULL_ACCESS }, false);
  copyFiles(cluster, [OPERATOR], open);
  await load.restart(IDS, open);
  await load.push(filesOf(['first'], { app: APP, anonymous: {} }, false));
  await load.usePassword('first');
  await load.push(filesOf(['first']));
  await load.finish();
  await expectStatusEverywhere('/items/pinned:1', null, 401);
});

it('rotates a password and changes grants while nodes restart, and get their files at different times', async () => {
  await start(filesOf(['first']));
  const load = await startLoad({ password: 'first' });
  // As on Kubernetes, a new pod has the new files at once, and a running one gets them later.
  const rollOut = async (files: AccessFiles, [early = 0, ...late]: readonly number[]) => {
    await load.restart([3], files);
    await load.push(files, [early]);
    await load.restart([2], files);
    await load.push(files, late);
    await load.restart([1], files);
  };
  await rollOut(filesOf(['first', 'second'], { app: { write: [''] } }), [1, 2]);
  await load.usePassword('second');
  await rollOut(filesOf(['second']), [2, 1]);
  await load.finish();
  await expectStatusEverywhere('/items/pinned:1', 'first', 401);
});

it('upgrades from the last release and rolls back, and rotates a password while the versions are mixed', async () => {
  const release = await builtRelease(LAST_RELEASE.version);
  const released: typeof current = await import(pathToFileURL(join(release, 'dist/library.js')).href);
  let binary: string | undefined = join(release, 'bin/raftkv.js');
  await start(filesOf(['first']), () => binary);
  const load = await startLoad({ password: 'first', libraries: [current, released] });
  binary = undefined;
  await load.restart([1]);
  await load.push(filesOf(['first', 'second']));
  await load.usePassword('second');
  await load.restart([2]);
  await load.push(filesOf(['second']));
  await load.restart([3]);
  await expectStatusEverywhere('/items/pinned:1', 'first', 401);

  binary = join(release, 'bin/raftkv.js');
  await load.restart([1]);
  await load.push(filesOf(['second', 'third']));
  await load.usePassword('third');
  await load.restart([2, 3]);
  await load.finish();
});
