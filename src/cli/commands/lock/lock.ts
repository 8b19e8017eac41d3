import { unlessAborted } from '../../../base/abort.ts';
import { previewValue, RaftkvError } from '../../../base/errors.ts';
import type { Client } from '../../../client/api.ts';
import { checkKey } from '../../../client/arguments.ts';
import type { Lock } from '../../../coordination/main.ts';
import { loadClientTarget, openClient, type TargetOptions } from '../../admin/client-target.ts';
import { type Supervision, supervise } from '../../processes/supervise.ts';
import { printWarning } from '../../terminal/command.ts';
import { UsageError } from '../../terminal/output.ts';
import { splitOffCommand } from '../../terminal/separator.ts';
import type { SignalOptions } from '../../terminal/signal-options.ts';
import { acquire } from './acquire.ts';
import type { LeaseGuard } from './lease-guard.ts';

/** `raftkv lock`: runs a command while holding a lock, and releases the lock once all of its processes are gone. */

/** All in seconds. */
export interface LockCommandOptions extends TargetOptions, SignalOptions {
  readonly ttl: number;
  readonly wait?: number;
  readonly killAfter: number;
  readonly keepLeftovers: boolean;
}

interface LockJob extends LockCommandOptions {
  readonly key: string;
  readonly argv: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
}

/** An outage of this length ends the wait. It outlasts a failover from a frozen leader. */
const TIMEOUT_MS = 10_000;
/** How long an outage may delay the exit. The lock then expires instead. */
const RELEASE_MS_MAX = 5_000;

/** Returns the command's exit code. @throws UsageError; CommandError; RaftkvError LOCK_LOST, NOT_DONE and others */
export async function lockCommand(key: string, rest: readonly string[], options: LockCommandOptions): Promise<number> {
  const argv = splitOffCommand(rest, 'lock', options.invocation);
  requireValidKey(key);
  return supervise(
    options,
    () => connect(key, options),
    (supervision, { client, environment }) =>
      runLocked(client, { ...options, key, argv, environment }, supervision).finally(() => client.close()),
  );
}

async function connect(
  key: string,
  options: TargetOptions,
): Promise<{ client: Client; environment: NodeJS.ProcessEnv }> {
  const target = await loadClientTarget(options);
  if (process.env['RAFTKV_LOCK_KEY'] === key)
    printWarning(`this command already runs under the lock ${previewValue(key)}, and locks are not reentrant`);
  const { client } = await openClient(target, { timeoutMs: TIMEOUT_MS, isOperator: false });
  return { client, environment: target.environment };
}

function requireValidKey(key: string): void {
  try {
    checkKey(key, '');
  } catch (error) {
    throw error instanceof RaftkvError ? new UsageError(error.message) : error;
  }
}

async function runLocked(client: Client, job: LockJob, { interrupted, createCommand }: Supervision): Promise<number> {
  const { key, argv, ttl: ttlSeconds, wait: waitSeconds } = job;
  const { held, guard } = await acquire(client, { key, ttlSeconds, waitSeconds, interrupted });
  const run = async () => {
    const environment = { ...job.environment, RAFTKV_LOCK_KEY: key, RAFTKV_LOCK_TOKEN: `${held.token}` };
    const graceMs = job.killAfter * 1000;
    const leftovers = job.keepLeftovers ? 'keep' : 'stop';
    const command = createCommand({ argv, environment, input: 'inherit', leftovers, graceMs });
    return { exitCode: await guard.run(command), wasKilled: command.wasKilled };
  };
  const { exitCode, wasKilled } = await run().finally(() => release(held, guard, job));
  if (guard.loss !== null) throw guard.loss;
  if (wasKilled) interrupted.throwIfAborted();
  return exitCode;
}

/** A failure must not change the exit code, or the caller would repeat finished work. */
async function release(held: Lock, guard: LeaseGuard, { key, ttl }: LockJob): Promise<void> {
  const released = unlessAborted(held.release(), AbortSignal.timeout(RELEASE_MS_MAX));
  // A lost lock is gone or about to expire, so its release is not worth waiting for.
  if (guard.loss !== null) return void released.catch(() => {});
  await released.catch(() =>
    printWarning(`the lock ${previewValue(key)} could not be released, and expires within ${ttl} s`),
  );
}
