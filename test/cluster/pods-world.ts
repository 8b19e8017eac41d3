import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { loadConfig } from '../../src/config/load.ts';
import { until } from '../support/cluster.ts';
import { type NameAnswer, startNameServer } from '../support/name-server.ts';

/**
 * Runs the Kubernetes configuration as pods: `pods-world.ts SCENARIO FOLDER`, in private network, mount and pid
 * namespaces. Prints the scenario's measurements as JSON.
 *
 *   10.77.0.1 name server ─────────── bridge ──┬── pod raftkv-1: own address, host name and resolv.conf
 *                                              ├── pod raftkv-2
 *                                              └── pod raftkv-3
 */
const [scenario = '', folder = ''] = process.argv.slice(2);
const ROOT = resolve(import.meta.dirname, '../..');
const CONFIG = join(ROOT, 'deploy/kubernetes/base/cluster.json');
const DOMAIN = 'default.svc.cluster.local';
const NAME_SERVER = '10.77.0.1';
/** No machine has this address. */
const DEAD_NAME_SERVER = '10.77.0.2';
const SLOW_NAME_SERVER = '10.77.0.3';
const SLOW_ANSWER_MS = 6_000;
const DNS_PORT = 53;
const { nodes } = loadConfig({ file: CONFIG, environment: {} }).config;
const IDS = nodes.map(({ id }) => id);

const ip = (...args: string[]) => execFileSync('ip', args);

interface Pod {
  readonly address: string;
  readonly namespace: string;
  readonly process: ChildProcess;
}

const pods = new Map<number, Pod>();
/** The DNS response for each node. */
const names = new Map<number, NameAnswer>();
const startsOf = new Map<number, number>();

function openNetwork({ nameServers, resolverTimeoutSeconds = 5 }: Scenario): void {
  // Namespace names are files in /run, so keep the host's /run untouched.
  execFileSync('mount', ['-t', 'tmpfs', 'tmpfs', '/run']);
  ip('link', 'set', 'lo', 'up');
  ip('link', 'add', 'pods', 'type', 'bridge');
  for (const address of [NAME_SERVER, SLOW_NAME_SERVER]) ip('address', 'add', `${address}/16`, 'dev', 'pods');
  ip('link', 'set', 'pods', 'up');
  const servers = nameServers.map((address) => `nameserver ${address}\n`).join('');
  const options = `options ndots:5 timeout:${resolverTimeoutSeconds}\n`;
  writeFileSync('/run/resolv.conf', `${servers}search ${DOMAIN} svc.cluster.local cluster.local\n${options}`);
  writeFileSync('/run/hosts', '127.0.0.1 localhost\n');
}

function answerTo(name: string): NameAnswer {
  const node = nodes.find(({ host }) => name === `${host}.${DOMAIN}`);
  return node === undefined ? null : (names.get(node.id) ?? null);
}

