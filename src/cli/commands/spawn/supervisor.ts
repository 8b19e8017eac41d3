import type { ChildProcess } from 'node:child_process';
import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import {
  applyNodeMessage,
  INITIAL_NODE_STATE,
  type ReportedNodeState,
  type SpawnerCommand,
} from '../../../node/messages.ts';

/**
 * Keeps one node's process running, restarting it with exponential backoff. A node that was removed from the cluster,
 * or that refuses to expose or overlook data, is not restarted.
 *
 *   fork → running → exited → backoff → fork …
 *                  ↘ stop command → exited, or SIGKILL after a timeout
 */

/** Short enough that a crash is barely noticeable, long enough for the ports and the lock to be released. */
const RESTART_DELAY_MS_MIN = 250;
/** Balances the cost of a crash-looping node against how long an operator waits for a restart after a fix. */
const RESTART_DELAY_MS_MAX = 15_000;
/** A node that ran for this long counts as stable, and its next crash resets the backoff. */
const STABLE_UPTIME_MS = 30_000;
/**
 * Consecutive failures after which a node that never opened its ports is considered unable to start. The backoff delays
 * add up to more than the 5 s that a previous process may take to release the ports and the data directory.
 */
const START_FAILURES_MAX = 6;
/** Longer than a node's own shutdown timeout, shorter than the 10 s grace period of container runtimes. */
const SHUTDOWN_TIMEOUT_MS = 8_000;

/** Returns the backoff delay after `failures` consecutive exits, counting from 1. */
export function restartDelayMs(failures: number): number {
  return Math.min(RESTART_DELAY_MS_MAX, RESTART_DELAY_MS_MIN * 2 ** (failures - 1));
}

/** A node's id, or the archiver, which is supervised like a node. */
export type ChildId = number | 'archiver';

export function childName(id: ChildId): string {
  return id === 'archiver' ? id : `node ${id}`;
}

/** The field that identifies a child process in log lines. */
export function childFields(id: ChildId): object {
  return id === 'archiver' ? { process: id } : { node: id };
}

export interface SupervisorOptions {
  readonly nodeId: ChildId;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly fork: () => ChildProcess;
  /** Called whenever the supervisor's observable state may have changed. */
  onChange(): void;
}

/** `waiting`: the node's ports are open, but it is waiting for a quorum or catching up. */
type NodeState = 'starting' | 'waiting' | 'serving' | 'down' | 'removed';

