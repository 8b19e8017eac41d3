import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, it } from 'vitest';
import {
  type Cluster,
  createCluster,
  showLogOfFailure,
  until,
  untilAllVote,
  untilHighestLevel,
} from '../support/cluster.ts';
import { HTTP_PROXIES, type HttpProxy, spawnProxy } from '../support/http-proxies.ts';
import { installTarball } from '../support/install-tarball.ts';
import { Random } from '../support/random.ts';
import { SEED } from '../support/seed.ts';
import { passwordOf } from '../support/users.ts';
import { buildClients, hasLanguages, LANGUAGES, type Mode, startClient } from './request-ids/clients.ts';
import { LossyRelays } from './request-ids/lossy-relay.ts';

/**
 * Retry loops in three languages count and claim jobs on the installed package, with TLS and passwords, while nodes
 * fail and responses are lost. The same loops without request IDs show that these faults cause errors.
 *
 *   curl, Python, Go ──┬─────────────┬─ lossy relay ── node 1
 *                      ├─ nginx ─────┼─ lossy relay ── node 2
 *                      └─ HAProxy ───┴─ lossy relay ── node 3
 */

const FAULTS_PER_KIND = 10;
/** Longer than the clients' timeout and the election timeout. */
const FREEZE_MS = 4000;
const DOWNTIME_MS = 1000;
/** Bounds the load. */
const JOB_INTERVAL_MS = 3000;
/** The statuses of an increment, of a claim that wins, and of one that loses. */
const STATUSES = [200, 204, 412];

const ROUTES = ['direct', ...HTTP_PROXIES.map(({ name }) => name)] as const;
const CLIENTS = (['with-ids', 'without-ids'] satisfies Mode[]).flatMap((mode) =>
  ROUTES.flatMap((route) =>
    LANGUAGES.map((language) => ({ mode, route, language, user: `${language}-${route}-${mode}` })),
  ),
);

type Client = (typeof CLIENTS)[number] & {
  readonly work: (job: string) => Promise<boolean>;
  /** The jobs that the client was told it had claimed. */
  readonly won: string[];
  acknowledged: number;
};

let project: string | undefined;
let cluster: Cluster;
showLogOfFailure(() => cluster);
afterAll(async () => {
  await cluster?.stop();
  if (project !== undefined) rmSync(project, { recursive: true });
});

const certificateFile = (name: string) => join(cluster.folder, 'certs', name);

function readIdentity(name: string) {
  const read = (file: string) => readFileSync(certificateFile(file));
  return { ca: read('ca.crt'), cert: read(`${name}.crt`), key: read(`${name}.key`) };
}

async function startInstalledCluster(installed: string): Promise<void> {
  const program = () => join(installed, 'bin/raftkv.js');
  cluster = await createCluster({ secure: true, httpOrigins: [], program });
  for (const { user } of CLIENTS) appendFileSync(join(cluster.folder, 'passwords'), `${user}:${passwordOf(user)}\n`);
  await cluster.heal();
  await untilAllVote(cluster);
  await untilHighestLevel(cluster);
}

/** Turns on TLS on both sides of a proxy, and changes nothing else. */
function withTls({ name }: HttpProxy, config: string): string {
  const [ca, server, client] = ['ca.crt', 'node-1.pem', 'client.pem'].map(certificateFile);
  if (name === 'haproxy')
    return config
      .replace(/bind \S+/, `$& ssl crt ${server}`)
      .replace('default-server', `$& ssl check-ssl verify required ca-file ${ca} crt ${client}`);
  return config.replaceAll('proxy_pass http:', 'proxy_pass https:').replace(
    /listen (\S+);/,
    `listen $1 ssl; ssl_certificate ${server}; ssl_certificate_key ${server};
    proxy_ssl_certificate ${client}; proxy_ssl_certificate_key ${client}; proxy_ssl_protocols TLSv1.2 TLSv1.3;
    proxy_ssl_verify on; proxy_ssl_trusted_certificate ${ca}; proxy_ssl_name localhost;`,
  );
}

/** Starts the relays and the proxies, and returns the ports of each route. */
async function openRoutes(installed: string, relays: LossyRelays): Promise<Map<string, number[]>> {
  for (const name of ['node-1', 'client']) {
    const { cert, key } = readIdentity(name);
    writeFileSync(certificateFile(`${name}.pem`), `${cert}\n${key}`, { mode: 0o600 });
  }
  const nodes = await Promise.all(
    cluster.nodes.map(async ({ httpPort = 0, adminPort }) => ({ httpPort: await relays.open(httpPort), adminPort })),
  );
  const routes = new Map([['direct', nodes.map(({ httpPort }) => httpPort)]]);
  for (const proxy of HTTP_PROXIES) {
    const shipped = readFileSync(join(installed, 'deploy/proxies', proxy.file), 'utf8');
    routes.set(proxy.name, [await spawnProxy(proxy, withTls(proxy, shipped), nodes)]);
  }
  return routes;
}

