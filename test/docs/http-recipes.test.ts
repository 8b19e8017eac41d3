/** Runs the curl recipes of docs/guides/other-languages.md against real nodes. */
import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { closedPort } from '../support/closed-port.ts';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';

const guide = readFileSync(new URL('../../docs/guides/other-languages.md', import.meta.url), 'utf8');
const [claimScript = '', counterScript = ''] = Array.from(
  guide.matchAll(/^```sh tested\n([\s\S]*?)^```$/gm),
  ([, script]) => script,
);
const hasCurl = spawnSync('curl', ['--version']).error === undefined;
if (!hasCurl) console.warn('skipped: no curl on this machine');

let cluster: Cluster;
let httpPorts: number[];
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ httpOrigins: [], inProcess: true });
  await untilHighestLevel(cluster);
  httpPorts = [1, 2, 3].map((id) => Number(cluster.node(id).httpPort));
});
afterAll(() => cluster?.stop());

/** Runs a script with `ports` in place of the guide's, and without its pauses. */
function run(script: string, ports: readonly number[], ...words: string[]) {
  const code = script.replace(/1521([123])\b/g, (_, id: string) => `${ports[Number(id) - 1]}`);
  const env = { ...process.env, no_proxy: '*' };
  return new Promise<{ status: number; stdout: string }>((resolve) => {
    execFile('sh', ['-c', `sleep() { :; }\n${code}`, 'script', ...words], { env }, (error, stdout) =>
      resolve({ status: Number(error?.code ?? 0), stdout }),
    );
  });
}

const claim = async (job: string, owner: string, ports = httpPorts) =>
  (await run(claimScript, ports, job, owner)).status;

/** Returns a port that forwards requests to node 1, and closes each connection instead of forwarding the response. */
async function startLossyProxy(): Promise<number> {
  const server = createServer((client) => {
    const node = connect(Number(httpPorts[0]), '127.0.0.1');
    const close = () => {
      client.destroy();
      node.destroy();
    };
    client.on('error', close).on('close', close).pipe(node).on('error', close).on('data', close);
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return (server.address() as AddressInfo).port;
}

describe.skipIf(!hasCurl)('the script that claims a job', () => {
  it('has one winner among concurrent workers', async () => {
    const statuses = await Promise.all(['a', 'b', 'c', 'd'].map((owner) => claim('raced', owner)));
    expect(statuses.sort()).toEqual([0, 1, 1, 1]);
  });

  it('wins after its response was lost', async () => {
    const ports = [await startLossyProxy(), ...httpPorts.slice(1)];
    expect([await claim('lost', 'a', ports), await claim('lost', 'b', ports)]).toEqual([0, 1]);
  });

  it('reports an unknown outcome, which another call settles', async () => {
    expect(await claim('unknown', 'a', [await startLossyProxy(), closedPort(), closedPort(1)])).toBe(2);
    expect([await claim('unknown', 'b'), await claim('unknown', 'a')]).toEqual([1, 0]);
  });
});

it.skipIf(!hasCurl)('a resent transaction with a marker key counts once', async () => {
  const send = async () => JSON.parse((await run(counterScript, httpPorts)).stdout);
  expect(await send()).toMatchObject({ results: ['5', 'stored'] });
  expect(await send()).toMatchObject({ code: 'NOT_COMMITTED', operation: 2 });
  expect(await (await fetch(`http://127.0.0.1:${httpPorts[1]}/items/visits`)).text()).toBe('5');
});
