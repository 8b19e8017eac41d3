import { InvalidArgumentError, Option } from 'commander';
import { type Command, lazyAction } from '../terminal/command.ts';
import { parseHost, withConfigOption } from '../terminal/options.ts';

export function addBundleCommand(program: Command): void {
  const command = withConfigOption(program.command('bundle'))
    .summary("update the machines' and clients' files")
    .description(
      'Validates a directory created by `raftkv init --production`, and regenerates its machines and ' +
        'clients directories. It contacts no host: ./push.sh does.',
    )
    .examples(`
  $ raftkv bundle --add db-4
  $ raftkv bundle --new-password app && ./push.sh`)
    .action(lazyAction(async () => (await import('../commands/bundle.ts')).bundleCommand));
  const changes = [
    new Option('--add <host>', 'add a node to cluster.json, and issue its certificate').argParser(parseHost),
    new Option('--remove <host>', 'remove a node from cluster.json; run `member remove` first').argParser(parseHost),
    new Option('--archiver <host>', 'assign the archiver to another machine').argParser(parseHost),
    new Option('--new-password <user>', 'add a random password for a new or existing user').argParser(parseUser),
    new Option('--drop-old-passwords <user>', "keep only the user's newest password").argParser(parseUser),
    new Option('--remove-user <user>', "remove a user's passwords, permissions and files").argParser(parseUser),
  ];
  for (const [i, change] of changes.entries())
    command.addOption(change.conflicts(changes.slice(0, i).map((other) => other.attributeName())));
}

function parseUser(text: string): string {
  if (/^[^\s:\p{C}]+$/u.test(text)) return text;
  throw new InvalidArgumentError('It must be a name without spaces, colons or control characters.');
}