/**
 * Keeps the clients working until `scenario` returns. Half of the time, a client competes for the newest job of its
 * mode. Otherwise it gets a new one, so that slow clients win jobs too. Returns all jobs.
 */
async function workDuring(clients: readonly Client[], scenario: () => Promise<void>): Promise<string[]> {
  const jobs: Record<Mode, string[]> = { 'with-ids': [], 'without-ids': [] };
  let isOver = false;
  const loops = clients.map(async (client, i) => {
    const [random, queue] = [new Random(SEED, i), jobs[client.mode]];
    while (!isOver) {
      if (client.acknowledged % 2 === 0) queue.push(`job:${client.mode}:${queue.length}`);
      const job = queue.at(-1) ?? '';
      const [hasWon] = await Promise.all([client.work(job), sleep(random.between(0.8, 1.2) * JOB_INTERVAL_MS)]);
      client.acknowledged++;
      if (hasWon) client.won.push(job);
    }
  });
  const faults = scenario().finally(() => {
    isOver = true;
  });
  await Promise.all([faults, ...loops]);
  return Object.values(jobs).flat();
}

const FAULTS = {
  async kill(id: number) {
    await cluster.kill(id);
    await sleep(DOWNTIME_MS);
  },
  async freeze(id: number) {
    cluster.pause(id);
    await sleep(FREEZE_MS);
  },
};

async function injectFaults(clients: readonly Client[]): Promise<void> {
  const untilAllProgress = async () => {
    for (const [client, before] of clients.map((client) => [client, client.acknowledged] as const))
      await until(`${client.user} to finish a job`, async () => client.acknowledged > before || undefined);
  };
  await untilAllProgress();
  for (let round = 0; round < FAULTS_PER_KIND; round++) {
    for (const fault of Object.values(FAULTS)) {
      const leader = await cluster.leader();
      await fault(round % 2 === 0 ? leader : 1 + (leader % cluster.nodes.length));
      await cluster.heal();
    }
    await untilAllProgress();
  }
}

/** Compares what each client was told with what the store holds. */
async function readResults(clients: readonly Client[], jobs: readonly string[], relays: LossyRelays) {
  const reader = await cluster.connect(await cluster.leader());
  const read = async (key: string) => (await reader.request(`get ${key}\r\n`, 'block')).split('\r\n')[1];
  const claimants = new Map<string, string | undefined>();
  for (const job of jobs) claimants.set(job, await read(job));
  expect(jobs.filter((job) => claimants.get(job) === undefined)).toEqual([]);
  const results = [];
  for (const { user, mode, acknowledged, won } of clients) {
    const lost = STATUSES.reduce((sum, status) => sum + relays.lost(user, status), 0);
    const held = jobs.filter((job) => claimants.get(job) === user);
    results.push({ user, mode, acknowledged, counted: Number(await read(`count:${user}`)), won, held, lost });
  }
  return results;
}

it.skipIf(!hasLanguages || HTTP_PROXIES.some(({ isInstalled }) => !isInstalled))(
  'retry loops count exactly and claim each job once with request IDs, and fail to without them',
  async () => {
    project = mkdtempSync(join(tmpdir(), 'raftkv-request-ids-'));
    const installed = await installTarball(project);
    const commands = await buildClients(project);
    await startInstalledCluster(installed);
    const relays = new LossyRelays(readIdentity('node-1'), readIdentity('client'));
    const routes = await openRoutes(installed, relays);
    const clients = CLIENTS.map((client): Client => {
      const urls = (routes.get(client.route) ?? []).map((port) => `https://127.0.0.1:${port}`);
      const work = startClient(commands[client.language], { ...client, urls, cwd: cluster.folder });
      return { ...client, work, won: [], acknowledged: 0 };
    });

    const jobs = await workDuring(clients, async () => {
      await injectFaults(clients);
      for (const { user } of clients)
        for (const status of STATUSES)
          await until(`${user} to lose a ${status}`, async () => relays.lost(user, status) > 0 || undefined);
    });

    const results = await readResults(clients, jobs, relays);
    const rows = results.map(
      ({ user, acknowledged, counted, won, held, lost }) =>
        `${user.padEnd(27)} ${acknowledged} acknowledged, ${counted} counted; ` +
        `${won.length} jobs won, ${held.length} held; ${lost} responses lost`,
    );
    console.info(rows.join('\n'));
    for (const { user, mode, acknowledged, counted, won, held } of results) {
      if (mode === 'with-ids') {
        expect.soft(counted, `the counter of ${user}`).toBe(acknowledged);
        expect.soft(held.toSorted(), `the jobs of ${user}`).toEqual(won.toSorted());
      } else {
        expect.soft(counted, `the counter of ${user}`).toBeGreaterThan(acknowledged);
        expect.soft(held.length, `the jobs of ${user}`).toBeGreaterThan(won.length);
      }
    }
  },
);
