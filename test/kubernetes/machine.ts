import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { outputOf } from '../hosts/output.ts';

/**
 * A Debian machine for Kubernetes and Docker Engine, in namespaces and cgroups of its own. It has no route out, and
 * sees neither the caller's environment nor the caller's files, such as a kubeconfig or a Docker socket.
 */

const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
const ISOLATE = join(import.meta.dirname, 'machine/isolate.sh');
const PREAMBLE = `set -eo pipefail
for file in /sys/fs/cgroup/*/{,system/}cgroup.procs; do echo 0 >$file; done
export HOME=/root KUBECONFIG=/etc/kubernetes/config PATH=$PATH:/usr/local/bin:/mnt/kubernetes/bin:/mnt/nodejs/bin`;

export interface Machine {
  /** The machine's first process, whose namespaces commands enter. */
  readonly pid: number;
  /** Rejects if a cgroup cannot be removed, as when a process has survived. */
  stop(): Promise<void>;
}

/** Returns an empty string if the machine can be started here. */
export function machineSkipReason(): string {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'it needs root on Linux';
  if (spawnSync('bash', ['-c', 'hash debootstrap ip micromamba']).status !== 0)
    return 'it needs micromamba and the Debian packages debootstrap and iproute2';
  if (!readFileSync('/proc/self/cgroup', 'utf8').includes(':memory:'))
    return 'it needs cgroup v1: boot with systemd.unified_cgroup_hierarchy=0 and systemd 255 or older, as in Debian 12';
  const probe = 'ip link add type bridge && ip link add type veth && ls /proc/sys/net/bridge';
  const { status, stderr, error } = spawnSync('bash', [ISOLATE, 'sh', '-c', probe], { env });
  return status === 0 ? '' : `it needs cgroups, namespaces and br_netfilter: ${String(error ?? stderr).trim()}`;
}

/** @param mounts the directories that the machine can read, by their names in /mnt */
export async function bootMachine(disk: string, debianRoot: string, mounts: Record<string, string>): Promise<Machine> {
  const directories = Object.entries({ ...mounts, test: import.meta.dirname }).map((entry) => entry.join('='));
  const boot = ['bash', join(import.meta.dirname, 'machine/boot.sh'), disk, debianRoot, ...directories];
  // Detached, so that Ctrl-C does not interrupt the cleanup. The machine stops when this process exits.
  const supervisor = spawn('bash', [ISOLATE, ...boot], { env, detached: true });
  const ended = outputOf(supervisor);
  const pid = Number(String(await Promise.race([once(supervisor.stdout, 'data'), ended])));
  return {
    pid,
    async stop() {
      supervisor.stdin.end();
      await ended;
    },
  };
}

export function startOnMachine(pid: number, script: string): ChildProcessWithoutNullStreams {
  const namespaces = [`--target=${pid}`, '--mount', '--uts', '--ipc', '--net', '--pid', '--cgroup'];
  return spawn('nsenter', [...namespaces, 'bash', '--norc', '-c', `${PREAMBLE}\n${script}`], { env });
}

/** Returns standard output and standard error, and rejects with both if the script fails. */
export function runOnMachine(pid: number, script: string, input?: string): Promise<string> {
  const child = startOnMachine(pid, script);
  child.stdin.end(input);
  return outputOf(child);
}
