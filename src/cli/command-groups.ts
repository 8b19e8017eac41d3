import { lazyAction } from './run.ts';
import type { Command } from './terminal/command.ts';
import { integerParser, nodeOption, parseId, withConfigOption } from './terminal/options.ts';

/** Options and help texts of the `member`, `upgrade`, `copy`, `log`, `snapshot` and `recover` commands. */

/** Defines `raftkv member` and its subcommands. */

export function addMemberCommands(program: Command): void {
  const member = program
    .command('member')
    .summary('list and change the members of a running cluster')
    .description('Lists the members of a running cluster and changes them. Any node can be asked.')
    .examples(`
  $ raftkv member list
  $ raftkv member add 4                            as cluster.json lists it
  $ raftkv member replace 2 5 --host 10.0.0.5 --client-port 11211 --peer-port 12211 --admin-port 13211
  $ raftkv member update 3 --host 10.0.0.9
  $ raftkv member remove 3

docs/operations.md has it step by step.`);

  withMemberOptions(member.command('list'))
    .summary('list the members')
    .description(
      'Lists the members as the leader sees them: voters, learners, and how far each has replicated the log.',
    )
    .action(lazyAction(async () => (await import('./commands/member.ts')).memberListCommand));

  withAddressOptions(withChangeOptions(member.command('add')))
    .summary('add a node')
    .description(
      'Adds a node: it gets a copy of all data and then becomes a voter by itself. Start it with `raftkv node --id N --join`, ' +
        'before or after this command.',
    )
    .argument('<id>', 'of the new node', parseId)
    .option('--learner', 'replicate to it without a vote until `raftkv member promote`', false)
    .action(lazyAction(async () => (await import('./commands/member.ts')).memberAddCommand));

  withChangeOptions(member.command('remove'))
    .summary('remove a node')
    .description('Removes a node. Its process, if it runs, reports the removal and exits.')
    .argument('<id>', 'of the node', parseId)
    .action(lazyAction(async () => (await import('./commands/member.ts')).memberRemoveCommand));

  withAddressOptions(withChangeOptions(member.command('replace')))
    .summary('replace a node by a new one')
    .description(
      'Adds a node, waits until it has all data, and then makes it a voter and removes the old one in one step.',
    )
    .argument('<old>', 'of the node to remove, which may be down', parseId)
    .argument('<new>', 'of the new node', parseId)
    .action(lazyAction(async () => (await import('./commands/member.ts')).memberReplaceCommand));

  withAddressOptions(withChangeOptions(member.command('update')))
    .summary('change the address of a node')
    .description(
      'Tells the cluster at which address a node is, or will be: as the flags say, or without flags as the configuration ' +
        'file lists it. The node keeps its data and its vote.',
    )
    .argument('<id>', 'of the node', parseId)
    .action(lazyAction(async () => (await import('./commands/member.ts')).memberUpdateCommand));

  withChangeOptions(member.command('promote'))
    .summary('make a learner a voter')
    .description('Makes a learner, which was added with --learner, a voter. It must have caught up.')
    .argument('<id>', 'of the learner', parseId)
    .action(lazyAction(async () => (await import('./commands/member.ts')).memberPromoteCommand));
}

/** Defines `raftkv upgrade` and its subcommands. */
export function addUpgradeCommands(program: Command): void {
  const upgrade = program
    .command('upgrade')
    .summary('finish the upgrade of a running cluster')
    .description('Finishes the upgrade of a running cluster, whose nodes were upgraded one after the other.');

  withMemberOptions(upgrade.command('finish'))
    .summary('use what the new release brings')
    .description(
      'Lets the cluster use what only the new release can read. From then on no node can go back to the older one. Without this ' +
        'command, the cluster does so by itself once all nodes have run the new release for an hour.',
    )
    .examples(`
  $ raftkv upgrade finish

It is refused if a member is away or still runs an older release. docs/deployment.md has the upgrade step by step.`)
    .action(lazyAction(async () => (await import('./commands/member.ts')).upgradeFinishCommand));
}

export function withMemberOptions(command: Command): Command {
  return withConfigOption(command).addOption(nodeOption()).option('--json', 'print JSON for a program', false);
}

function withChangeOptions(command: Command): Command {
  return withMemberOptions(command).option(
    '--no-wait',
    'return once the change is in the log, without waiting until it is complete',
  );
}

function withAddressOptions(command: Command): Command {
  return command
    .option('--host <name>', 'host of the node; overrides the configuration file')
    .option('--client-port <port>', 'its port for clients', integerParser(1, 65_535))
    .option('--peer-port <port>', 'its port for the other nodes', integerParser(1, 65_535))
    .option('--admin-port <port>', 'its port for operators', integerParser(1, 65_535));
}

