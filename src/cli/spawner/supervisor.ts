import type { ChildProcess } from 'node:child_process';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { NO_NEWS, type NodeNews, withMessage } from '../../node/messages.ts';

/**
 * Keeps one node's process running until told to stop.
 *
 *   fork → running → ended → wait, twice as long each time → fork …
 *                  ↘ stop: SIGTERM → ended, or SIGKILL after a while
 *
 * A node that the cluster has removed is not restarted.
 */

/** Soon enough that a crash is hardly noticed, late enough that a port and a lock are free again. */
const RESTART_DELAY_MS_MIN = 250;
/** It bounds the cost of a node that can't start, and how long an operator waits after a repair. */
const RESTART_DELAY_MS_MAX = 15_000;
/** A node that ran this long was well: its next crash is a first one. */
const STABLE_MS = 30_000;
/**
 * Failures in a row after which a node that has never listened counts as one that cannot start. The pauses between them
 * are longer than the 5 s within which a process that is stopping releases the ports and the data directory.
 */
const START_FAILURES_MAX = 6;
/** Above a node's own bound for its stop, below the 10 s that container runtimes grant the spawner. */
const STOP_MS_MAX = 8_000;

/** `failures` counts the ends in a row, from 1. */
export function restartDelayMs(failures: number): number {
  return Math.min(RESTART_DELAY_MS_MAX, RESTART_DELAY_MS_MIN * 2 ** (failures - 1));
}

export interface SupervisorOptions {
  readonly nodeId: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly fork: () => ChildProcess;
  /** After each change of what the supervisor shows. */
  onChange(): void;
}

/** `waiting`: its ports are open, and it waits for a quorum or catches up. */
type NodeState = 'starting' | 'waiting' | 'serving' | 'down' | 'removed';

export class Supervisor {
  readonly #options: SupervisorOptions;
  #child: ChildProcess | undefined;
  #startedAtMs = 0;
  #failures = 0;
  #status = NO_NEWS;
  #hasListened = false;
  #stopping = false;
  #cancelRestart = () => {};
  /** Set by stop(), called when the process has ended. */
  #onStopped = (_clean: boolean) => {};

  constructor(options: SupervisorOptions) {
    this.#options = options;
  }

  get state(): NodeState {
    const { isListening, isServing, isRemoved, fatal } = this.#status;
    if (isRemoved) return 'removed';
    if (this.#child === undefined || fatal !== null) return 'down';
    if (!isListening) return 'starting';
    return isServing ? 'serving' : 'waiting';
  }

  /** Which node leads in which term, as this one says; 0 for none. */
  get leadership(): Pick<NodeNews, 'leader' | 'term'> {
    return this.#status;
  }

  start(): void {
    const { nodeId, clock, logger, fork } = this.#options;
    this.#startedAtMs = clock.monotonicMs();
    this.#status = NO_NEWS;
    const child = fork();
    this.#child = child;
    child.on('message', (message) => this.#handleMessage(message));
    child.on('error', (err) => {
      if (child.pid === undefined) this.#handleExit(child, false, { err }, 'could not be started');
      else logger.error({ node: nodeId, err }, `communication with node ${nodeId} failed`);
    });
    child.once('exit', (code, signal) => {
      const { fatal } = this.#status;
      const exitFields = { ...(signal === null ? { exitCode: code } : { signal }), ...(fatal && { code: fatal.code }) };
      // A node handles both signals once it has loaded. Before that it has no work to finish.
      const clean = code === 0 || signal === 'SIGTERM' || signal === 'SIGINT';
      void drainOutput(child).then(() => this.#handleExit(child, clean, exitFields, 'ended'));
    });
    logger.info({ node: nodeId, nodePid: child.pid }, `node ${nodeId} started`);
  }

  get cannotStart(): boolean {
    return !this.#hasListened && this.#failures >= START_FAILURES_MAX;
  }

  /** Has the node read its passwords and certificates again. One that is down will when it starts. */
  reload(): void {
    this.#child?.kill('SIGHUP');
  }

  /** SIGTERM, then SIGKILL after a while. Resolves when the process has ended: false if it was killed or failed. */
  async stop(): Promise<boolean> {
    const { nodeId, clock, logger } = this.#options;
    this.#stopping = true;
    this.#cancelRestart();
    const child = this.#child;
    if (child === undefined) return true;
    const exited = new Promise<boolean>((resolve) => {
      this.#onStopped = resolve;
    });
    child.kill('SIGTERM');
    const cancelKill = clock.after(STOP_MS_MAX, () => {
      logger.error({ node: nodeId, stopMsMax: STOP_MS_MAX }, `node ${nodeId} did not stop in time; killing it`);
      child.kill('SIGKILL');
    });
    const clean = await exited;
    cancelKill();
    return clean;
  }

  /** SIGKILL at once. */
  kill(): void {
    this.#stopping = true;
    this.#cancelRestart();
    this.#child?.kill('SIGKILL');
  }

  #handleMessage(message: unknown): void {
    this.#status = withMessage(this.#status, message);
    this.#hasListened ||= this.#status.isListening;
    this.#options.onChange();
  }

  /** A process may report its end twice, as an error and as an exit: the first counts. */
  #handleExit(child: ChildProcess, clean: boolean, exitFields: object, outcome: string): void {
    if (child !== this.#child) return;
    const { nodeId, logger, onChange } = this.#options;
    const { isRemoved } = this.#status;
    this.#child = undefined;
    this.#status = { ...NO_NEWS, isRemoved };
    if (this.#stopping) this.#onStopped(clean);
    else if (isRemoved && clean)
      logger.info({ node: nodeId }, `node ${nodeId} was removed from the cluster; not restarting it`);
    else this.#restartLater(exitFields, outcome);
    onChange();
  }

  #restartLater(exitFields: object, outcome: string): void {
    const { nodeId, clock, logger } = this.#options;
    const wasStable = clock.monotonicMs() - this.#startedAtMs >= STABLE_MS;
    this.#failures = wasStable ? 1 : this.#failures + 1;
    const delayMs = restartDelayMs(this.#failures);
    logger.warn({ node: nodeId, ...exitFields, delayMs }, `node ${nodeId} ${outcome}; restarting in ${delayMs} ms`);
    this.#cancelRestart = clock.after(delayMs, () => this.start());
  }
}

/**
 * Resolves when all that an ended process printed has been read. (`close` of the process itself also waits for IPC.)
 */
async function drainOutput({ stdout, stderr }: ChildProcess): Promise<void> {
  for (const stream of [stdout, stderr])
    if (stream !== null && !stream.closed) await new Promise((closed) => stream.once('close', closed));
}