/** Starts the pod at a new address. */
function startPod(id: number): Pod {
  const start = (startsOf.get(id) ?? 0) + 1;
  startsOf.set(id, start);
  const namespace = `pod-${id}-${start}`;
  const address = `10.77.${id}.${start}`;
  ip('netns', 'add', namespace);
  ip('link', 'add', namespace, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', namespace);
  ip('link', 'set', namespace, 'master', 'pods', 'up');
  ip('-n', namespace, 'link', 'set', 'lo', 'up');
  ip('-n', namespace, 'address', 'add', `${address}/16`, 'dev', 'eth0');
  ip('-n', namespace, 'link', 'set', 'eth0', 'up');
  const files = 'mount --bind /run/resolv.conf /etc/resolv.conf && mount --bind /run/hosts /etc/hosts';
  const command = `hostname raftkv-${id} && ${files} && RAFTKV_TRUSTED_NETWORK=true exec "$0" "$@"`;
  const node = [process.execPath, join(ROOT, 'bin/raftkv.js'), 'node', '--id-from-hostname', '--config', CONFIG];
  const args = ['netns', 'exec', namespace, 'unshare', '--uts', 'sh', '-c', command, ...node, '--data-dir', folder];
  const child = spawn('ip', args, { stdio: ['ignore', 'pipe', 'inherit'] });
  createInterface({ input: child.stdout }).on('line', (line) => process.stderr.write(`${line}\n`));
  const pod = { address, namespace, process: child };
  pods.set(id, pod);
  return pod;
}

async function stopPod(id: number, signal: NodeJS.Signals): Promise<void> {
  const pod = podOf(id);
  const exited = once(pod.process, 'exit');
  pod.process.kill(signal);
  await exited;
  pods.delete(id);
  ip('netns', 'delete', pod.namespace);
}

function podOf(id: number): Pod {
  const pod = pods.get(id);
  if (pod === undefined) throw new Error(`pod ${id} does not run`);
  return pod;
}

const publish = (id: number) => names.set(id, podOf(id).address);

/** Resolves when the pods are ready, with the time that it took. */
async function ready(...ids: readonly number[]): Promise<number> {
  const startedMs = performance.now();
  await Promise.all(ids.map((id) => until(`pod ${id} to be ready`, () => isReady(id))));
  return Math.round(performance.now() - startedMs);
}

const isReady = (id: number) => isGood(id, '/readyz');

async function isGood(id: number, probe: '/livez' | '/readyz'): Promise<true | undefined> {
  try {
    const signal = AbortSignal.timeout(1_000);
    const response = await fetch(`http://${podOf(id).address}:14211${probe}`, { signal });
    return response.ok || undefined;
  } catch {
    return undefined;
  }
}

const sleep = (delayMs: number) => new Promise((done) => setTimeout(done, delayMs));

/** Long enough for node 3 to look up node 1 several times. */
const HANGING_MS = 3_000;

/**
 * Node 1 is dead and DNS lookups for it hang. Node 2 then restarts, and node 3, which dials both, must find its new
 * address.
 */
async function hangingName() {
  for (const id of IDS) {
    startPod(id);
    publish(id);
  }
  const formedMs = await ready(...IDS);
  await stopPod(1, 'SIGKILL');
  names.set(1, 'silent');
  await sleep(HANGING_MS);
  await stopPod(2, 'SIGTERM');
  startPod(2);
  publish(2);
  // Exclude process startup time, which is unrelated to DNS.
  await until('node 2 to run', () => isGood(2, '/livez'));
  return { formedMs, quorumMs: await ready(2, 3) };
}

async function formAndReconnect() {
  for (const id of IDS) {
    startPod(id);
    publish(id);
  }
  const formedMs = await ready(...IDS);
  await stopPod(2, 'SIGTERM');
  startPod(2);
  publish(2);
  return { formedMs, restartMs: await ready(2) };
}

interface Scenario {
  readonly nameServers: readonly string[];
  /** The timeout of the system resolver, which allows at most 30. */
  readonly resolverTimeoutSeconds?: number;
  readonly run: () => Promise<object>;
}

const SCENARIOS: Record<string, Scenario> = {
  'hanging name': { nameServers: [NAME_SERVER], resolverTimeoutSeconds: 30, run: hangingName },
  'dead first name server': { nameServers: [DEAD_NAME_SERVER, NAME_SERVER], run: formAndReconnect },
  'slow first name server': { nameServers: [SLOW_NAME_SERVER, NAME_SERVER], run: formAndReconnect },
  'slow name server': { nameServers: [SLOW_NAME_SERVER], run: formAndReconnect },
};

const chosen = SCENARIOS[scenario];
if (chosen === undefined) throw new Error(`no scenario ${scenario}`);
mkdirSync(folder, { recursive: true });
openNetwork(chosen);
await startNameServer(answerTo, DNS_PORT, NAME_SERVER);
await startNameServer((name) => sleep(SLOW_ANSWER_MS).then(() => answerTo(name)), DNS_PORT, SLOW_NAME_SERVER);
console.log(JSON.stringify(await chosen.run()));
process.exit(0);
