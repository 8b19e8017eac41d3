import { type Command, lazyAction } from '../terminal/command.ts';
import { integerParser, parseHost, parseId, withMemberOptions } from '../terminal/options.ts';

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
    .action(lazyAction(async () => (await import('../commands/member/member.ts')).memberListCommand));

  withAddressOptions(withChangeOptions(member.command('add')))
    .summary('add a node')
    .description(
      'Adds a node, which replicates all data and is then promoted to voter automatically. Start the node with `raftkv node --id N --join`, ' +
        'before or after this command.',
    )
    .argument('<id>', 'id of the new node', parseId)
    .option('--learner', 'keep the node a non-voting learner until `raftkv member promote`', false)
    .action(lazyAction(async () => (await import('../commands/member/member.ts')).memberAddCommand));

  withChangeOptions(member.command('remove'))
    .summary('remove a node')
    .description('Removes a node. If the node is running, it logs the removal and exits.')
    .argument('<id>', 'id of the node', parseId)
    .action(lazyAction(async () => (await import('../commands/member/member.ts')).memberRemoveCommand));

  withAddressOptions(withChangeOptions(member.command('replace')))
    .summary('replace a node with a new one')
    .description(
      'Adds a node, waits for it to catch up, and then promotes it and removes the old node in a single step.',
    )
    .argument('<old>', 'id of the node to remove, which may be down', parseId)
    .argument('<new>', 'id of the new node', parseId)
    .action(lazyAction(async () => (await import('../commands/member/member.ts')).memberReplaceCommand));

  withAddressOptions(withChangeOptions(member.command('update')))
    .summary('change the address of a node')
    .description(
      'Changes the address of a node, before or after it moves. The address comes from the flags or, without flags, from the ' +
        'configuration file. The node keeps its data and its vote.',
    )
    .argument('<id>', 'id of the node', parseId)
    .action(lazyAction(async () => (await import('../commands/member/member.ts')).memberUpdateCommand));

  withChangeOptions(member.command('promote'))
    .summary('promote a learner to voter')
    .description('Promotes a node that was added with --learner to voter. It must have caught up.')
    .argument('<id>', 'id of the learner', parseId)
    .action(lazyAction(async () => (await import('../commands/member/member.ts')).memberPromoteCommand));
}

function withChangeOptions(command: Command): Command {
  return withMemberOptions(command).option(
    '--no-wait',
    'return once the change is committed, without waiting for it to complete',
  );
}

function withAddressOptions(command: Command): Command {
  return command
    .option('--host <name>', 'host of the node; overrides the configuration file', parseHost)
    .option('--client-port <port>', 'client port of the node', integerParser(1, 65_535))
    .option('--peer-port <port>', 'peer port of the node', integerParser(1, 65_535))
    .option('--admin-port <port>', 'admin port of the node', integerParser(1, 65_535));
}
