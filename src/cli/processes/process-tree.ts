import { setTimeout as sleep } from 'node:timers/promises';
import { listProcesses, type ProcessEntry } from './process-table.ts';

/**
 * Finds and stops a command and everything that it has started.
 *
 * A process group is not enough. Node.js can create one only with a new session, which loses the terminal, and programs
 * such as `timeout` leave their group. So a process belongs to the tree if its parent does, if it is in the command's
 * session, or if it has inherited the tree's id in a variable, which also identifies orphans.
 */

export interface TreeIdentity {
  readonly id: string;
  /** When the supervising process started. Older processes cannot be members, and are not inspected. */
  readonly notBefore: number;
  /** Absent until the command has been started. */
  readonly root?: { readonly pid: number; readonly startedAt: number | undefined };
}

/** Lists the ids of all enclosing trees, so that an outer `raftkv lock` also finds the command of an inner one. */
export const TREE_VARIABLE = 'RAFTKV_RUN_IDS';
/** The time from SIGTERM to SIGKILL when the lock may already have another holder. */
export const URGENT_GRACE_MS = 1_000;
/** Only direct children report their exit. This bounds the delay until a lock is released. */
const POLL_INTERVAL_MS = 50;

/** Unlike `performance.now`, this is the same monotonic clock in every process. */
export function machineTimeMs(): number {
  return Number(process.hrtime.bigint() / 1_000_000n);
}

/** In machine time. Either may be moved forward while `stop` runs. */
export interface StopSchedule {
  terminateAtMs: number;
  killAtMs: number;
}

type Member = Pick<ProcessEntry, 'pid' | 'isInForeground'>;

export class ProcessTree {
  readonly #identity: TreeIdentity;
  /** The start times of the members so far, which remain members after their parents have exited. */
  readonly #known = new Map<number, number | undefined>();

  constructor(identity: TreeIdentity) {
    this.#identity = identity;
    if (identity.root) this.#known.set(identity.root.pid, identity.root.startedAt);
  }

  /** Oldest first: a shell whose child is killed before it would run its next line. */
  members(): Member[] {
    const { id, notBefore, root } = this.#identity;
    const table = listProcesses();
    if (table.length === 0) return root && send(root.pid, 0) ? [{ pid: root.pid, isInForeground: true }] : [];
    const recent = table.filter(({ startedAt }) => startedAt >= notBefore);
    const isPidReused = recent.some(({ pid, startedAt }) => pid === root?.pid && startedAt !== root.startedAt);
    const members = new Set(
      recent.filter(
        ({ pid, startedAt, leaderPid, readEnvironment }) =>
          this.#known.get(pid) === startedAt ||
          (leaderPid === root?.pid && !isPidReused) ||
          readEnvironment().includes(id),
      ),
    );
    for (const { pid, startedAt } of members) {
      this.#known.set(pid, startedAt);
      for (const entry of recent) if (entry.parentPid === pid) members.add(entry);
    }
    return [...members].sort((a, b) => a.startedAt - b.startedAt || a.pid - b.pid);
  }

  /** Skips the processes that Ctrl-C has already reached, because many programs abort their cleanup at a second one. */
  interrupt(): void {
    for (const { pid, isInForeground } of this.members()) if (!isInForeground) send(pid, 'SIGINT');
  }

  /**
   * Sends SIGTERM and SIGKILL as scheduled, and resolves once no member is left.
   * @param onUnkillable called once for each process that this user may not signal
   */
  async stop(schedule: Readonly<StopSchedule>, onUnkillable?: (pid: number) => void): Promise<void> {
    let terminated = new Set<number>();
    const unkillable = new Set<number>();
    for (let pids = this.#remainingPids(); pids.length > 0; pids = this.#remainingPids()) {
      if (machineTimeMs() >= schedule.killAtMs) {
        for (const pid of pids.filter((each) => send(each, 'SIGKILL') === 'denied' && !unkillable.has(each))) {
          unkillable.add(pid);
          onUnkillable?.(pid);
        }
      } else if (machineTimeMs() >= schedule.terminateAtMs && !pids.some((pid) => terminated.has(pid))) {
        // New processes are spared while a signaled one remains, because they may be doing its cleanup.
        terminated = new Set(pids);
        for (const pid of pids) send(pid, 'SIGTERM');
      }
      const untilKillMs = schedule.killAtMs - machineTimeMs();
      await sleep(untilKillMs > 0 ? Math.min(untilKillMs, POLL_INTERVAL_MS) : POLL_INTERVAL_MS);
    }
  }

  /** A listing is not atomic, and misses the child of a process that forks and exits during it, as a daemon does. */
  #remainingPids(): number[] {
    const members = this.members();
    return (members.length > 0 ? members : this.members()).map(({ pid }) => pid);
  }
}

/** Returns null if the process is gone. */
function send(pid: number, signal: NodeJS.Signals | 0): 'sent' | 'denied' | null {
  try {
    process.kill(pid, signal);
    return 'sent';
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM' ? 'denied' : null;
  }
}
