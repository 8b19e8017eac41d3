import { setTimeout as sleep } from 'node:timers/promises';
import { FILE_MARK_DESCRIPTOR } from './process-marks.ts';
import { isHidden, listProcesses, mayHideProcesses, type ProcessEntry, readDescriptorTarget } from './process-table.ts';

/**
 * Finds and stops a command and everything that it has started.
 *
 * A process group is not enough. Node.js can create one only with a new session, which loses the terminal, and programs
 * such as `timeout` leave their group. So a process belongs to the tree if its parent does, if it is in the command's
 * session, or if it has inherited the tree's variable or its marks, which also identify orphans.
 */

export interface TreeIdentity {
  readonly id: string;
  /** See `ProcessMarks.target`. */
  readonly mark: string | undefined;
  /** When the supervising process started. Older processes cannot be members, and are not inspected. */
  readonly notBefore: number;
  /** Absent until the command has been started. */
  readonly rootPid?: number;
  /** The members when last listed, which remain members after their parents have exited. */
  readonly known: readonly KnownProcess[];
}

/** `startedAt` is null if the process table does not show the process. */
type KnownProcess = readonly [pid: number, startedAt: number | null];

/** How a command is asked to stop. */
export interface StopMethod {
  readonly signal: NodeJS.Signals;
  /** With `main`, a process is signaled only after its parent has exited, so that a server can stop its own workers. */
  readonly order: 'all' | 'main';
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

/** A negative `pid` stands for the hidden processes of a group. */
export interface Member extends Pick<ProcessEntry, 'pid' | 'isInForeground'>, Partial<Pick<ProcessEntry, 'parentPid'>> {
  /** Absent if the process is hidden. */
  readonly name?: string;
}

export interface StopListener {
  onSignaled?(member: Member): void;
  /** Called once for each process that this user may not signal. */
  onUnkillable?(member: Member): void;
}

export class ProcessTree {
  #identity: TreeIdentity;
  readonly #method: StopMethod;

  constructor(identity: TreeIdentity, method: StopMethod) {
    this.#identity = identity;
    this.#method = method;
  }

  /** Includes what `members` has found. */
  get identity(): TreeIdentity {
    return this.#identity;
  }

  /** Oldest first: a shell whose child is killed before it would run its next line. */
  members(): Member[] {
    const { known, rootPid } = this.#identity;
    const visible = this.#findVisible();
    const hidden = known.filter(([pid]) => isHidden(pid) && send(pid, 0));
    const stillKnown = [...hidden, ...visible.map(({ pid, startedAt }): KnownProcess => [pid, startedAt])];
    this.#identity = { ...this.#identity, known: stillKnown };
    // Signaling a group that has visible processes would signal those twice.
    const mayHaveGroup = mayHideProcesses() && !visible.some(({ leaderPid }) => leaderPid === rootPid);
    const hasGroup = rootPid !== undefined && mayHaveGroup && send(-rootPid, 0);
    return [
      ...hidden.map(([pid]) => ({ pid, isInForeground: !hasGroup })),
      ...(hasGroup ? [{ pid: -rootPid, parentPid: rootPid, isInForeground: false }] : []),
      ...visible,
    ];
  }

  /** Skips the processes that Ctrl-C has already reached, because many programs abort their cleanup at a second one. */
  forward(signal: 'SIGINT' | 'SIGQUIT'): Member[] {
    const members = this.#firstToStop(this.members()).filter((each) => signal !== 'SIGINT' || !each.isInForeground);
    for (const { pid } of members) send(pid, signal);
    return members;
  }

  /** Sends the stop signal and SIGKILL as scheduled, and resolves once no member is left. */
  async stop(schedule: Readonly<StopSchedule>, listener: StopListener = {}): Promise<void> {
    let terminated = new Set<number>();
    const killResults = new Map<number, SendResult>();
    const signal = (member: Member, name: NodeJS.Signals) => {
      listener.onSignaled?.(member);
      return send(member.pid, name);
    };
    // A hidden process cannot be told from its zombie, which nobody may ever reap.
    const remaining = () =>
      this.#remainingMembers().filter(({ pid, name }) => name !== undefined || killResults.get(pid) !== 'sent');
    for (let members = remaining(); members.length > 0; members = remaining()) {
      if (machineTimeMs() >= schedule.killAtMs) {
        for (const member of members) {
          const result = signal(member, 'SIGKILL');
          if (result === 'denied' && !killResults.has(member.pid)) listener.onUnkillable?.(member);
          killResults.set(member.pid, result);
        }
      } else if (machineTimeMs() >= schedule.terminateAtMs && !members.some(({ pid }) => terminated.has(pid))) {
        // New processes are spared while a signaled one remains, because they may be doing its cleanup.
        const targets = this.#firstToStop(members);
        terminated = new Set(targets.map(({ pid }) => pid));
        for (const member of targets) signal(member, this.#method.signal);
      }
      const untilKillMs = schedule.killAtMs - machineTimeMs();
      await sleep(untilKillMs > 0 ? Math.min(untilKillMs, POLL_INTERVAL_MS) : POLL_INTERVAL_MS);
    }
  }

  /** A listing is not atomic, and misses the child of a process that forks and exits during it, as a daemon does. */
  #remainingMembers(): Member[] {
    const members = this.members();
    return members.length > 0 ? members : this.members();
  }

  #findVisible(): ProcessEntry[] {
    const { id, mark, notBefore, rootPid } = this.#identity;
    const known = new Map(this.#identity.known);
    const recent = listProcesses().filter(({ pid, startedAt }) => startedAt >= notBefore && pid !== process.pid);
    const isKnown = ({ pid, startedAt }: ProcessEntry) => known.has(pid) && (known.get(pid) ?? startedAt) === startedAt;
    const isPidReused = recent.some((entry) => entry.pid === rootPid && !isKnown(entry));
    const members = new Set(
      recent.filter(
        (entry) =>
          isKnown(entry) ||
          (known.has(entry.parentPid) && isHidden(entry.parentPid)) ||
          (entry.leaderPid === rootPid && !isPidReused) ||
          entry.readEnvironment().includes(id) ||
          (mark !== undefined && readDescriptorTarget(entry.pid, FILE_MARK_DESCRIPTOR) === mark),
      ),
    );
    for (const { pid } of members) for (const entry of recent) if (entry.parentPid === pid) members.add(entry);
    return [...members].sort((a, b) => a.startedAt - b.startedAt || a.pid - b.pid);
  }

  #firstToStop(members: readonly Member[]): readonly Member[] {
    const { rootPid } = this.#identity;
    const has = (pid: number | undefined) => members.some((member) => member.pid === pid);
    // A group includes its leader.
    if (this.#method.order === 'all') return members.filter(({ pid }) => pid !== rootPid || !has(-pid));
    return members.filter(({ pid, parentPid }) => (has(rootPid) ? pid === rootPid : !has(parentPid)));
  }
}

type SendResult = 'sent' | 'denied' | null;

/** Returns null if the process is gone. */
export function send(pid: number, signal: NodeJS.Signals | 0): SendResult {
  try {
    process.kill(pid, signal);
    return 'sent';
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EPERM' ? 'denied' : null;
  }
}
