import { type Command, lazyAction } from '../terminal/command.ts';
import { withConfigOption } from '../terminal/options.ts';

export function addTopCommand(program: Command): void {
  withConfigOption(program.command('top'))
    .summary('monitor the cluster live')
    .description(
      "Shows each node's role, applied index, request rates and latencies, disk and memory usage, and health problems, updated " +
        'every second. Use the up and down keys to select a node and see its details, and q to quit.',
    )
    .option('--once', 'print one table and exit (the default if the output is not a terminal)', false)
    .examples(`
  $ raftkv top
  $ raftkv top --once

It gets the whole cluster's state from one node, and fails over to the next if that node goes down.`)
    .action(lazyAction(async () => (await import('../commands/top/top.ts')).topCommand));
}
