import type { Command } from '../terminal/command.ts';
import { type CommonOptions, withCommonOptions } from '../terminal/options.ts';

export function addSpawnCommand(program: Command): void {
  withCommonOptions(program.command('spawn'))
    .summary('start every node of a cluster on this machine')
    .description(
      'Starts one process per node of the cluster, shows their logs, restarts a node that crashes, and stops them all ' +
        'on Ctrl-C. A second Ctrl-C kills them. If there is no cluster.json, it creates a three-node cluster on ' +
        '127.0.0.1, with its data and its configuration in raftkv-data. In a terminal, it omits routine log lines ' +
        'unless the log level is debug or the start takes more than 10 seconds.',
    )
    .examples(`
  $ raftkv spawn
  $ raftkv spawn --config examples/five-nodes.json
  $ raftkv spawn --data-dir /tmp/scratch --log-level debug
  $ RAFTKV_ELECTION_TIMEOUT_MS=1000 raftkv spawn > cluster.log     one JSON object per line`)
    .action(async (options: CommonOptions, command: Command) => {
      const isDefault = command.getOptionValueSource('config') === 'default';
      await (await import('../commands/spawn/spawn.ts')).spawnCommand(options, isDefault);
    });
}
