import { type Command, lazyAction } from '../terminal/command.ts';
import { nodeOption, parseId, withConfigOption } from '../terminal/options.ts';
import { archiveOption, atOption, offlineOption } from './history-options.ts';

export function addSnapshotCommands(program: Command): void {
  const snapshot = program
    .command('snapshot')
    .summary('back up and restore')
    .description('Backs up a running cluster to a single file, and restores new clusters from such backups.');

  withConfigOption(snapshot.command('save'))
    .summary('back up a running cluster')
    .description(
      'Saves a backup that includes every write acknowledged so far, and verifies it. With --at, it saves an earlier ' +
        "moment from the archive or the nodes' own files; with an archive, the cluster need not be running.",
    )
    .argument('<file>', 'output file, which must not exist; - for standard output')
    .addOption(nodeOption())
    .option(
      '--stale',
      'back up one node without a quorum, possibly missing recent writes; uses the most up-to-date node unless --node is given',
      false,
    )
    .addOption(
      atOption('back up this moment: an ISO 8601 time, a duration ago such as 10m, or latest').conflicts([
        'node',
        'stale',
      ]),
    )
    .addOption(archiveOption())
    .addOption(offlineOption())
    .examples(`
  $ raftkv snapshot save backup-$(date +%F).snapshot
  $ raftkv snapshot save - | gzip > backup.gz
  $ raftkv snapshot save --stale rescue.snapshot       after losing the majority
  $ raftkv snapshot save --at 10m before.snapshot      the state of ten minutes ago
  $ raftkv snapshot save --at latest --archive /mnt/copy --offline last.snapshot`)
    .action(lazyAction(async () => (await import('../commands/snapshot/save.ts')).snapshotSaveCommand));

  withConfigOption(snapshot.command('restore'))
    .summary('create a new cluster from a backup')
    .description(
      'Restores a backup into the empty data directory of one node. When you then start all nodes, that node replicates the data ' +
        'to the others and promotes them to voters. It serves once a majority has joined. The new cluster may differ from the original in its nodes and size.',
    )
    .argument('<file>', 'a file written by `raftkv snapshot save`; - for standard input')
    .option('--id <number>', 'the node to restore to (default: the one with the lowest id)', parseId)
    .option('--data-dir <directory>', 'data directory of the nodes; overrides the configuration file')
    .examples(`
  $ raftkv snapshot restore backup.snapshot --config examples/five-nodes.json
  $ raftkv snapshot restore backup.snapshot --id 2             run only on node 2's machine
  $ gunzip -c backup.gz | raftkv snapshot restore -`)
    .action(lazyAction(async () => (await import('../commands/snapshot/restore.ts')).snapshotRestoreCommand));

  snapshot
    .command('inspect')
    .summary('check a backup')
    .description('Verifies a backup and summarizes its contents.')
    .argument('<file>', 'a file written by `raftkv snapshot save`; - for standard input')
    .jsonOption()
    .action(lazyAction(async () => (await import('../commands/snapshot/inspect.ts')).snapshotInspectCommand));
}
