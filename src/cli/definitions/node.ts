import { hostname } from 'node:os';
import { Option } from 'commander';
import type { Command } from '../terminal/command.ts';
import { idInHostName, type NodeOptions, parseId, withCommonOptions } from '../terminal/options.ts';

/** Defines `raftkv node` with its options and help. `run` implements the command. */
export function withNodeCommand(program: Command, run: (options: NodeOptions) => Promise<void>): Command {
  withCommonOptions(program.command('node'))
    .summary('run one node in the foreground')
    .description(
      'Runs one node of the cluster in this process. Use it to run one node per machine under a service manager.',
    )
    .addOption(
      new Option('--id <number>', 'id of this node in the configuration')
        .env('RAFTKV_ID')
        .argParser(parseId)
        .makeOptionMandatory(),
    )
    .addOption(
      new Option(
        '--id-from-hostname',
        'use the number at the end of the host name as the id, such as 3 on db-3',
      ).implies({ id: 0 }),
    )
    .option('--join', 'join an existing cluster: wait to be added to it, and never bootstrap a new one', false)
    .examples(`
  $ raftkv node --id 1
  $ raftkv node --id 2 --config /etc/raftkv/cluster.json --data-dir /var/lib/raftkv
  $ raftkv node --id-from-hostname                 on machines or pods named raftkv-1, raftkv-2 and raftkv-3
  $ raftkv node --id 4 --join                      then, anywhere: raftkv member add 4

SIGTERM and Ctrl-C transfer leadership, finish in-flight requests, and exit with 0.`)
    .action(({ idFromHostname, ...options }: NodeOptions & { readonly idFromHostname?: true }) =>
      run({ ...options, id: idFromHostname ? idInHostName(hostname()) : options.id }),
    );
  return program;
}
