/** The scenarios of exposed-ports.gate.test.ts. This process runs in new network, mount and process namespaces. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const BIN = join(ROOT, 'bin/raftkv.js');
const HOST = '192.0.2.1';
const PORTS = { clientPort: 11_211, peerPort: 12_211, adminPort: 13_211 };
const LAUNCHERS = {
  node: [BIN, 'node', '--id', '1'],
  spawn: [BIN, 'spawn'],
  startNode: [
    '--eval',
    `require(${JSON.stringify(join(ROOT, 'dist/library.cjs'))})
      .startNode({ id: 1, config: require('./cluster.json') })
      .then(() => console.log('"serving"'), (error) => {
        console.log(error.code, error.message, error.remedy);
        process.exitCode = 1;
      })`,
  ],
};

const [scenario = '', directory = '', argument = ''] = process.argv.slice(2);
process.chdir(directory);
execFileSync('ip', ['link', 'set', 'lo', 'up']);
execFileSync('ip', ['address', 'add', `${HOST}/32`, 'dev', 'lo']);

const writeConfig = (settings: object) => writeFileSync('cluster.json', JSON.stringify({ cluster: 'a', ...settings }));

function mountHostsFile(content: string): void {
  writeFileSync('hosts', content);
  execFileSync('mount', ['--bind', 'hosts', '/etc/hosts']);
}

/** Starts a process, and waits until it serves or exits, or until `isEnough` accepts its output. */
async function launch(args: string[], trusts?: string, isEnough = (_text: string) => false) {
  const child = spawn(process.execPath, args, { env: { ...process.env, RAFTKV_TRUSTED_NETWORK: trusts } });
  const closed = once(child, 'close');
  let text = '';
  await new Promise((resolve) => {
    void closed.then(resolve);
    for (const stream of [child.stdout, child.stderr])
      stream.on('data', (chunk) => {
        text += chunk;
        if (isEnough(text) || text.includes('"serving"')) resolve(null);
      });
  });
  const stop = async () => {
    child.kill();
    await closed;
  };
  return { exit: child.exitCode, text, stop };
}

interface Changes {
  readonly settings?: object;
  readonly node?: object;
  readonly trusts?: string;
  readonly launcher?: keyof typeof LAUNCHERS;
}

async function startEach(configurations: [string, Changes][]) {
  mountHostsFile(`${HOST} db-1 localhost\n127.0.1.1 laptop\n`);
  writeFileSync('users.txt', 'ada:secret\n', { mode: 0o600 });
  const base = { id: 1, host: HOST, ...PORTS, httpPort: 15_211 };
  writeConfig({ nodes: [base] });
  execFileSync(process.execPath, [BIN, 'certs']);
  const outcomes: Record<string, object> = {};
  for (const [name, { settings, node, trusts, launcher = 'node' }] of configurations) {
    writeConfig({ dataDir: 'raftkv-data', ...settings, nodes: [{ ...base, ...node }] });
    const { exit, text, stop } = await launch(LAUNCHERS[launcher], trusts);
    outcomes[name] = { exit, text: exit === null ? '' : text, hasData: existsSync('raftkv-data') };
    await stop();
    rmSync('raftkv-data', { recursive: true, force: true });
  }
  return outcomes;
}

function listeningAddresses(): string[] {
  const lines = execFileSync('ss', ['-Hltn'], { encoding: 'utf8' }).match(/\S+:\d+/g) ?? [];
  return [...new Set(lines.map((address) => address.replace(/:\d+$/, '')))].sort();
}

async function startOnLocalhost(hostsFile: string) {
  mountHostsFile(hostsFile);
  writeConfig({ nodes: [{ id: 1, host: 'localhost', ...PORTS }] });
  const { exit } = await launch(LAUNCHERS.node);
  return { exit, addresses: listeningAddresses() };
}

/** The node checks `laptop`, and then waits for the name of its HTTP port. Meanwhile, `laptop` moves to the network. */
async function moveNameDuringStart() {
  mountHostsFile('127.0.1.1 laptop\n');
  writeConfig({ nodes: [{ id: 1, host: 'laptop', ...PORTS, httpPort: 15_211, httpListenHost: 'late' }] });
  let hasMoved = false;
  const { exit } = await launch(LAUNCHERS.node, undefined, (text) => {
    if (!hasMoved && text.includes('waiting for the name late')) {
      hasMoved = true;
      writeFileSync('hosts', `${HOST} laptop\n127.0.1.1 late\n`);
    }
    return false;
  });
  return { exit, hasMoved, addresses: listeningAddresses() };
}

/** Returns each node's log. Node.js reports the failure of one address differently from that of several. */
async function startWithIpv6Names(listenHost: string) {
  execFileSync('ip', ['address', 'add', '2001:db8::1/128', 'dev', 'lo', 'nodad']);
  mountHostsFile('::1 db-1 db-2\n2001:db8::1 db-2\n');
  const nodes = [1, 2].map((id) => {
    const ports = Object.entries(PORTS).map(([name, port]) => [name, port + id]);
    return { id, host: `db-${id}`, listenHost, ...Object.fromEntries(ports) };
  });
  writeConfig({ nodes });
  const start = (id: number) => launch([BIN, 'node', '--id', `${id}`], 'true', (text) => text.includes('IPv6'));
  return (await Promise.all([1, 2].map(start))).map(({ text }) => text);
}

const SCENARIOS: Record<string, () => Promise<unknown>> = {
  start: () => startEach(JSON.parse(argument)),
  localhost: () => startOnLocalhost(argument),
  move: moveNameDuringStart,
  ipv6: () => startWithIpv6Names(argument),
};
const result = await SCENARIOS[scenario]?.();
// The nodes end with the namespace.
process.stdout.write(JSON.stringify(result), () => process.exit(0));
