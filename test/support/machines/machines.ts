import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { NAMESPACES } from '../namespaces.ts';

/**
 * Simulates Linux machines on a private network. Each has its own address, users, /etc, /var, /home and /tmp, all kept
 * in one temporary directory, and an overlay over /usr. Commands run as the unprivileged user `ada`, and find the stubs
 * in `bin` on their PATH.
 */

export interface Machines {
  /** Returns where this process finds a file in the user's home directory. */
  homePath(host: string, name: string): string;
  start(host: string, script: string): ChildProcessWithoutNullStreams;
  /** Returns standard output and standard error, and rejects with both if the script fails. */
  run(host: string, script: string): Promise<string>;
  /** Kills the machine's processes, and empties its disk. */
  reimage(host: string): Promise<void>;
  /** The lines that each service has logged. */
  journals(): string[][];
  stop(): Promise<void>;
}

const NODE_PREFIX = dirname(dirname(process.execPath));
const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };

/** Returns an empty string if machines can be simulated here. */
export function machinesSkipReason(): string {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'only root on Linux can switch between users';
  if (/^NoNewPrivs:\s+1/m.test(readFileSync('/proc/self/status', 'utf8'))) return 'no_new_privs rules out sudo';
  if (!existsSync(join(NODE_PREFIX, 'bin/npm'))) return 'npm is not installed next to Node.js';
  const network = 'ip link add type bridge && ip link add type veth';
  const overlay = 'mount -n -t overlay -o lowerdir=/usr:/etc overlay /usr';
  const probe = `hash setpriv nsenter useradd hostname && ${network} && ${overlay}`;
  const { status, stderr, error } = spawnSync('unshare', [...NAMESPACES, 'sh', '-c', probe], { env });
  return status === 0 ? '' : String(error ?? stderr).trim();
}

export async function startMachines(hosts: readonly string[]): Promise<Machines> {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-machines-'));
  const boot = ['bash', join(import.meta.dirname, 'boot.sh'), folder, NODE_PREFIX, ...hosts];
  const init = spawn('unshare', [...NAMESPACES, ...boot], { env });
  const ended = outputOf(init).finally(() => rmSync(folder, { recursive: true }));
  await Promise.race([once(init.stdout, 'data'), ended]);
  const namespaces = [`--target=${init.pid}`, '--mount', '--net', `--pid=/proc/${init.pid}/ns/pid_for_children`];
  const enter = (stub: string, ...args: string[]) =>
    spawn('nsenter', [...namespaces, `/run/bin/${stub}`, ...args], { env });
  const start = (host: string, script: string) => enter('ssh', host, `set -eo pipefail\n${script}`);
  return {
    homePath: (host, name) => join(folder, host, 'home/ada', name),
    start,
    run(host, script) {
      const child = start(host, script);
      child.stdin.end();
      return outputOf(child);
    },
    reimage: async (host) => void (await outputOf(enter('reimage', host))),
    journals: () =>
      hosts.flatMap((host) => {
        const logs = join(folder, host, 'var/log');
        return readdirSync(logs).map((name) => readFileSync(join(logs, name), 'utf8').trimEnd().split('\n'));
      }),
    async stop() {
      init.stdin.end();
      await ended;
    },
  };
}

async function outputOf(child: ChildProcessWithoutNullStreams): Promise<string> {
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk));
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${child.spawnargs.at(-1)}\nexited with ${code}:\n${output}`);
  return output;
}
