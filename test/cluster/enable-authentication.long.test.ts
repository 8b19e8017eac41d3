import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { newClient } from '../support/client-port.ts';
import { type Cluster, startCluster } from '../support/cluster.ts';
import { LAST_RELEASE } from '../support/releases.ts';
import { listFilesRecursively } from '../support/stored-data.ts';

/** Follows docs/guides/security.md, "Enable TLS or passwords on a running cluster". */
const LOGIN = { user: 'shop', password: 'never-in-the-log' };
/** Shows that searching the data directories finds stored values. */
const STORED_VALUE = 'this-is-in-the-log';
const IDS = [1, 2, 3];

function clientOf(nodes: readonly string[], login: Partial<typeof LOGIN> = {}) {
  const client = connect({ nodes, ...login, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  return client;
}

function addAuthFile(cluster: Cluster): void {
  writeFileSync(join(cluster.folder, 'users.txt'), `${LOGIN.user}:${LOGIN.password}\n`, { mode: 0o600 });
  for (const file of [cluster.operatorFile, ...IDS.map((id) => join(cluster.folder, `cluster-${id}.json`))])
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), authFile: 'users.txt' }));
}

it.each([
  ['this version', undefined],
  ['the last release', LAST_RELEASE.version],
] as const)('enables authentication on nodes of %s without an outage or a stored password', async (_, version) => {
  const binary = version === undefined ? undefined : join(await builtRelease(version), 'bin/raftkv.js');
  const cluster = await startCluster({ program: () => binary });
  onTestFinished(() => cluster.stop());
  const store = clientOf(cluster.addresses, LOGIN);
  await store.set('marker', STORED_VALUE);
  let isDone = false;
  const writeUntilDone = async () => {
    for (let n = 1; !isDone; n++) {
      await store.set(`n${n}`, `${n}`);
      expect(await store.get(`n${n}`)).toBe(`${n}`);
    }
  };
  const restartAll = async () => {
    addAuthFile(cluster);
    for (const id of IDS) {
      expect(await cluster.command('status', '--wait')).toMatchObject({ code: 0 });
      await cluster.kill(id, 'SIGTERM');
      await cluster.start(id);
      await cluster.serving(id);
    }
    isDone = true;
  };
  await Promise.all([writeUntilDone(), restartAll()]);

  for (const address of cluster.addresses) {
    await expect(clientOf([address]).get('n')).rejects.toMatchObject({ code: 'ACCESS_REFUSED' });
    expect(await clientOf([address], LOGIN).get('login')).toBeNull();
  }
  for (const id of IDS) {
    const stats = await newClient(cluster.node(id).clientPort);
    const token = `${LOGIN.user} ${LOGIN.password}`;
    stats.send(`set auth 0 0 ${token.length}\r\n${token}\r\nstats\r\n`);
    expect(await stats.reply('END\r\n')).toContain('STAT auth_errors 0\r\n');
  }
  await Promise.all(IDS.map((id) => cluster.kill(id, 'SIGTERM')));
  const files = IDS.flatMap((id) => listFilesRecursively(cluster.directory(id)));
  const filesWith = (text: string) => files.filter((file) => readFileSync(file).includes(text));
  expect(filesWith(STORED_VALUE)).not.toEqual([]);
  expect(filesWith(LOGIN.password)).toEqual([]);
  expect(cluster.lines().filter((line) => line.includes(LOGIN.password) || /unauthenticated/.test(line))).toEqual([]);
});
