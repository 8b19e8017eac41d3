import { type Command, lazyAction } from '../terminal/command.ts';
import { withMemberOptions } from '../terminal/options.ts';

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
    .action(lazyAction(async () => (await import('../commands/upgrade.ts')).upgradeFinishCommand));
}
