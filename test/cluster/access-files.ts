import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Cluster, until } from '../support/cluster.ts';
import { findLogLines } from '../support/stored-data.ts';

/** Gives each node its own `authFile` and `permissionsFile`, as on separate machines. */

export interface AccessFiles {
  /** Each is `user:password`. */
  readonly logins: readonly string[];
  readonly permissions?: object;
}

/** The id under which the operator's machine keeps its files. */
export const OPERATOR = 0;
export const FULL_ACCESS = { write: [''], flush: true, admin: 'full' };

function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { mode: 0o600 });
  renameSync(`${path}.new`, path);
}

/** Also names the files in the nodes' configurations. With null, the nodes have no `authFile` from their next start on. */
export function copyFiles(cluster: Cluster, ids: readonly number[], files: AccessFiles | null): void {
  for (const id of ids) {
    const authFile = files === null ? undefined : `users-${id}.txt`;
    const permissionsFile = files?.permissions && `permissions-${id}.json`;
    if (permissionsFile) replaceFile(join(cluster.folder, permissionsFile), JSON.stringify(files?.permissions));
    if (authFile) replaceFile(join(cluster.folder, authFile), `${files?.logins.join('\n')}\n`);
    const config = id === OPERATOR ? cluster.operatorFile : join(cluster.folder, `cluster-${id}.json`);
    replaceFile(config, JSON.stringify({ ...JSON.parse(readFileSync(config, 'utf8')), authFile, permissionsFile }));
  }
}

/** Copies the files to one running node after the other, and waits until each has reloaded them. */
export async function pushFiles(cluster: Cluster, ids: readonly number[], files: AccessFiles): Promise<void> {
  for (const id of ids) {
    const from = cluster.lines().length;
    copyFiles(cluster, [id], files);
    process.kill(cluster.pid(id), 'SIGHUP');
    const hasReloaded = () => findLogLines(cluster, 'reloaded authFile', from).some(({ node }) => node === id);
    await until(`node ${id} to reload its files`, async () => hasReloaded() || undefined);
  }
}

export async function startNodes(cluster: Cluster, ids: readonly number[]): Promise<void> {
  await Promise.all(ids.map((id) => cluster.start(id)));
  await Promise.all(ids.map((id) => cluster.serving(id)));
}
