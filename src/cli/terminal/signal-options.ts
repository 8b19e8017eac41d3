import { InvalidArgumentError, Option } from 'commander';
import type { Command } from './command.ts';
import { listParser } from './options.ts';

/** The options that say how `lock` and `follow` signal their command. */

export interface SignalOptions {
  readonly stopSignal?: NodeJS.Signals;
  readonly stopOrder?: 'all' | 'main';
  readonly forwardSignal?: readonly NodeJS.Signals[];
}

export const SIGNAL_FLAGS = ['--stop-signal', '--stop-order', '--forward-signal'];
/** The others always stop raftkv itself. */
const FORWARDABLE: readonly NodeJS.Signals[] = ['SIGHUP', 'SIGUSR1', 'SIGUSR2', 'SIGWINCH'];
const STOPPING: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGQUIT', ...FORWARDABLE];

export function withSignalOptions(command: Command, scope = ''): Command {
  return command
    .option(
      '--stop-signal <signal>',
      `${scope}the signal that stops the command gracefully, such as QUIT for nginx (default: TERM)`,
      signalParser(STOPPING),
    )
    .addOption(
      new Option(
        '--stop-order <order>',
        `${scope}signal all processes at once (the default), or the main one first, which stops its own workers`,
      ).choices(['all', 'main']),
    )
    .option(
      '--forward-signal <signals>',
      `${scope}pass these signals on to the main process, for example to reload it: ${namesOf(FORWARDABLE)}`,
      listParser(signalParser(FORWARDABLE)),
    );
}

function signalParser(signals: readonly NodeJS.Signals[]): (text: string) => NodeJS.Signals {
  return (text) => {
    const signal = signals.find((each) => each === text.toUpperCase().replace(/^(SIG)?/, 'SIG'));
    if (signal === undefined) throw new InvalidArgumentError(`It must be one of ${namesOf(signals)}.`);
    return signal;
  };
}

function namesOf(signals: readonly NodeJS.Signals[]): string {
  return signals.map((signal) => signal.replace('SIG', '')).join(', ');
}
