import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster, until, untilHighestLevel } from '../support/cluster.ts';
import { runCommand } from '../support/node-process.ts';

/** Administrative commands, as processes, while a node freezes or there is no leader. */

let cluster: Cluster;
afterEach(() => cluster?.stop());
showLogOfFailure(() => cluster);

const raftkv = (...args: string[]) => runCommand([...args, '--config', cluster.operatorFile]);

/** Makes the first node that receives this request freeze before it handles it. */
function freezingAt(path: string): string[] {
  const source = `import { subscribe } from 'node:diagnostics_channel';
    import { mkdirSync } from 'node:fs';
    import { dirname } from 'node:path';
    const marker = dirname(process.argv[process.argv.indexOf('--config') + 1]) + '/frozen';
    subscribe('http.server.request.start', ({ request }) => {
      if (request.url === '${path}' && mkdirSync(marker, { recursive: true })) process.kill(process.pid, 'SIGSTOP');
    });`;
  return ['--import', `data:text/javascript,${encodeURIComponent(source)}`];
}

/** Starts a command, and resolves once it has connected to a node. */
async function untilConnected(args: readonly string[]) {
  const marker = join(cluster.folder, `connected-${args[0]}`);
  const source = `import { subscribe } from 'node:diagnostics_channel';
    import { writeFileSync } from 'node:fs';
    subscribe('net.client.socket', ({ socket }) => {
      socket.once('connect', () => writeFileSync(${JSON.stringify(marker)}, ''));
    });`;
  const launcher = ['env', `NODE_OPTIONS=--import=data:text/javascript,${encodeURIComponent(source)}`];
  const result = runCommand([...args, '--config', cluster.operatorFile], launcher);
  await until(`raftkv ${args.join(' ')} to connect`, async () => existsSync(marker) || undefined);
  return { result };
}

it('check names a node that freezes during the request, and compares the others', async () => {
  cluster = await startCluster({ secure: true, nodeFlags: () => freezingAt('/check') });
  await untilHighestLevel(cluster);
  const { code, stdout, stderr } = await raftkv('check');
  expect(stderr).toMatch(/node 1 .* is not responding/);
  expect(stdout).toContain('No difference was found, but node 1 did not report a digest');
  expect(code).toBe(1);
});

it('snapshot save moves on from a node that freezes during the request', async () => {
  cluster = await startCluster({ secure: true, nodeFlags: () => freezingAt('/snapshot') });
  await untilHighestLevel(cluster);
  const { code, stdout, stderr } = await raftkv('snapshot', 'save', join(cluster.folder, 'backup'));
  expect(stderr).toMatch(/node 1 .* is not responding/);
  expect([code, stdout]).toEqual([0, expect.stringContaining('from node 2')]);
});

it('commands that use the client port name the frozen node that they wait for, once', async () => {
  cluster = await startCluster();
  await untilHighestLevel(cluster);
  const [frozen = '', ...others] = cluster.addresses;
  cluster.pause(1);
  const results = await Promise.all([
    raftkv('bench', '--seconds', '1', '--warmup', '0', '--connections', '3'),
    raftkv('usage'),
    raftkv('export'),
    raftkv('copy', '--from', frozen, '--dry-run'),
  ]);
  cluster.resume(1);
  for (const { stderr } of results) expect(stderr.split(`warning: ${frozen} is not responding`)).toHaveLength(2);
  expect(results.map(({ code }) => code)).toEqual([0, 0, 0, 1]);
  expect(results[0].stdout.split(': ')[0]).toBe(others.join(', '));
});

it('commands wait out several seconds without a leader', async () => {
  cluster = await startCluster({ partitionable: true, quickElections: true });
  await untilHighestLevel(cluster);
  await raftkv('cli', 'set', 'before', '1');
  const since = new Date().toISOString();
  await raftkv('cli', 'set', 'mistake', '1');
  const commands = [
    ['check'],
    ['member', 'list'],
    ['upgrade', 'finish'],
    ['export'],
    ['usage'],
    ['undo', '--since', since],
    ['changes', '--since', since],
    ['snapshot', 'save', join(cluster.folder, 'backup')],
  ];
  // Each command gets its own outage. In a shared one, the first to start could time out before the last has started.
  for (const args of commands) {
    const leader = await cluster.leader();
    for (const id of cluster.running()) cluster.isolate(id);
    await until('the leader to step down', async () => (await cluster.status(leader))?.role !== 'leader' || undefined);
    const { result } = await untilConnected(args);
    const earlyResult = await Promise.race([result, sleep(5_000, null)]);
    cluster.reunite();
    expect({ args, earlyResult, ...(await result) }).toMatchObject({ args, earlyResult: null, code: 0 });
  }
});
