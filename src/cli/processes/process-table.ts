import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { basename } from 'node:path';
import { thisPlatform } from '../../base/platform.ts';

/** Lists the running processes: from /proc on Linux, and from `ps` on other Unix systems. */

export interface ProcessEntry {
  readonly pid: number;
  readonly name: string;
  readonly parentPid: number;
  /** The session on Linux, and elsewhere the process group. */
  readonly leaderPid: number;
  /** Comparable only between entries. It tells a process from a later one with the same pid. */
  readonly startedAt: number;
  /** Whether Ctrl-C in its terminal signals it. */
  readonly isInForeground: boolean;
  /** The variables with which it was started; empty if they are not readable. */
  readEnvironment(): string;
}

/** Enough for the environments of thousands of processes. */
const PS_OUTPUT_BYTES_MAX = 256 * 1024 * 1024;
/** Indexes into /proc/PID/stat, counted from the field after the name. */
const STAT = { state: 0, parent: 1, group: 2, session: 3, foregroundGroup: 5, threads: 17, start: 19 } as const;
const SOURCE = findSource();

function findSource(): 'proc' | 'ps' | 'none' {
  if (thisPlatform.processInfoSource !== 'proc') return thisPlatform.canSendSignals ? 'ps' : 'none';
  // The /proc of another PID namespace, as under `unshare --pid`, has other pids than those that signals take.
  return readLink('/proc/self') === `${process.pid}` ? 'proc' : 'none';
}

/** Omits zombies, which nobody may ever reap in a container. Empty where processes cannot be listed, as on Windows. */
export function listProcesses(): ProcessEntry[] {
  if (SOURCE !== 'proc') return SOURCE === 'ps' ? listWithPs() : [];
  return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (readFromProc(Number(name)) ?? []) : []));
}

export function findProcess(pid: number): ProcessEntry | undefined {
  return SOURCE === 'proc' ? readFromProc(pid) : listProcesses().find((entry) => entry.pid === pid);
}

/** With `hidepid` (systemd's ProtectProc), /proc hides even a user's own processes if they have capabilities. */
export function mayHideProcesses(): boolean {
  if (SOURCE !== 'proc') return SOURCE === 'none';
  return / \/proc .*hidepid=(?!0|off)/.test(readProcFile('self', 'mountinfo'));
}

/** Whether the table would omit this process, should it exist. */
export function isHidden(pid: number): boolean {
  return SOURCE === 'none' || (SOURCE === 'proc' && readProcFile(pid, 'stat') === '');
}

/** The path of a process's open file. Empty if there is none, or it is not readable. */
export function readDescriptorTarget(pid: number | 'self', descriptor: number): string {
  return readLink(`/proc/${pid}/fd/${descriptor}`);
}

function readLink(path: string): string {
  try {
    return readlinkSync(path);
  } catch {
    return '';
  }
}

function readFromProc(pid: number): ProcessEntry | undefined {
  const stat = readProcFile(pid, 'stat');
  // The name may contain spaces and parentheses.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  // A process also appears as a zombie if only its main thread has exited.
  if (stat === '' || (fields[STAT.state] === 'Z' && Number(fields[STAT.threads]) <= 1)) return undefined;
  return {
    pid,
    name: stat.slice(stat.indexOf('(') + 1, stat.lastIndexOf(')')),
    parentPid: Number(fields[STAT.parent]),
    leaderPid: Number(fields[STAT.session]),
    startedAt: Number(fields[STAT.start]),
    isInForeground: fields[STAT.group] === fields[STAT.foregroundGroup],
    readEnvironment: () => readProcFile(pid, 'environ'),
  };
}

function readProcFile(pid: number | 'self', name: string): string {
  try {
    // With any other encoding, Node.js allocates a large buffer for each of these files, whose size is unknown.
    return readFileSync(`/proc/${pid}/${name}`, 'utf8');
  } catch {
    return '';
  }
}

export function listWithPs(): ProcessEntry[] {
  const columns = ['pid', 'ppid', 'pgid', 'stat', 'lstart', 'command'].flatMap((name) => ['-o', `${name}=`]);
  // `e` appends the environment to the command.
  const { stdout } = spawnSync('/bin/ps', ['axeww', ...columns], {
    encoding: 'latin1',
    env: { LC_ALL: 'C', TZ: 'UTC' },
    maxBuffer: PS_OUTPUT_BYTES_MAX,
  });
  // macOS pads the start time with spaces.
  const rows = [...(stdout ?? '').matchAll(/^ *(\d+) +(\d+) +(\d+) +([^Z ]\S*) +(.+?:\d\d \d{4}) +(.*)$/gm)];
  return rows.map(([, pid, parent, group, state = '', start, command = '']) => ({
    pid: Number(pid),
    name: basename(command.split(' ')[0] ?? ''),
    parentPid: Number(parent),
    leaderPid: Number(group),
    startedAt: Date.parse(`${start} UTC`),
    isInForeground: state.includes('+'),
    readEnvironment: () => command,
  }));
}
