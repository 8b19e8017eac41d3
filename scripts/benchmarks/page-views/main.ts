/**
 * Measures signed-in page views through Express, with the sessions in raftkv or Redis, and prints the table of
 * docs/reference/benchmarks.md, "Page views". Progress goes to stderr.
 */
import { equal } from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { Agent, type RequestOptions, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { parseArgs } from 'node:util';
import { until } from '../../../test/support/cluster.ts';
import { installPackages } from '../../../test/support/install-packages.ts';
import { directory, freePorts, HOST, run, startServer } from '../compare/processes.ts';
import { formatMedian, formatRates, formatReport, type Settings } from '../compare/report.ts';
import { measureInTurns } from '../compare/rounds.ts';
import { startRaftkv } from '../compare/systems.ts';
import { cpuOf } from '../cpu-time.ts';

interface Site {
  readonly name: string;
  readonly version: string;
  readonly pid: number;
  readonly port: number;
  /** The cookie of each visitor, whose name is their index. */
  readonly cookies: string[];
  viewCount: number;
}

type Round = Record<'perSecond' | 'cpuUs', number>;

const { quick } = parseArgs({ args: process.argv.slice(3), options: { quick: { type: 'boolean' } } }).values;
const settings: Settings = { rounds: quick ? 1 : 6, seconds: quick ? 0.05 : 2, valueBytes: 300 };
/** So many that concurrent views never share a session. */
const VISITORS = quick ? 100 : 10_000;
const CONCURRENCIES = [1, 64];
const agent = new Agent({ keepAlive: true });

function send(options: RequestOptions): Promise<{ readonly body: string; readonly cookie: string }> {
  return new Promise((resolve, reject) => {
    const sent = request({ ...options, host: HOST, agent }, (response) => {
      const [cookie = ''] = response.headers['set-cookie']?.[0]?.split(';') ?? [];
      text(response).then((body) => resolve({ body, cookie }), reject);
    });
    sent.on('error', reject).end();
  });
}

async function startSite(name: string, version: string, storeSettings: object): Promise<Site> {
  const [port = 0] = await freePorts(1);
  const application = join(import.meta.dirname, 'application.mjs');
  const pid = startServer(process.execPath, [application, `${port}`, JSON.stringify(storeSettings)]);
  await until(`${name} to start`, () => send({ port }).catch(() => undefined));
  const cookies: string[] = [];
  const logIn = async (visitor: number) => (await send({ port, method: 'POST', path: `/login/${visitor}` })).cookie;
  while (cookies.length < VISITORS)
    cookies.push(...(await Promise.all(Array.from({ length: 50 }, (_, i) => logIn(cookies.length + i)))));
  return { name, version, pid, port, cookies, viewCount: 0 };
}

/** Redis has its default settings, as in most applications: it is neither replicated nor synced. */
async function startRedisSites(): Promise<Site[]> {
  const [, version] = /v=(\S+)/.exec(await run('redis-server', ['--version']).catch(() => '')) ?? [];
  const modules = join(directory, 'modules');
  mkdirSync(modules);
  if (
    version === undefined ||
    !(await installPackages(modules, ['connect-redis@9.0.0', 'redis@5.12.5', 'express-session@1.19.0']))
  ) {
    console.error('Measuring only raftkv: redis-server is not in PATH, or npm cannot install connect-redis.');
    return [];
  }
  const [port = 0] = await freePorts(1);
  startServer('redis-server', ['--bind', HOST, '--port', `${port}`, '--dir', directory]);
  return [await startSite('Redis', version, { redisUrl: `redis://${HOST}:${port}`, modules })];
}

async function measure(site: Site, concurrency: number): Promise<Round> {
  const cpuUs = () => cpuOf(site.pid).userUs + cpuOf(site.pid).systemUs;
  const [startMs, startUs, startCount] = [performance.now(), cpuUs(), site.viewCount];
  const browse = async () => {
    while (performance.now() < startMs + settings.seconds * 1000) {
      const visitor = site.viewCount++ % VISITORS;
      equal((await send({ port: site.port, headers: { cookie: site.cookies[visitor] } })).body, `${visitor}`);
    }
  };
  await Promise.all(Array.from({ length: concurrency }, browse));
  const views = site.viewCount - startCount;
  return { perSecond: (1000 * views) / (performance.now() - startMs), cpuUs: (cpuUs() - startUs) / views };
}

function formatCell(rounds: readonly Round[]): string {
  const cpuUs = formatMedian(rounds.map((round) => round.cpuUs));
  return `${formatRates(rounds.map(({ perSecond }) => perSecond))}<br>${cpuUs} µs`;
}

const { version, native } = await startRaftkv();
const nodes = native.ports.map((port) => `${HOST}:${port}`);
const sites = [
  await startSite('raftkv with `touchAfter: 60`', version, { nodes, options: { touchAfter: 60 } }),
  await startSite('raftkv', version, { nodes, options: { prefix: 'default:' } }),
  ...(await startRedisSites()),
];
const rows: string[][] = [];
for (const concurrency of CONCURRENCIES) {
  console.error(`Measuring ${concurrency} at a time`);
  const columns = await measureInTurns(sites, settings.rounds, (site) => measure(site, concurrency));
  rows.push([`${concurrency} at a time`, ...columns.map(formatCell)]);
}
console.log(formatReport("Page views per second, and the application's CPU time per view", sites, rows, settings));
// The servers would keep the event loop alive. Exiting stops them.
process.exit();
