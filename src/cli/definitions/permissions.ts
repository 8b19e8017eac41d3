import { type Command, lazyAction } from '../terminal/command.ts';
import { withConfigOption } from '../terminal/options.ts';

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
    .jsonOption()
    .examples(`
  $ raftkv permissions check
  $ raftkv permissions check shop
  $ raftkv permissions check shop config:currency

Exits with 0 if the files are valid, otherwise 1. See docs/guides/permissions.md.`)
    .action(lazyAction(async () => (await import('../commands/permissions.ts')).permissionsCheckCommand));
}
