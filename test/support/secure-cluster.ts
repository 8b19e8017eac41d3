import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LoginSource } from '../../src/cli/admin/credentials.ts';
import { fetchStatus } from '../../src/cli/admin/node-status.ts';
import { makeCertificates } from '../../src/cli/certificates/certificate-files.ts';
import type { NodeConfig } from '../../src/config/schema.ts';
import type { ReplicaStatus } from '../../src/replica/replica.ts';
import { connect, type MemcachedClient } from './memcached-client.ts';

export const USER = 'ada';
export const PASSWORD = 'lovelace';
export const TLS_SETTINGS = {
  ca: 'certs/ca.crt',
  cert: 'certs/node-{id}.crt',
  key: 'certs/node-{id}.key',
  clientCert: 'certs/admin.crt',
  clientKey: 'certs/admin.key',
};
const DAY_MS = 24 * 3600 * 1000;

/** The credentials with which a test accesses a cluster that requires certificates and passwords. */
interface SecureAccess {
  /** Settings to merge into the configuration. */
  readonly settings: object;
  connect(port: number): Promise<MemcachedClient>;
  status(node: NodeConfig): Promise<ReplicaStatus | null>;
}

/** Creates certificates and a password in the configuration's directory. */
export async function secureCluster(
  folder: string,
  cluster: string,
  nodes: readonly NodeConfig[],
  validDays = 1,
): Promise<SecureAccess> {
  const now = Date.now();
  const validity = { notBefore: new Date(now - DAY_MS), notAfter: new Date(now + validDays * DAY_MS) };
  const pairs = await makeCertificates({ cluster, nodes }, validity);
  mkdirSync(join(folder, 'certs'));
  for (const [name, { cert, key }] of pairs) {
    writeFileSync(join(folder, 'certs', `${name}.crt`), cert);
    writeFileSync(join(folder, 'certs', `${name}.key`), key, { mode: 0o600 });
  }
  writeFileSync(join(folder, 'passwords'), `${USER}:${PASSWORD}\n`, { mode: 0o600 });
  const pem = (text: string | undefined) => Buffer.from(text ?? '');
  const own = pairs.get('client');
  const operator = pairs.get('admin');
  const ca = pem(pairs.get('ca')?.cert);
  const identity = { ca, cert: pem(own?.cert), key: pem(own?.key) };
  const tls = { ca, cert: pem(operator?.cert), key: pem(operator?.key) };
  const access = { cluster, tls, login: new LoginSource(() => [`${USER} ${PASSWORD}`]) };
  return {
    settings: { authFile: 'passwords', tls: TLS_SETTINGS },
    async connect(port) {
      const client = await connect(port, undefined, { ...identity });
      const token = `${USER} ${PASSWORD}`;
      const reply = await client.request(`set login 0 0 ${token.length}\r\n${token}\r\n`);
      if (reply !== 'STORED') throw new Error(`could not log in: ${reply}`);
      return client;
    },
    status: async (node) => (await fetchStatus(access, node)).response?.replica ?? null,
  };
}
