import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { EventReader } from '../support/event-source.ts';
import { ask } from '../support/http-client.ts';

/** Runs the proxy configurations of docs/reference/http-api.md in front of a real cluster. */
const page = readFileSync(resolve(import.meta.dirname, '../../docs/reference/http-api.md'), 'utf8');

const NGINX_TEMP_PATHS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
  .map((name) => `${name}_temp_path ${name};`)
  .join('\n');

const PROXIES = [
  {
    name: 'nginx',
    flags: (folder: string) => ['-p', folder, '-e', 'stderr', '-c'],
    complete: (example: string) =>
      `daemon off; master_process off; pid nginx.pid; events {}\nhttp { access_log off;\n${NGINX_TEMP_PATHS}\n${example}}`,
  },
  { name: 'haproxy', flags: () => ['-db', '-f'], complete: (example: string) => `global\n    maxconn 50\n${example}` },
];

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ httpOrigins: ['http://kv.example:8080'], inProcess: true });
});
afterAll(() => cluster?.stop());

/** Starts the proxy until the end of the test, and returns its port. */
async function startProxy({ name, flags, complete }: (typeof PROXIES)[number]): Promise<number> {
  const block = await reservePorts(1);
  const [port = 0] = block.ports;
  const example = (page.split(`\`\`\`${name}\n`)[1]?.split('```')[0] ?? '').replace(
    /\b(?:8080|1([35])21([123]))\b/g,
    (_, kind?: string, id?: string) =>
      `${id === undefined ? port : cluster.node(Number(id))[kind === '5' ? 'httpPort' : 'adminPort']}`,
  );
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-proxy-'));
  const file = join(folder, 'proxy.conf');
  writeFileSync(file, complete(example));
  const child = spawn(`/usr/sbin/${name}`, [...flags(folder), file], { stdio: ['ignore', 'ignore', 'inherit'] });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
    block.release();
    rmSync(folder, { recursive: true });
  });
  await until(`${name} to serve`, async () => {
    const response = await ask(port, 'GET /items').catch(() => null);
    return response?.status === 200 || undefined;
  });
  return port;
}

for (const proxy of PROXIES) {
  const { name } = proxy;
  const isInstalled = existsSync(`/usr/sbin/${name}`);
  if (!isInstalled) console.warn(`skipped: no /usr/sbin/${name} on this machine`);

  it.skipIf(!isInstalled)(`${name} passes keys, large values and events, but no foreign Host or Origin`, async () => {
    const port = await startProxy(proxy);
    const headers = { host: 'kv.example:8080' };
    const events: string[] = [];
    const reader = new EventReader([port], `/items?prefix=${name}`, ({ data }) => events.push(data));
    onTestFinished(() => reader.close());
    await until('the stream to begin', async () => events.length >= 2 || undefined);

    const key = `${name}/../a`;
    expect((await ask(port, `PUT /items/${encodeURIComponent(key)}`, { headers, body: '1' })).status).toBe(204);
    await until('the change', async () => events.find((data) => data.includes(`"key":"${key}"`)));

    const body = 'x'.repeat(1_000_000);
    expect((await ask(port, 'PUT /items/large', { headers, body })).status).toBe(204);
    expect((await ask(port, 'GET /items/large', { headers })).body === body).toBe(true);

    for (const foreign of [{ host: 'other.example:8080' }, { ...headers, origin: 'http://kv.example:9090' }]) {
      expect((await ask(port, 'GET /items/large', { headers: foreign })).status).toBe(403);
    }
  });
}
