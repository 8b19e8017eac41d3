import type { SignalOptions } from '../terminal/signal-options.ts';
import { installSupervisorHandlers, terminate } from '../terminal/signals.ts';
import { ChildCommand, type CommandSpec } from './child-command.ts';
import { Watchdog } from './watchdog.ts';

/** Ties users' commands to this process: they stop when it is asked to stop, and when it is killed. */

export interface Supervision {
  /** Aborted when this process is asked to stop. */
  readonly interrupted: AbortSignal;
  /** Call `run` on the result without delay, and let one command finish before creating the next. */
  createCommand(spec: CommandSpec): ChildCommand;
}

/**
 * Returns the exit code that `work` returns. If `work` throws the reason of `interrupted`, the process dies by the
 * signal that it received, because only that makes a calling shell script stop too.
 * @param prepare runs while the watchdog process starts. `work` gets its result once both are done.
 */
export async function supervise<Prepared>(
  options: SignalOptions,
  prepare: () => Promise<Prepared>,
  work: (supervision: Supervision, prepared: Prepared) => Promise<number>,
): Promise<number> {
  const watchdog = new Watchdog();
  const [, prepared] = await Promise.all([watchdog.start(), prepare()]).catch(async (error: unknown) => {
    await watchdog.close();
    throw error;
  });
  const interruption = new AbortController();
  let received: NodeJS.Signals = 'SIGTERM';
  let command: ChildCommand | undefined;
  const unwatch = installSupervisorHandlers(options.forwardSignal ?? [], {
    stop(_, signal) {
      received = signal;
      command?.stopFor(signal);
      interruption.abort();
    },
    repeat: () => command?.stop(0),
    forward: (signal) => command?.signalMainProcess(signal),
  });
  const createCommand = (spec: CommandSpec) => {
    interruption.signal.throwIfAborted();
    command = new ChildCommand(spec, options, watchdog);
    return command;
  };
  try {
    return await work({ interrupted: interruption.signal, createCommand }, prepared).finally(() => watchdog.close());
  } catch (error) {
    if (interruption.signal.aborted && error === interruption.signal.reason) terminate(received);
    throw error;
  } finally {
    unwatch();
  }
}