export class Supervisor {
  readonly #options: SupervisorOptions;
  #child: ChildProcess | undefined;
  #startedAtMs = 0;
  #consecutiveFailures = 0;
  #reportedState = INITIAL_NODE_STATE;
  #hasListened = false;
  #hasRefused = false;
  #isStopping = false;
  #cancelRestart = () => {};
  /** Set by `stop`, and called when the process has exited. */
  #onStopped = (_clean: boolean) => {};

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  get state(): NodeState {
    const { isListening, isServing, isRemoved, fatal } = this.#reportedState;
    if (isRemoved) return 'removed';
    if (this.#child === undefined || fatal !== null) return 'down';
    if (!isListening) return 'starting';
    return isServing ? 'serving' : 'waiting';
  }

  /** Undefined while no process is running. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get skipsHttpPort(): boolean {
    return this.#reportedState.skipsHttpPort;
  }

  get voters(): readonly number[] {
    return this.#reportedState.voters;
  }

  get members(): readonly number[] {
    return this.#reportedState.members;
  }

  /** The leader and term as reported by this node. The leader is 0 if there is none. */
  get leadership(): Pick<ReportedNodeState, 'leader' | 'term'> {
    return this.#reportedState;
  }

  start(): void {
    const { nodeId, clock, logger, fork } = this.#options;
    this.#startedAtMs = clock.monotonicMs();
    this.#reportedState = INITIAL_NODE_STATE;
    let child: ChildProcess;
    try {
      child = fork();
    } catch (err) {
      // Node.js emits some errors, but throws others, such as ENOMEM. Neither may take the other nodes down.
      this.#handleExit(undefined, false, { err }, 'could not be started');
      return;
    }
    this.#child = child;
    child.on('message', (message) => this.#handleMessage(message));
    child.on('error', (err) => {
      if (child.pid === undefined) this.#handleExit(child, false, { err }, 'could not be started');
      else logger.error({ ...childFields(nodeId), err }, `communication with ${childName(nodeId)} failed`);
    });
    child.once('exit', (code, signal) => {
      const { fatal } = this.#reportedState;
      const exitFields = { ...(signal === null ? { exitCode: code } : { signal }), ...(fatal && { code: fatal.code }) };
      // A node handles both signals once it has loaded. If one kills it earlier, there was no work to lose.
      const clean = code === 0 || signal === 'SIGTERM' || signal === 'SIGINT';
      void drainOutput(child).then(() => this.#handleExit(child, clean, exitFields, 'exited'));
    });
    logger.info({ ...childFields(nodeId), nodePid: child.pid }, `${childName(nodeId)} started`);
  }

  get cannotStart(): boolean {
    return this.#hasRefused || (!this.#hasListened && this.#consecutiveFailures >= START_FAILURES_MAX);
  }

  /** Tells the node to reload its passwords and certificates. A node that is down reads them when it restarts. */
  reload(): void {
    this.#send('reload');
  }

  /** From now on, an exit is expected. */
  disableRestart(): void {
    this.#isStopping = true;
    this.#cancelRestart();
  }

  /** Asks the process to stop, and kills it after a timeout. Resolves on exit, to false if it was killed or failed. */
  async stop(): Promise<boolean> {
    const { nodeId, clock, logger } = this.#options;
    this.disableRestart();
    const child = this.#child;
    if (child === undefined) return true;
    const exited = new Promise<boolean>((resolve) => {
      this.#onStopped = resolve;
    });
    this.#send('stop');
    const cancelKill = clock.after(SHUTDOWN_TIMEOUT_MS, () => {
      logger.error(
        { ...childFields(nodeId), stopMsMax: SHUTDOWN_TIMEOUT_MS },
        `${childName(nodeId)} did not stop in time; killing it`,
      );
      child.kill('SIGKILL');
    });
    const clean = await exited;
    cancelKill();
    return clean;
  }

  /** Sends SIGKILL immediately. */
  kill(): void {
    this.disableRestart();
    this.#child?.kill('SIGKILL');
  }

  #send(command: SpawnerCommand): void {
    // Sending fails only if the process is exiting, which its `exit` event reports.
    if (this.#child?.connected) this.#child.send(command, () => {});
  }

  #handleMessage(message: unknown): void {
    this.#reportedState = applyNodeMessage(this.#reportedState, message);
    this.#hasListened ||= this.#reportedState.isListening;
    this.#options.onChange();
  }

  /** A child process may emit both `error` and `exit`. Only the first is handled. */
  #handleExit(child: ChildProcess | undefined, clean: boolean, exitFields: object, outcome: string): void {
    if (child !== this.#child) return;
    const { nodeId, logger, onChange } = this.#options;
    const { isRemoved, fatal } = this.#reportedState;
    this.#child = undefined;
    this.#hasRefused = fatal?.isFinal === true;
    this.#reportedState = { ...INITIAL_NODE_STATE, isRemoved };
    if (this.#isStopping) this.#onStopped(clean);
    else if (isRemoved && clean)
      logger.info(childFields(nodeId), `${childName(nodeId)} was removed from the cluster; not restarting it`);
    else if (this.#hasRefused)
      logger.error(
        childFields(nodeId),
        `${childName(nodeId)} refuses to start; correct the configuration, and restart the cluster`,
      );
    else this.#restartLater(exitFields, outcome);
    onChange();
  }

  #restartLater(exitFields: object, outcome: string): void {
    const { nodeId, clock, logger } = this.#options;
    const wasStable = clock.monotonicMs() - this.#startedAtMs >= STABLE_UPTIME_MS;
    this.#consecutiveFailures = wasStable ? 1 : this.#consecutiveFailures + 1;
    const delayMs = restartDelayMs(this.#consecutiveFailures);
    logger.warn(
      { ...childFields(nodeId), ...exitFields, delayMs },
      `${childName(nodeId)} ${outcome}; restarting in ${delayMs} ms`,
    );
    this.#cancelRestart = clock.after(delayMs, () => this.start());
  }
}

/**
 * Resolves once all output of an exited process has been read. The child's own `close` event is unsuitable because it
 * also waits for the IPC channel.
 */
async function drainOutput({ stdout, stderr }: ChildProcess): Promise<void> {
  for (const stream of [stdout, stderr])
    if (stream !== null && !stream.closed) await new Promise((closed) => stream.once('close', closed));
}
