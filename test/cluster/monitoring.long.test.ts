import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type PortBlock, reservePorts } from '../../src/library/ports.ts';
import { type Cluster, showLogOfFailure, startCluster, until } from '../support/cluster.ts';
import { type Load, startLoad } from '../support/load.ts';

/** A real Prometheus with the rules in deploy/ scrapes a real cluster, and evaluates the dashboard's queries. */
const installed = spawnSync('prometheus', ['--version']).error === undefined;
if (!installed) console.warn("skipped: no prometheus on this machine (Debian's prometheus)");

const DEPLOY = resolve(import.meta.dirname, '../../deploy');
const RULES = readFileSync(join(DEPLOY, 'prometheus/raftkv.rules.yml'), 'utf8');

let cluster: Cluster;
let load: Load;
let prometheus: ChildProcess;
let block: PortBlock;
let folder: string;
let url: string;
showLogOfFailure(() => cluster);

describe.skipIf(!installed)('a cluster monitored by Prometheus', () => {
  beforeAll(async () => {
    cluster = await startCluster();
    load = startLoad(cluster, {
      clients: 3,
      pauseBetweenRequestsMs: 20,
      async request(client, number, round) {
        await client.set(`key${number}`, `${round}`);
        await client.get(`key${number}`);
      },
    });
    block = await reservePorts(1);
    folder = mkdtempSync(join(tmpdir(), 'raftkv-prometheus-'));
    url = `127.0.0.1:${block.ports[0]}`;
    writeFileSync(join(folder, 'prometheus.yml'), configuration(cluster.nodes.map(addressOf)));
    // Alerts have a delay so that they do not fire on every restart. It is too long for a test.
    writeFileSync(join(folder, 'raftkv.rules.yml'), RULES.replace(/^( +for:) .*$/gm, '$1 1s'));
    const args = [`--config.file=${folder}/prometheus.yml`, `--storage.tsdb.path=${folder}/data`];
    prometheus = spawn('prometheus', [...args, `--web.listen-address=${url}`], { stdio: 'ignore' });
    await until('Prometheus', async () => {
      const response = await fetch(`http://${url}/-/ready`).catch(() => undefined);
      return response?.ok ? response : undefined;
    });
  });
  afterAll(async () => {
    prometheus?.kill('SIGKILL');
    if (prometheus !== undefined && prometheus.exitCode === null && prometheus.signalCode === null)
      await once(prometheus, 'exit');
    await load?.stop();
    await cluster?.stop();
    block?.release();
    if (folder !== undefined) rmSync(folder, { recursive: true, force: true });
  });

  it("serves metrics that pass promtool's checks", async () => {
    for (const node of cluster.nodes) {
      const response = await fetch(`http://${addressOf(node)}/metrics`);
      const output = execFileSync('promtool', ['check', 'metrics'], { input: await response.text(), encoding: 'utf8' });
      expect(output).toBe('');
    }
  });

  it('has data for every expression of the dashboard', async () => {
    const expressions = expressionsOf(JSON.parse(readFileSync(join(DEPLOY, 'grafana/raftkv.json'), 'utf8')));
    expect(expressions.length).toBeGreaterThan(30);
    for (const expression of expressions) {
      const query = expression.replaceAll('$job', 'raftkv').replaceAll('$__rate_interval', '30s');
      await until(`data for ${query}`, async () => {
        const { result } = await ask<{ result: unknown[] }>(`query?query=${encodeURIComponent(query)}`);
        return result.length > 0 ? result : undefined;
      });
    }
  });

  it('raises an alert when a node is killed, and names it', async () => {
    const down = async () => (await firing()).find(({ alertname }) => alertname === 'RaftkvNodeDown');
    expect(await down()).toBeUndefined();
    const [victim = 0] = await cluster.followers();
    await cluster.kill(victim, 'SIGKILL');
    const alert = await until('an alert', down);
    expect(alert).toMatchObject({ job: 'raftkv', instance: addressOf(cluster.node(victim)) });
  });
});

function configuration(targets: readonly string[]): string {
  return `
global: { scrape_interval: 1s, evaluation_interval: 1s }
rule_files: [raftkv.rules.yml]
scrape_configs:
  - job_name: raftkv
    static_configs:
      - targets: ${JSON.stringify(targets)}
`;
}

function addressOf({ host, adminPort }: { readonly host: string; readonly adminPort: number }): string {
  return `${host}:${adminPort}`;
}

/** All strings under the name `expr`, at any depth. */
function expressionsOf(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([name, inner]) =>
    name === 'expr' && typeof inner === 'string' ? [inner] : expressionsOf(inner),
  );
}

async function ask<T>(path: string): Promise<T> {
  const response = await fetch(`http://${url}/api/v1/${path}`);
  const { data, error } = (await response.json()) as { data: T; error?: string };
  if (error !== undefined) throw new Error(`${path}: ${error}`);
  return data;
}

/** The labels of the alerts that fire. */
async function firing(): Promise<Record<string, string>[]> {
  const { alerts } = await ask<{ alerts: { state: string; labels: Record<string, string> }[] }>('alerts');
  return alerts.filter(({ state }) => state === 'firing').map(({ labels }) => labels);
}
