import { type Command, lazyAction } from '../terminal/command.ts';
import { parseId, withConfigOption } from '../terminal/options.ts';

export function addRecoverCommand(program: Command): void {
  withConfigOption(program.command('recover'))
    .summary('rebuild from one node after losing the majority')
    .description(
      "Creates a new single-node cluster from one node's data. Acknowledged writes may be lost. Use it only if a majority of " +
        'the nodes is permanently lost and there is no better backup. The node must be stopped; its old files are kept.',
    )
    .requiredOption('--id <number>', 'the node to recover from', parseId)
    .option('--force-new-cluster', 'required: confirms that a new cluster should be created', false)
    .option('--yes', 'skip the confirmation prompt', false)
    .option('--data-dir <directory>', 'data directory of the nodes; overrides the configuration file')
    .examples(`
  $ raftkv log verify data/node-1                              on each surviving node, to find the newest log
  $ raftkv recover --force-new-cluster --id 1

See docs/guides/troubleshooting.md, "The cluster has lost its majority".`)
    .action(lazyAction(async () => (await import('../commands/recover.ts')).recoverCommand));
}
