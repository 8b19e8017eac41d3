import { type ChildProcessWithoutNullStreams, execFileSync, spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { NAMESPACES } from '../support/namespaces.ts';
import { outputOf } from './output.ts';

/**
 * Debian hosts with systemd, sshd and sudo, as systemd-nspawn containers on a private network that has no way out.
 * Commands run as the unprivileged user `ada`. The disks are in memory, so a crash loses no unsynced data.
 */

const UNSHARE_OPTIONS = [...NAMESPACES, '--cgroup'];
const env = { PATH: '/usr/sbin:/usr/bin:/sbin:/bin' };
/** A boot takes seconds on an idle machine. */
const BOOT_MS_MAX = 180_000;
const BOOT_POLL_MS = 500;
const JOURNAL_LINES_SHOWN = 15;

/** Returns an empty string if hosts can be started here. */
export function hostsSkipReason(): string {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'it needs root on Linux';
  if (/^NoNewPrivs:\s+1/m.test(readFileSync('/proc/self/status', 'utf8'))) return 'no_new_privs rules out sudo';
  if (spawnSync('bash', ['-c', 'hash debootstrap systemd-nspawn ip'], { env }).status !== 0)
    return 'it needs the Debian packages debootstrap, systemd-container and iproute2';
  if (ownCgroup() === '') return 'it needs a writable cgroup2 hierarchy';
  const probe = 'ip link add type bridge && ip link add type veth';
  const { status, stderr, error } = spawnSync('unshare', [...UNSHARE_OPTIONS, 'sh', '-c', probe], { env });
  return status === 0 ? '' : String(error ?? stderr).trim();
}

function ownCgroup(): string {
  const mount = /^\S+ (\S+) cgroup2 rw/m.exec(readFileSync('/proc/mounts', 'utf8'))?.[1];
  const path = /^0::(.+)/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
  return mount === undefined || path === undefined ? '' : join(mount, path);
}

export class Hosts {
  readonly #names: readonly string[];
  readonly #cgroup = mkdtempSync(join(ownCgroup(), 'raftkv-hosts-'));
  readonly #supervisor: ChildProcessWithoutNullStreams;
  readonly #ended: Promise<string>;

  constructor(debianRoot: string, names: readonly string[]) {
    const npm = join(realpathSync(execFileSync('sh', ['-c', 'command -v npm'], { encoding: 'utf8' }).trim()), '../..');
    const boot = ['bash', join(import.meta.dirname, 'boot.sh'), debianRoot, process.execPath, npm, ...names];
    const inCgroup = ['-c', 'echo 0 >"$0/cgroup.procs" && exec "$@"', this.#cgroup];
    this.#names = names;
    this.#supervisor = spawn('sh', [...inCgroup, 'unshare', ...UNSHARE_OPTIONS, ...boot], { env });
    this.#ended = outputOf(this.#supervisor).catch(String);
  }

  async booted(): Promise<void> {
    for (const host of this.#names) await this.#untilBooted(host);
  }

  start(host: string, script: string): ChildProcessWithoutNullStreams {
    const namespaces = [`--target=${this.#initPid(host)}`, '--mount', '--uts', '--ipc', '--net', '--pid'];
    return spawn('nsenter', [...namespaces, 'runuser', '-l', 'ada', '-c', `set -eo pipefail\n${script}`], { env });
  }

  /** Returns standard output and standard error, and rejects with both if the script fails. */
  async run(host: string, script: string, input?: string | Buffer): Promise<string> {
    const child = this.start(host, script);
    child.stdin.end(input);
    return outputOf(child);
  }

  async reboot(host: string): Promise<void> {
    const pid = this.#initPid(host);
    // The shutdown may kill the command. If it had no effect, the wait fails.
    await this.run(host, 'sudo systemctl reboot').catch(String);
    await this.#untilBooted(host, pid);
  }

  /** Kills all of the host's processes at once, and boots it again. */
  async crash(host: string): Promise<void> {
    const pid = this.#initPid(host);
    process.kill(pid, 'SIGKILL');
    await this.#untilBooted(host, pid);
  }

  /** Replaces the host with a blank one that has the same name and address, but another SSH key. */
  async reimage(host: string): Promise<void> {
    await this.run(host, 'sudo rm /keep-disk');
    await this.crash(host);
  }

  async printJournals(): Promise<void> {
    const script = `sudo journalctl --unit 'raftkv*' --lines ${JOURNAL_LINES_SHOWN} --output cat`;
    for (const host of this.#names) console.error(`== ${host}\n${await this.run(host, script).catch(() => '')}`);
  }

  async stop(): Promise<void> {
    this.#supervisor.stdin.end();
    await this.#ended;
    execFileSync('find', [this.#cgroup, '-depth', '-type', 'd', '-delete']);
  }

  /** Returns the id that the host's PID 1 has in this process's namespace. Throws if the host is down. */
  #initPid(host: string): number {
    const pids = readFileSync(join(this.#cgroup, host, 'payload/init.scope/cgroup.procs'), 'utf8').match(/\d+/g);
    // systemd's children are in this cgroup too, until they have moved to their units.
    const init = pids?.find((pid) => /^NSpid:.*\t1$/m.test(readFileSync(`/proc/${pid}/status`, 'utf8')));
    if (init === undefined) throw new Error(`${host} is down`);
    return Number(init);
  }

  async #untilBooted(host: string, previousPid?: number): Promise<void> {
    const isUp = async () => {
      if (this.#initPid(host) === previousPid) return false;
      await this.run(host, 'grep -q host0 /proc/net/route; test ! -e /run/nologin; systemctl is-active ssh');
      return true;
    };
    const deadlineMs = performance.now() + BOOT_MS_MAX;
    while (!(await isUp().catch(() => false))) {
      if (this.#supervisor.exitCode !== null || performance.now() > deadlineMs) {
        this.#supervisor.stdin.end();
        throw new Error(`${host} did not boot:\n${await this.#ended}`);
      }
      await setTimeout(BOOT_POLL_MS);
    }
  }
}
