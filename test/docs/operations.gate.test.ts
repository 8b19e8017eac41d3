/**
 * Runs the examples marked ```console scenario against real clusters. Unlike those in examples.gate.test.ts, they need
 * something to happen around them, such as nodes being stopped or a memcached server running.
 *
 * A line that starts with `$ ` runs in bash and must succeed. Each line shown below it must appear in its output,
 * ignoring numbers and ids. `raftkv node` is started through the test cluster, which also cleans it up.
 */
import { execFile, spawnSync } from 'node:child_process';
import { readFileSync, renameSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { installedMemcached, startMemcached } from '../fuzz/memcached.ts';
import { type Cluster, type ClusterOptions, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { connect } from '../support/memcached-client.ts';

const root = resolve(import.meta.dirname, '../..');
const hasMemcached = Number.parseFloat(installedMemcached() ?? '0') >= 1.6;
if (!hasMemcached) console.warn('skipped: no memcached 1.6 on this machine');
const hasCurl = spawnSync('curl', ['--version']).error === undefined;
if (!hasCurl) console.warn('skipped: no curl on this machine');

let cluster: Cluster;
showLogOfFailure(() => cluster);

it('the backup guide restores the data as of the backup', async () => {
  await startDemoCluster();
  const client = await cluster.connect(1);
  for (const key of ['a', 'b']) await client.set(key, 'backed up');
  await runCommand('raftkv snapshot save demo.snapshot');
  await client.set('a', 'overwritten');
  for (const { id } of cluster.nodes) {
    await cluster.kill(id);
    renameSync(cluster.directory(id), `${cluster.directory(id)}.old`);
  }
  await runExamples('guides/backup-and-restore.md');
  await cluster.heal();
  await waitForVoters(3, [1, 2, 3]);
  expect(await runCommand('raftkv cli get a')).toContain('backed up');
});

it('the membership guide adds, removes and moves nodes', async () => {
  const newHost = '127.0.0.9';
  await startDemoCluster({ spares: 1 });
  await (await cluster.connect(1)).set('a', 'kept');
  await runExamples('guides/membership.md', { '10.0.0.9': newHost });
  expect(await cluster.ended(4)).toBe(0);
  await cluster.kill(3, 'SIGTERM');
  cluster.move(3, newHost);
  await cluster.start(3);
  await cluster.serving(3);
  await waitForVoters(3, [1, 2, 3]);
  expect(await (await cluster.connect(3)).request('get a\r\n', 'block')).toBe('VALUE a 0 4\r\nkept\r\nEND');
});

it.skipIf(!hasMemcached)('the migration guide copies items from memcached', async () => {
  const memcached = await startMemcached([]);
  onTestFinished(() => memcached.stop());
  const source = await connect(memcached.port);
  onTestFinished(() => source.destroy());
  for (const key of ['a', 'b']) await source.set(key, 'copied');
  await startDemoCluster({ nodes: 1 });
  await runExamples('guides/memcached-clients.md', { '10.0.0.7:11211': `127.0.0.1:${memcached.port}` });
  expect(await (await cluster.connect(1)).request('get a\r\n', 'block')).toBe('VALUE a 0 6\r\ncopied\r\nEND');
});

it.skipIf(!hasCurl)('the admin API reference removes a member through a follower', async () => {
  await startDemoCluster();
  const [follower = 0] = await cluster.followers();
  await runExamples('reference/admin-api.md', { ':13211': `:${cluster.node(follower).adminPort}` });
  await waitForVoters(1, [1, 2]);
});

async function startDemoCluster(options: ClusterOptions = {}): Promise<void> {
  cluster = await startCluster({ inProcess: true, settings: { cluster: 'demo' }, ...options });
  onTestFinished(() => cluster.stop());
}

async function waitForVoters(id: number, voters: readonly number[]): Promise<void> {
  await until(`node ${id} to report the voters ${voters}`, async () => {
    const status = await cluster.status(id);
    return `${status?.voters}` === `${voters}` || undefined;
  });
}

/** @param addresses maps the addresses on the page to those of the test's servers */
async function runExamples(page: string, addresses: Readonly<Record<string, string>> = {}): Promise<void> {
  const text = readFileSync(join(root, 'docs', page), 'utf8');
  const fences = Array.from(text.matchAll(/^```console scenario\n([\s\S]*?)^```$/gm), ([, body]) => body).join('');
  const script = Object.entries(addresses).reduce((all, [shown, real]) => all.replaceAll(shown, real), fences);
  for (const example of script.split(/^\$ /m).slice(1)) {
    const [command = '', ...shown] = example.trimEnd().split('\n');
    const [, joiningId] = /^raftkv node --id (\d+) --join$/.exec(command) ?? [];
    if (joiningId !== undefined) {
      await cluster.start(Number(joiningId), true);
      continue;
    }
    const printed = (await runCommand(command)).split('\n').map(withoutNumbers);
    for (const line of shown) expect(printed, command).toContain(withoutNumbers(line));
  }
}

async function runCommand(command: string): Promise<string> {
  const script = `raftkv() { "${process.execPath}" "${join(root, 'bin/raftkv.js')}" "$@"; }\n${command}`;
  const env = { ...process.env, RAFTKV_CONFIG: cluster.operatorFile, no_proxy: '*' };
  return (await promisify(execFile)('bash', ['-c', script], { cwd: cluster.folder, env })).stdout;
}

function withoutNumbers(line: string): string {
  return line.replace(/\b[0-9a-f]{32}\b|\d+([.,]\d+)*( (B|bytes|[KMG]iB)\b)?/g, '#');
}