/** Defines `raftkv copy`. */
export function addCopyCommand(program: Command): void {
  withConfigOption(program.command('copy'))
    .summary('take over the items of a memcached, or of another raftkv')
    .description(
      'Copies all items of a running server into the cluster, with their flags and the time that they have left. Run it as often as ' +
        'you like: it brings what is new or has changed at the source, and keeps what clients have written to the cluster.',
    )
    .requiredOption('--from <host:port>', 'the source: a memcached from 1.5.7 on, or a node of any raftkv')
    .option('--from-auth-file <file>', 'a file with the line user:password, if the source requires a login')
    .option(
      '--from-tls [file]',
      'connect to the source with TLS; its certificate must come from the authority in this file (default: that of the configuration)',
    )
    .option('--overwrite', 'also replace what clients have written to the cluster', false)
    .option('--dry-run', 'change nothing, and tell what would be copied', false)
    .option('--json', 'print JSON for a program', false)
    .examples(`
  $ raftkv copy --from 10.0.0.7:11211
  $ raftkv copy --from 10.0.0.7:11211 --dry-run    what has changed since?

Ends with exit code 0 if the cluster has all items, else 1. docs/deployment.md has the move from memcached step by step.`)
    .action(lazyAction(async () => (await import('./commands/copy.ts')).copyCommand));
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
    .description("Inspects a node's data directory while the node is stopped. Nothing in it is changed.");

  log
    .command('dump')
    .summary('print the log')
    .description('Prints the entries of the log, one per line.')
    .argument('<directory>', 'data directory of one node, as data/node-1')
    .option('--from <index>', 'the first entry to print', integerParser(1, Number.MAX_SAFE_INTEGER))
    .option('--to <index>', 'the last entry to print', integerParser(1, Number.MAX_SAFE_INTEGER))
    .option('--json', 'print one JSON object per entry', false)
    .examples(`
  $ raftkv log dump data/node-1 --from 1000 --to 1010
  $ raftkv log dump data/node-1 --json | jq 'select(.kind == "configuration")'`)
    .action(lazyAction(async () => (await import('./commands/log.ts')).logDumpCommand));

  log
    .command('verify')
    .summary('check all files of a node')
    .description('Reads meta, snapshots and log of a node, and reports what is damaged and where.')
    .argument('<directory>', 'data directory of one node, as data/node-1')
    .option('--json', 'print JSON for a program', false)
    .examples(`
  $ raftkv log verify data/node-1

Ends with exit code 0 if all of it verifies, else 1.`)
    .action(lazyAction(async () => (await import('./commands/log.ts')).logVerifyCommand));
}

function addSnapshotCommands(program: Command): void {
  const snapshot = program
    .command('snapshot')
    .summary('back up and restore')
    .description('Backs up a running cluster into one file, and creates new clusters from it.');

  withConfigOption(snapshot.command('save'))
    .summary('back up a running cluster')
    .description('Saves all that the cluster has acknowledged up to now into one file, and verifies it.')
    .argument('<file>', 'output file, which must not exist; - for the standard output')
    .addOption(nodeOption())
    .option(
      '--stale',
      'save what one node has, without asking a majority, which may be lost; without --node, the node that has most',
      false,
    )
    .examples(`
  $ raftkv snapshot save backup-$(date +%F).snapshot
  $ raftkv snapshot save - | gzip > backup.gz
  $ raftkv snapshot save --stale rescue.snapshot       after the loss of a majority`)
    .action(lazyAction(async () => (await import('./commands/snapshot.ts')).snapshotSaveCommand));

  withConfigOption(snapshot.command('restore'))
    .summary('create a new cluster from a backup')
    .description(
      'Fills the empty data directory of one node from a backup. Start all nodes then: this one fills the others and makes ' +
        'them voters. The new cluster may have other nodes than the one that was backed up, and more or fewer.',
    )
    .argument('<file>', 'a file written by `raftkv snapshot save`; - for the standard input')
    .option('--id <number>', 'the node to fill; by default the one with the lowest id', parseId)
    .option('--data-dir <folder>', 'data directory of the nodes; overrides the file')
    .examples(`
  $ raftkv snapshot restore backup.snapshot --config examples/five-nodes.json
  $ raftkv snapshot restore backup.snapshot --id 2             on the machine of node 2 only
  $ gunzip -c backup.gz | raftkv snapshot restore -`)
    .action(lazyAction(async () => (await import('./commands/snapshot.ts')).snapshotRestoreCommand));

  snapshot
    .command('inspect')
    .summary('check a backup')
    .description('Verifies a backup and describes its content.')
    .argument('<file>', 'a file written by `raftkv snapshot save`; - for the standard input')
    .option('--json', 'print JSON for a program', false)
    .action(lazyAction(async () => (await import('./commands/snapshot.ts')).snapshotInspectCommand));
}

function addRecoverCommand(program: Command): void {
  withConfigOption(program.command('recover'))
    .summary('continue with one node after a permanent loss of the majority')
    .description(
      'Makes a new cluster of one node from the data of that node, which may lose acknowledged writes. Use it if a majority of ' +
        'the nodes is lost for good and there is no better backup. The node must be stopped; its old files are kept.',
    )
    .requiredOption('--id <number>', 'the node', parseId)
    .option('--force-new-cluster', 'required: confirms what the command does', false)
    .option('--yes', 'do not ask', false)
    .option('--data-dir <folder>', 'data directory of the nodes; overrides the file')
    .examples(`
  $ raftkv log verify data/node-1                              on each node that is left: which has most?
  $ raftkv recover --force-new-cluster --id 1

docs/operations.md has it step by step.`)
    .action(lazyAction(async () => (await import('./commands/recover.ts')).recoverCommand));
}
