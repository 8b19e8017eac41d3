import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ConnectionOptions } from 'node:tls';
import { Memcache } from 'memcache';
import { MemcacheClient } from 'memcache-client';
import Memcached from 'memcached';
import { Client as Memjs } from 'memjs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';
import { adaptMemcache, adaptMemcacheClient, adaptMemcached, adaptMemjs, TEXT_OR_BYTES } from './adapters.ts';
import { type ClientTraits, type ClientUnderTest, itKeepsTheContract } from './contract.ts';

/**
 * Tests npm clients against clusters that require no authentication, certificates or a password. None of the clients
 * supports memcached's text protocol login. The login is an ordinary `set`, though, so a client with a single
 * connection can send it as its first call.
 */

const TOKEN = `${USER} ${PASSWORD}`;

interface Access {
  readonly what: string;
  /** TLS at every port and a password, unless the settings say otherwise. */
  readonly secure: boolean;
  readonly settings: Readonly<Record<string, unknown>>;
  readonly password: boolean;
  readonly clients: readonly Guest[];
}

interface Guest {
  readonly name: string;
  readonly traits: ClientTraits;
  /** Creates the client, limited to one connection if it has to log in. */
  open(server: string, tls: ConnectionOptions, password: boolean): ClientUnderTest;
}

/**
 * By default the clients close a connection or abandon a request after 5 s. A slow machine may take that long, and a
 * client would then have to log in again.
 */
const LATE_MS = 120_000;
const timing = { connectTimeout: LATE_MS, cmdTimeout: LATE_MS };

const memcacheClient: Guest = {
  name: 'memcache-client',
  traits: { bytes: true },
  open: (server, tls, password) =>
    adaptMemcacheClient(
      new MemcacheClient({ ...timing, server: password ? { server, maxConnections: 1 } : { server }, tls }),
    ),
};
const plainMemcacheClient: Guest = {
  ...memcacheClient,
  open: (server, _tls, password) =>
    adaptMemcacheClient(
      new MemcacheClient({ ...timing, server: password ? { server, maxConnections: 1 } : { server } }),
    ),
};
const memcached: Guest = {
  name: 'memcached',
  traits: { bytes: true },
  open: (server) => adaptMemcached(new Memcached(server, { poolSize: 1, timeout: LATE_MS, idle: LATE_MS })),
};
const memcache: Guest = {
  name: 'memcache',
  traits: { bytes: false },
  open: (server) => adaptMemcache(new Memcache({ nodes: [server], timeout: LATE_MS })),
};
/** The only client that uses the binary protocol, and therefore supports logging in. */
const memjs: Guest = {
  name: 'memjs',
  traits: { bytes: true, createsCounters: true, prepends: false },
  open: (server, _tls, password) => {
    const credentials = password ? { username: USER, password: PASSWORD } : {};
    const timing = { timeout: LATE_MS / 1000, retries: 1 };
    return adaptMemjs(
      Memjs.create(server, { ...timing, ...credentials, serializer: TEXT_OR_BYTES, logger: { log() {} } }),
    );
  },
};

const tls = {
  ca: 'certs/ca.crt',
  cert: 'certs/node-{id}.crt',
  key: 'certs/node-{id}.key',
  clientCert: 'certs/admin.crt',
  clientKey: 'certs/admin.key',
};
const accesses: readonly Access[] = [
  {
    what: 'nothing',
    secure: false,
    settings: {},
    password: false,
    clients: [plainMemcacheClient, memcached, memcache, memjs],
  },
  { what: 'certificates', secure: true, settings: { authFile: undefined }, password: false, clients: [memcacheClient] },
  { what: 'certificates and a password', secure: true, settings: {}, password: true, clients: [memcacheClient] },
  {
    what: 'a password',
    secure: true,
    settings: { tls: { ...tls, clients: 'plain' } },
    password: true,
    clients: [plainMemcacheClient, memcached, memcache, memjs],
  },
];

describe.concurrent.each(accesses)('a cluster that requires $what from its clients', (access) => {
  const { secure, settings, password, clients } = access;
  // A node's authentication does not depend on its peers, and three nodes with TLS cost three times as much.
  const nodes = secure ? 1 : 3;
  let cluster: Cluster;
  showLogOfFailure(() => cluster);
  beforeAll(async () => {
    cluster = await startCluster({ secure, settings, nodes, inProcess: true });
  });
  afterAll(() => cluster?.stop());

  const identity = (): ConnectionOptions => {
    if (!secure) return {};
    const pem = (name: string) => readFileSync(join(cluster.folder, 'certs', name));
    return { ca: pem('ca.crt'), cert: pem('client.crt'), key: pem('client.key') };
  };
  const open = (guest: Guest, id: number, logsIn = password): ClientUnderTest => {
    const { host, clientPort } = cluster.node(id);
    return guest.open(`${host}:${clientPort}`, identity(), logsIn);
  };

  // All nodes behave the same (cluster/commands.long.test.ts), so each client uses only one.
  describe.concurrent.each(clients.map((guest, i) => ({ ...guest, id: 1 + (i % nodes) })))(
    '$name',
    ({ id, ...guest }) => {
      let client: ClientUnderTest;
      beforeAll(async () => {
        client = open(guest, id);
        if (password) expect(await client.set('login', TOKEN)).toBe(true);
      });
      afterAll(() => client?.close());
      itKeepsTheContract(() => client, guest.name, guest.traits);

      it.runIf(password)('is denied without the password', async () => {
        // A new client for each call: memjs never completes a call made right after a connection was closed.
        const clients = [open(guest, 1, false), open(guest, 1, false)] as const;
        const stored = await clients[0].set('a', 'x').catch(() => false);
        const found = await clients[1].get('a').catch(() => null);
        expect([stored, found]).toEqual([false, null]);
        for (const client of clients) client.close();
      });
    },
  );
});
