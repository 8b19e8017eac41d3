import { offlineOption } from './definitions/archive.ts';
import { archiveOption, atOption } from './definitions/history-options.ts';
import { type Command, lazyAction } from './terminal/command.ts';
import { integerParser, nodeOption, parseId, withConfigOption } from './terminal/options.ts';

/** Options and help texts of `member`, `upgrade`, `permissions`, `copy`, `log`, `snapshot` and `recover`. */

/** Defines `raftkv member` and its subcommands. */

export function addMemberCommands(program: Command): void {
  const member = program
    .command('member')
    .summary('list and change the members of a running cluster')
    .description('Lists and changes the members of a running cluster. The commands work through any node.')
    .examples(`
  $ raftkv member list
  $ raftkv member add 4                            use the address in cluster.json
  $ raftkv member replace 2 5 --host 10.0.0.5 --client-port 11211 --peer-port 12211 --admin-port 13211
  $ raftkv member update 3 --host 10.0.0.9
  $ raftkv member remove 3

See docs/guides/membership.md for step-by-step instructions.`);

  withMemberOptions(member.command('list'))
    .summary('list the members')
    .description(
      'Lists the members as the leader sees them: voters, learners, and how far each has replicated the log.',
    )
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).memberListCommand));

  withAddressOptions(withChangeOptions(member.command('add')))
    .summary('add a node')
    .description(
      'Adds a node, which replicates all data and is then promoted to voter automatically. Start the node with `raftkv node --id N --join`, ' +
        'before or after this command.',
    )
    .argument('<id>', 'id of the new node', parseId)
    .option('--learner', 'keep the node a non-voting learner until `raftkv member promote`', false)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).memberAddCommand));

  withChangeOptions(member.command('remove'))
    .summary('remove a node')
    .description('Removes a node. If the node is running, it logs the removal and exits.')
    .argument('<id>', 'id of the node', parseId)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).memberRemoveCommand));

  withAddressOptions(withChangeOptions(member.command('replace')))
    .summary('replace a node with a new one')
    .description(
      'Adds a node, waits for it to catch up, and then promotes it and removes the old node in a single step.',
    )
    .argument('<old>', 'id of the node to remove, which may be down', parseId)
    .argument('<new>', 'id of the new node', parseId)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).memberReplaceCommand));

  withAddressOptions(withChangeOptions(member.command('update')))
    .summary('change the address of a node')
    .description(
      'Changes the address of a node, before or after it moves. The address comes from the flags or, without flags, from the ' +
        'configuration file. The node keeps its data and its vote.',
    )
    .argument('<id>', 'id of the node', parseId)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).memberUpdateCommand));

  withChangeOptions(member.command('promote'))
    .summary('promote a learner to voter')
    .description('Promotes a node that was added with --learner to voter. It must have caught up.')
    .argument('<id>', 'id of the learner', parseId)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).memberPromoteCommand));
}

/** Defines `raftkv upgrade` and its subcommands. */
export function addUpgradeCommands(program: Command): void {
  const upgrade = program
    .command('upgrade')
    .summary('finish the upgrade of a running cluster')
    .description('Finishes a rolling upgrade after every node has been upgraded.');

  withMemberOptions(upgrade.command('finish'))
    .summary('enable the features of the new release')
    .description(
      'Enables the features and data formats of the new release. Afterward, nodes can no longer be downgraded. Without this ' +
        'command, the upgrade finishes automatically once all nodes have run the new release for an hour.',
    )
    .examples(`
  $ raftkv upgrade finish

Fails if a member is unreachable or still runs an older release. See docs/guides/upgrading.md for the upgrade procedure.`)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).upgradeFinishCommand));
}

/** Defines `raftkv permissions` and its subcommands. */
export function addPermissionsCommands(program: Command): void {
  const permissions = program
    .command('permissions')
    .summary('check users and permissions')
    .description('Works with the files that authFile and permissionsFile name.');

  withConfigOption(permissions.command('check'))
    .summary('validate the files and show what a user may do')
    .description(
      'Validates authFile and permissionsFile as a node would, without contacting the cluster. With a user, it shows ' +
        'what that user may do; with a key as well, whether the user may read and write that key.',
    )
    .argument('[user]', 'a user of authFile, or anonymous')
    .argument('[key]', 'a key, or the prefix of a listing')
    .option('--json', 'print the output as JSON', false)
    .examples(`
  $ raftkv permissions check
  $ raftkv permissions check shop
  $ raftkv permissions check shop config:currency

Exits with 0 if the files are valid, otherwise 1. See docs/guides/permissions.md.`)
    .action(lazyAction(async () => (await import('./commands/permissions.ts')).permissionsCheckCommand));
}

export function withMemberOptions(command: Command): Command {
  return withConfigOption(command).addOption(nodeOption()).option('--json', 'print the output as JSON', false);
}

function withChangeOptions(command: Command): Command {
  return withMemberOptions(command).option(
    '--no-wait',
    'return once the change is committed, without waiting for it to complete',
  );
}

