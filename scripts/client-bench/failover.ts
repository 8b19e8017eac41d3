/**
 * Measures failover with twelve application processes and three nodes. Run `npm run build` first.
 *
 *   tsx scripts/client-bench/failover.ts freeze [seconds]   stops each node in turn with SIGSTOP
 *   tsx scripts/client-bench/failover.ts busy [seconds]     a healthy cluster beside two busy loops
 *   tsx scripts/client-bench/failover.ts delay [seconds]    a healthy cluster behind a 100 ms round trip
 */
import { type ChildProcess, fork, spawn } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { startCluster } from 'raftkv';
import type { Totals } from './failover-application.ts';

const APPLICATIONS = 12;
const ROUND_TRIP_MS = 100;
/** Longer than the default node timeout, so that a client that waits for the timeout shows it. */
const FREEZE_MS = 3_500;
const RECOVERY_MS = 1_000;

const [mode = '', seconds = '20'] = process.argv.slice(2);
const durationMs = Number(seconds) * 1000;
if (!['freeze', 'busy', 'delay'].includes(mode) || !(durationMs > 0)) {
  console.error('usage: failover.ts freeze|busy|delay [seconds]');
  process.exit(2);
}

const children: ChildProcess[] = [];
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL');
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));

const cluster = await startCluster();
const addresses = mode === 'delay' ? await Promise.all(cluster.addresses.map(startDelayingProxy)) : cluster.addresses;
const applications = Array.from({ length: APPLICATIONS }, () =>
  fork(new URL('./failover-application.ts', import.meta.url), addresses),
);
children.push(...applications);
await Promise.all(applications.map(nextMessage));
if (mode === 'busy') children.push(...[1, 2].map(() => spawn(process.execPath, ['-e', 'for (;;);'])));
for (const application of applications) application.send('start');
await (mode === 'freeze' ? freezeNodesInTurn() : sleep(durationMs));
for (const application of applications) application.send('stop');

const totals = (await Promise.all(applications.map(nextMessage))) as Totals[];
const sum = (field: keyof Totals) => totals.reduce((total, each) => total + each[field], 0);
const stored = Number(await cluster.connect().get('count'));
const isExact = stored === sum('increments');
console.log(`longest pause: ${Math.round(Math.max(...totals.map((each) => each.longestPauseMs)))} ms`);
console.log(`failovers: ${sum('failovers')}`);
console.log(`errors: ${sum('errors')}`);
console.log(`count: ${stored} stored, ${sum('increments')} acknowledged (${isExact ? 'exact' : 'WRONG'})`);
await cluster.close();
process.exit(isExact && sum('errors') === 0 ? 0 : 1);

async function freezeNodesInTurn(): Promise<void> {
  for (let round = 0; round * (FREEZE_MS + RECOVERY_MS) < durationMs; round++) {
    const id = (round % cluster.addresses.length) + 1;
    await sleep(RECOVERY_MS);
    console.log(`freezing node ${id}${id === (await cluster.leader()) ? ', the leader' : ''}`);
    await cluster.pause(id);
    await sleep(FREEZE_MS);
    await cluster.resume(id);
  }
}

function nextMessage(child: ChildProcess): Promise<unknown> {
  return new Promise((resolve, reject) => {
    child.once('message', resolve);
    child.once('close', (code) => reject(new Error(`an application exited with code ${code}`)));
  });
}

async function startDelayingProxy(address: string): Promise<string> {
  const forward = (from: Socket, to: Socket) => {
    from.setNoDelay(true);
    from.on('data', (chunk) => setTimeout(() => to.write(chunk), ROUND_TRIP_MS / 2));
    from.on('close', () => setTimeout(() => to.destroy(), ROUND_TRIP_MS / 2));
    from.on('error', () => {});
  };
  const server = createServer((client) => {
    const node = connect(Number(address.split(':')[1]), '127.0.0.1');
    forward(client, node);
    forward(node, client);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}
