/** Follows the membership, security and backup guides while an application keeps running. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import {
  type Cluster,
  createCluster,
  showLogOfFailure,
  startCluster,
  until,
  untilAllVote,
  untilHighestLevel,
} from '../support/cluster.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';

const APPLICATION = join(import.meta.dirname, 'changing-machines-application.js');
const CERTIFICATES_RELOADED = 'reloaded certificate and authority';

let cluster: Cluster;
showLogOfFailure(() => cluster);

async function raftkv(...args: string[]): Promise<void> {
  const result = await cluster.command(...args);
  expect(result, JSON.stringify(result)).toMatchObject({ code: 0 });
}

function replaceFile(name: string, content: string): void {
  const file = join(cluster.folder, name);
  writeFileSync(`${file}.new`, content, { mode: 0o600 });
  renameSync(`${file}.new`, file);
}

function copyCertificatesToApplication(): void {
  for (const name of ['ca.crt', 'client.crt', 'client.key'])
    copyFileSync(join(cluster.folder, 'certs', name), join(cluster.folder, 'application', name));
}

async function untilAllLog(message: string, change: () => unknown): Promise<void> {
  const count = () => cluster.lines().filter((line) => line.includes(message)).length;
  const expected = count() + cluster.running().length;
  await change();
  await until(message, async () => count() >= expected || undefined);
}

function startApplication() {
  const cwd = join(cluster.folder, 'application');
  mkdirSync(cwd);
  copyCertificatesToApplication();
  replaceFile('application/password', `${PASSWORD}\n`);
  const url = `raftkvs://${USER}@${cluster.addresses.join(',')}`;
  const child = spawn(process.execPath, [APPLICATION, url], { cwd, stdio: ['pipe', 'pipe', 'inherit'] });
  const exited = once(child, 'close');
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  return {
    async expectWorking(step: string) {
      child.stdin.write(`${step}\n`);
      const { value = 'the application has exited' } = await lines.next();
      expect(value).toContain(step);
      console.log(value);
    },
    async finish() {
      child.stdin.end();
      expect(await exited).toEqual([0, null]);
    },
  };
}

describe('a running application', () => {
  it('keeps its calls, lock and subscription while all machines, the CA and its password are replaced', async () => {
    // With a permissions file, removing a password closes the connections that have used it.
    cluster = await createCluster({ spares: 3, secure: true, settings: { permissionsFile: 'permissions.json' } });
    onTestFinished(() => cluster.stop());
    replaceFile(
      'permissions.json',
      JSON.stringify({ users: { [USER]: { write: ['count', 'report', 'unstorage:'] } } }),
    );
    await cluster.heal();
    await untilAllVote(cluster);
    await untilHighestLevel(cluster);
    const application = startApplication();
    await application.expectWorking('started');

    const certs = (flag: string) => raftkv('certs', flag, '--out', join(cluster.folder, 'certs'));
    await certs('--missing');
    for (const id of [1, 2, 3]) {
      await cluster.start(id + 3);
      await raftkv('member', 'replace', `${id}`, `${id + 3}`);
      expect(await cluster.ended(id)).toBe(0);
      await application.expectWorking(`replaced node ${id}`);
    }

    for (const flag of ['--new-authority', '--renew', '--drop-old-authority']) {
      await untilAllLog(CERTIFICATES_RELOADED, () => certs(flag));
      copyCertificatesToApplication();
      await application.expectWorking(`certs ${flag}`);
    }
    for (const id of [4, 5, 6]) {
      await cluster.kill(id, 'SIGTERM');
      await cluster.start(id);
      await cluster.serving(id);
      await application.expectWorking(`restarted node ${id}`);
    }

    await untilAllLog('reloaded authFile', () => replaceFile('passwords', `${USER}:${PASSWORD}\n${USER}:babbage\n`));
    replaceFile('application/password', 'babbage\n');
    await untilAllLog('reloaded authFile', () => replaceFile('passwords', `${USER}:babbage\n`));
    await application.expectWorking('rotated the password');
    await application.finish();
  });

  it('follows a restore, and reports it once', async () => {
    cluster = await startCluster();
    onTestFinished(() => cluster.stop());
    const client = connect({ nodes: cluster.addresses });
    onTestFinished(() => client.close());
    const restores: string[] = [];
    client.on('restore', ({ clusterId }) => restores.push(clusterId));
    const backup = join(cluster.folder, 'backup.snapshot');
    await client.set('order', 'saved');
    await raftkv('snapshot', 'save', backup);
    await client.set('order', 'lost');
    const mirror = await client.follow('order');

    await Promise.all(cluster.running().map((id) => cluster.kill(id)));
    rmSync(join(cluster.folder, 'data'), { recursive: true });
    await raftkv('snapshot', 'restore', backup);
    await cluster.heal();

    expect(await client.get('order')).toBe('saved');
    expect(await client.incr('count')).toBe(1n);
    await mirror.current();
    expect(String(mirror.items.get('order')?.value)).toBe('saved');
    expect(restores).toEqual([(await cluster.status(1))?.clusterId.slice(0, 8)]);
  });
});