function withAddressOptions(command: Command): Command {
  return command
    .option('--host <name>', 'host of the node; overrides the configuration file')
    .option('--client-port <port>', 'client port of the node', integerParser(1, 65_535))
    .option('--peer-port <port>', 'peer port of the node', integerParser(1, 65_535))
    .option('--admin-port <port>', 'admin port of the node', integerParser(1, 65_535));
}

/** Defines `raftkv copy`. */
export function addCopyCommand(program: Command): void {
  withConfigOption(program.command('copy'))
    .summary('import items from memcached or another cluster')
    .description(
      'Copies all items from a running server into the cluster, preserving their flags and remaining TTL. It is safe to run ' +
        'repeatedly: it copies new and changed items, and keeps items that clients have written to the cluster.',
    )
    .requiredOption('--from <host:port>', 'the source: memcached 1.5.7 or later, or any raftkv node')
    .option('--from-auth-file <file>', 'file containing user:password, if the source requires a login')
    .option(
      '--from-tls [file]',
      'connect to the source over TLS, trusting the CA in this file (default: the CA in the configuration)',
    )
    .option('--prefix <prefix>', 'copy only the keys that start with this prefix')
    .option('--overwrite', 'also replace items that clients have written to the cluster', false)
    .option('--dry-run', 'report what would be copied without changing anything', false)
    .option('--json', 'print the output as JSON', false)
    .examples(`
  $ raftkv copy --from 10.0.0.7:11211
  $ raftkv copy --from 10.0.0.7:11211 --dry-run    show what has changed since the last copy

Exits with 0 if the cluster has all items, otherwise 1. See docs/guides/migrating-from-memcached.md.`)
    .action(lazyAction(async () => (await import('./commands/copy/copy.ts')).copyCommand));
}

/** Defines the commands that work with data files: `raftkv log`, `raftkv snapshot` and `raftkv recover`. */

export function addOfflineCommands(program: Command): void {
  addLogCommands(program);
  addSnapshotCommands(program);
  addRecoverCommand(program);
}

function addLogCommands(program: Command): void {
  const log = program
    .command('log')
    .summary("inspect a stopped node's data")
    .description("Inspects a node's data directory while the node is stopped. The directory is not modified.");

  log
    .command('dump')
    .summary('print the log')
    .description('Prints the entries of the log, one per line.')
    .argument('<directory>', 'data directory of one node, such as data/node-1')
    .option('--from <index>', 'index of the first entry to print', integerParser(1, Number.MAX_SAFE_INTEGER))
    .option('--to <index>', 'index of the last entry to print', integerParser(1, Number.MAX_SAFE_INTEGER))
    .option('--json', 'print one JSON object per entry', false)
    .examples(`
  $ raftkv log dump data/node-1 --from 1000 --to 1010
  $ raftkv log dump data/node-1 --json | jq 'select(.kind == "configuration")'`)
    .action(lazyAction(async () => (await import('./commands/log.ts')).logDumpCommand));

  log
    .command('verify')
    .summary("check a node's files for corruption")
    .description("Reads a node's metadata, snapshots and log, and reports any corruption and its location.")
    .argument('<directory>', 'data directory of one node, such as data/node-1')
    .option('--json', 'print the output as JSON', false)
    .examples(`
  $ raftkv log verify data/node-1

Exits with 0 if all files are intact, otherwise 1.`)
    .action(lazyAction(async () => (await import('./commands/log.ts')).logVerifyCommand));
}

function addSnapshotCommands(program: Command): void {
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
    .action(lazyAction(async () => (await import('./commands/snapshot/snapshot.ts')).snapshotSaveCommand));

  withConfigOption(snapshot.command('restore'))
    .summary('create a new cluster from a backup')
    .description(
      'Restores a backup into the empty data directory of one node. When you then start all nodes, that node replicates the data ' +
        'to the others and promotes them to voters. The new cluster may differ from the original in its nodes and size.',
    )
    .argument('<file>', 'a file written by `raftkv snapshot save`; - for standard input')
    .option('--id <number>', 'the node to restore to (default: the one with the lowest id)', parseId)
    .option('--data-dir <directory>', 'data directory of the nodes; overrides the configuration file')
    .examples(`
  $ raftkv snapshot restore backup.snapshot --config examples/five-nodes.json
  $ raftkv snapshot restore backup.snapshot --id 2             run only on node 2's machine
  $ gunzip -c backup.gz | raftkv snapshot restore -`)
    .action(lazyAction(async () => (await import('./commands/snapshot/snapshot.ts')).snapshotRestoreCommand));

  snapshot
    .command('inspect')
    .summary('check a backup')
    .description('Verifies a backup and summarizes its contents.')
    .argument('<file>', 'a file written by `raftkv snapshot save`; - for standard input')
    .option('--json', 'print the output as JSON', false)
    .action(lazyAction(async () => (await import('./commands/snapshot/snapshot.ts')).snapshotInspectCommand));
}

function addRecoverCommand(program: Command): void {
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
    .action(lazyAction(async () => (await import('./commands/recover.ts')).recoverCommand));
}
