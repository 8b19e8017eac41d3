import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RaftkvClient, TransactionContext } from '../../src/library/main.ts';
import {
  type Cluster,
  type ClusterOptions,
  createCluster,
  untilAllVote,
  untilHighestLevel,
} from '../support/cluster.ts';

/** What the tests of examples/jobs.js share. */

interface Job {
  readonly id: string;
  readonly data: unknown;
  readonly attempt: number;
}
export type Handler = (transaction: TransactionContext, job: Job) => unknown;

interface Example {
  enqueue(transaction: TransactionContext, queue: string, data: unknown, options?: { delayMs: number }): string;
  work(store: RaftkvClient, queue: string, options: object, handler: Handler): Promise<void>;
  deadJobs(store: RaftkvClient, queue: string): AsyncIterable<{ key: string; json: string }>;
  revive(store: RaftkvClient, queue: string, job: { key: string }): Promise<void>;
}

export const example: Example = await import(join(import.meta.dirname, '../../examples/jobs.js'));

export const PASSWORD = 'a-password-for-tests';

export async function startWithQuota(prefix: string, bytesMax: number, options: ClusterOptions): Promise<Cluster> {
  const settings = { authFile: 'passwords', permissionsFile: 'permissions.json' };
  const cluster = await createCluster({ ...options, settings });
  writeFileSync(join(cluster.folder, 'passwords'), `ops:${PASSWORD}\n`, { mode: 0o600 });
  const grants = { write: [''], admin: 'full' };
  const permissions = { users: { ops: grants, anonymous: grants }, quotas: { [prefix]: { bytesMax } } };
  writeFileSync(join(cluster.folder, 'permissions.json'), JSON.stringify(permissions));
  try {
    await Promise.all(cluster.nodes.map(({ id }) => cluster.start(id)));
    await untilAllVote(cluster);
    await untilHighestLevel(cluster);
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

export async function countKeys(store: RaftkvClient, prefix: string): Promise<number> {
  let count = 0;
  for await (const _key of store.keys(prefix)) count++;
  return count;
}
