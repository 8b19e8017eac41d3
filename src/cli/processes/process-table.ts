import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { thisPlatform } from '../../base/platform.ts';

/** Lists the running processes: from /proc on Linux, and from `ps` on other Unix systems. */

export interface ProcessEntry {
  readonly pid: number;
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
const HAS_PROC = thisPlatform.processInfoSource === 'proc' && existsSync('/proc/self/stat');

/** Omits zombies, which nobody may ever reap in a container. Empty where processes cannot be listed, as on Windows. */
export function listProcesses(): ProcessEntry[] {
  if (!HAS_PROC) return thisPlatform.canSendSignals ? listWithPs() : [];
  return readdirSync('/proc').flatMap((name) => (/^\d+$/.test(name) ? (readFromProc(Number(name)) ?? []) : []));
}

export function findProcess(pid: number): ProcessEntry | undefined {
  return HAS_PROC ? readFromProc(pid) : listProcesses().find((entry) => entry.pid === pid);
}

function readFromProc(pid: number): ProcessEntry | undefined {
  const stat = readProcFile(pid, 'stat');
  // The name may contain spaces and parentheses.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  // A process also appears as a zombie if only its main thread has exited.
  if (stat === '' || (fields[STAT.state] === 'Z' && Number(fields[STAT.threads]) <= 1)) return undefined;
  return {
    pid,
    parentPid: Number(fields[STAT.parent]),
    leaderPid: Number(fields[STAT.session]),
    startedAt: Number(fields[STAT.start]),
    isInForeground: fields[STAT.group] === fields[STAT.foregroundGroup],
    readEnvironment: () => readProcFile(pid, 'environ'),
  };
}

function readProcFile(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'latin1');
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
  const rows = [...(stdout ?? '').matchAll(/^ *(\d+) +(\d+) +(\d+) +([^Z ]\S*) +(.+?:\d\d \d{4}) (.*)$/gm)];
  return rows.map(([, pid, parent, group, state = '', start, command = '']) => ({
    pid: Number(pid),
    parentPid: Number(parent),
    leaderPid: Number(group),
    startedAt: Date.parse(`${start} UTC`),
    isInForeground: state.includes('+'),
    readEnvironment: () => command,
  }));
}
