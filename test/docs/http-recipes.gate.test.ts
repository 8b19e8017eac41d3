/** Runs the HTTP recipes of docs/guides/other-languages.md against real nodes. */
import { execFile, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { text as readText } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { closedPort } from '../support/closed-port.ts';
import { type Cluster, showLogOfFailure, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { hasPython, runPython } from '../support/python.ts';

const guide = readFileSync(new URL('../../docs/guides/other-languages.md', import.meta.url), 'utf8');
const [pythonSale = '', sellScript = '', , curlLoop = '', claimScript = ''] = Array.from(
  guide.matchAll(/^```(?:sh|python) tested\n([\s\S]*?)^```$/gm),
  ([, code = '']) => code,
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

/** Puts `ports` in place of the page's, and lengthens the timeouts for a slow machine. */
const adapt = (code: string, ports: readonly number[]): string =>
  code.replace(/1521([123])\b/g, (_, id: string) => `${ports[Number(id) - 1]}`).replace(/-m 3\b/g, '-m 60');

/** Runs a script without its pauses. */
function run(script: string, ports: readonly number[], ...words: string[]) {
  const code = `sleep() { :; }\n${adapt(script, ports)}`;
  const env = { ...process.env, no_proxy: '*' };
  return new Promise<{ status: number; stdout: string; stderr: string }>((resolve) => {
    execFile('sh', ['-c', code, 'script', ...words], { env }, (error, stdout, stderr) =>
      resolve({ status: Number(error?.code ?? 0), stdout, stderr }),
    );
  });
}

const claim = async (job: string, worker: string, ports = httpPorts) =>
  (await run(claimScript, ports, job, `${job}-${worker}`)).status;

const visits = async () => {
  const response = await fetch(`http://127.0.0.1:${httpPorts[1]}/items/visits`);
  const text = await response.text();
  return response.ok ? Number(text) : 0;
};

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

/** Never responds, and records each request once the client has closed its connection. */
async function startSilentNode() {
  const requests: string[] = [];
  const server = createServer(async (client) => requests.push(await readText(client))).listen(0, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return { port: (server.address() as AddressInfo).port, requests };
}

describe.skipIf(!hasCurl)('the retry loop in curl', () => {
  it('counts once through lost responses and a node that is down', async () => {
    const before = await visits();
    const { status, stdout } = await run(curlLoop, [await startLossyProxy(), closedPort(), ...httpPorts.slice(2)]);
    expect([status, JSON.parse(stdout).results, await visits()]).toEqual([0, [`${before + 1}`], before + 1]);
  });

  it('resends standard input whole with --data-binary', async () => {
    const { port, requests } = await startSilentNode();
    await run(`printf hello | curl -m 1 --retry 1 -X PUT --data-binary @- http://127.0.0.1:${port}/items/a`, []);
    await expect.poll(() => requests).toEqual(Array(2).fill(expect.stringMatching(/hello$/)));
  });

  it('fails if no node responds', async () => {
    expect((await run(curlLoop.replace('--retry 2', ''), Array(3).fill(closedPort()))).status).not.toBe(0);
  });
});

async function sellInPython(order: number, ports: readonly number[]): Promise<string> {
  const program = adapt(pythonSale, ports).replace('1042', `${order}`);
  return (await runPython(`import raftkv\nraftkv.NODE_TIMEOUT_SECONDS = 60\n${program}`, cluster.folder)).stdout.trim();
}

async function sellInCurl(order: number, ports: readonly number[]): Promise<string> {
  return (await run(sellScript, ports, `${order}`)).stdout.trim();
}

const soldUrl = () => `http://127.0.0.1:${httpPorts[0]}/items/seats:sold`;
const setSold = (count: number) => fetch(soldUrl(), { method: 'PUT', body: `${count}` });
const sold = async () => Number(await (await fetch(soldUrl())).text());

let lastOrder = 0;

for (const { language, sell, isAvailable } of [
  { language: 'Python', sell: sellInPython, isAvailable: hasPython },
  { language: 'curl', sell: sellInCurl, isAvailable: hasCurl },
])
  describe.skipIf(!isAvailable)(`the sale in ${language}`, () => {
    it('sells exactly the seats that are left', async () => {
      await setSold(98);
      const results = await Promise.all([1, 2, 3].map(() => sell(++lastOrder, httpPorts)));
      expect({ results: results.sort(), sold: await sold() }).toEqual({
        results: ['sold', 'sold', 'sold out'],
        sold: 100,
      });
    });

    it.each([1, 2])('takes one of %i seats for a repeated order', async (seats) => {
      await setSold(100 - seats);
      const order = ++lastOrder;
      expect([await sell(order, httpPorts), await sell(order, httpPorts)]).toEqual(['sold', 'sold']);
      expect(await sold()).toBe(101 - seats);
    });

    it('takes one seat through lost responses and a node that is down', async () => {
      await setSold(0);
      expect(await sell(++lastOrder, [await startLossyProxy(), closedPort(), ...httpPorts.slice(2)])).toBe('sold');
      expect(await sold()).toBe(1);
    });
  });

it.skipIf(!hasCurl)('the sale in curl reports an unknown outcome, which another run settles', async () => {
  await setSold(0);
  const order = ++lastOrder;
  const failed = await run(sellScript, [await startLossyProxy(), closedPort(), closedPort(1)], `${order}`);
  expect(failed).toMatchObject({ status: 2, stdout: '' });
  expect({ result: await sellInCurl(order, httpPorts), sold: await sold() }).toEqual({ result: 'sold', sold: 1 });
});

describe.skipIf(!hasCurl)('the script that claims a job', () => {
  it('has one winner among concurrent workers', async () => {
    const statuses = await Promise.all(['a', 'b', 'c', 'd'].map((owner) => claim('raced', owner)));
    expect(statuses.sort()).toEqual([0, 1, 1, 1]);
  });

  it('has one winner among workers that share an ID', async () => {
    const worker = () => run('sh -c "$1" claim.sh shared job-shared; exit $?', [], adapt(claimScript, httpPorts));
    expect(await worker()).toMatchObject({ status: 0 });
    expect(await worker()).toMatchObject({ status: 2, stderr: expect.stringContaining('REQUEST_ID_REUSED') });
  });

  it('shows why an empty ID is rejected', async () => {
    const result = await run(claimScript, httpPorts, 'empty', '');
    expect(result).toMatchObject({ status: 2, stderr: expect.stringMatching(/requestId.* 400/s) });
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
