/** Subscriptions keep working between this version and 0.3.0, whose nodes need a connection for each of them. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import * as current from '../../src/library/main.ts';
import { builtRelease } from '../support/build-commit.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';

const RELEASE = '0.3.0';
const NODE_IDS = [1, 2, 3];
const KEYS = Array.from({ length: 40 }, (_, i) => `key${i}`);
/** A build takes minutes on a busy machine. */
const BUILD_TIMEOUT_MS = 600_000;

let folder: string;
let cluster: Cluster;
const upgradedIds = new Set<number>();

showLogOfFailure(() => cluster);
beforeAll(async () => {
  folder = await builtRelease(RELEASE);
  const program = (id: number) => (upgradedIds.has(id) ? undefined : join(folder, 'bin/raftkv.js'));
  cluster = await startCluster({ program, quickElections: true, secure: true });
}, BUILD_TIMEOUT_MS);
afterAll(() => cluster?.stop());

function clientOf(library: typeof current) {
  const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
  const tls = { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  const client = library.connect({ nodes: cluster.addresses, tls, user: USER, password: PASSWORD, timeoutMs: 60_000 });
  onTestFinished(() => client.close());
  return client;
}

const socketCount = () => process.getActiveResourcesInfo().filter((kind) => kind === 'TCPSocketWrap').length;

it('mirrors of both libraries stay current through an upgrade and a rollback, and share when they can', async () => {
  const released: typeof current = await import(pathToFileURL(join(folder, 'dist/library.js')).href);
  const client = clientOf(current);
  const exact = await Promise.all(KEYS.map((key) => client.follow(key, { exact: true })));
  const whole = await Promise.all([client.follow('key'), clientOf(released).follow('key')]);
  const valuesOf = ({ items }: current.Subscription) => [...items.values()].map(({ value }) => value.toString());

  for (const isUpgrade of [true, false]) {
    for (const id of NODE_IDS) {
      await cluster.kill(id, 'SIGTERM');
      if (isUpgrade) upgradedIds.add(id);
      else upgradedIds.delete(id);
      await cluster.start(id);
      await cluster.serving(id);
      const value = `${isUpgrade} ${id}`;
      await Promise.all(KEYS.map((key) => client.set(key, value)));
      await Promise.all([...exact, ...whole].map((subscription) => subscription.current()));
      for (const values of [exact.flatMap(valuesOf), ...whole.map(valuesOf)])
        expect(values).toEqual(KEYS.map(() => value));
    }
    if (isUpgrade) await until('a shared connection', async () => socketCount() < KEYS.length / 2 || undefined);
    else expect(socketCount()).toBeGreaterThan(KEYS.length);
  }
});
