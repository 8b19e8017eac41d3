import { ITEM_COMMANDS } from '../help/suggestions.ts';
import { type Command, lazyAction } from '../terminal/command.ts';
import { parseBound, parseId, parseItemFlags, parseMax, withTargetOptions } from '../terminal/options.ts';
import { SIGNAL_FLAGS, withSignalOptions } from '../terminal/signal-options.ts';

export function addCliCommand(program: Command): void {
  const cli = withTargetOptions(program.command('cli'))
    .summary('read and write items')
    .description(
      'Runs one command against the store through any available node. Without a command, it starts a shell or reads commands from ' +
        'standard input, where begin, commit and abort make transactions.',
    )
    .argument(
      '[command...]',
      'get, set, add, cas, delete, incr, decr, touch, keys, list, locks, follow, watch or help, and its arguments',
    )
    .complete([...ITEM_COMMANDS, 'help'])
    .jsonOption()
    .option('--ttl <seconds>', 'time until the item expires (default: never)', parseId)
    .option('--keep-ttl', 'for set and cas: keep the expiration time of the existing item', false)
    .option(
      '--flags <number>',
      'for set, add and cas: tells client libraries how the value is encoded (default: 0)',
      parseItemFlags,
    )
    .option('--min <number>', 'for decr: change nothing and exit with 1 if the result would be lower', parseBound)
    .option('--max <number>', 'for incr: change nothing and exit with 1 if the result would be higher', parseMax)
    .option('--match <pattern>', 'for keys and list: only keys that match as a whole, where * stands for any text')
    .option('--key-base64', 'for get and delete: the keys are in base64, as `keys` shows binary ones', false)
    .option('--prefix', 'for delete: count the items whose keys start with the given one, ask, and delete them', false)
    .option('--yes', 'for delete --prefix: do not ask for confirmation', false)
    .option('--file <path>', 'read the value from a file; - for standard input')
    .option('--exact', 'for follow: only the item with exactly this key, instead of a prefix', false);
  withSignalOptions(cli, 'for follow with a command: ')
    .rejectIfUnused(
      SIGNAL_FLAGS,
      'without follow <prefix> -- <command>',
      () => cli.args[0] !== 'follow' || cli.args.length < 3,
    )
    .examples(`
  $ raftkv cli                                     start an interactive shell
  $ raftkv cli set a hello --ttl 60
  $ raftkv cli get a
  $ raftkv cli set photo --file cat.jpg
  $ raftkv cli get photo > copy.jpg                write only the raw value
  $ raftkv cli decr stock --min 0                  take one, if one is left
  $ raftkv cli keys --match '*:cart:*'
  $ raftkv cli delete --prefix batch:
  $ raftkv cli locks                               show who holds each lock
  $ raftkv cli watch                               stream the writes of all clients
  $ raftkv cli follow --exact motd -- ./reload.sh  run a command now and after each change
  $ raftkv cli help set

Exits with 0 if the command succeeded, 1 if it found nothing or changed nothing, and 2 after a usage error.
A failure exits with 65 (rejected), 69 (not done; retry) or 76 (outcome unknown).
Piped commands continue after a failure, except within a transaction.
See docs/guides/shell-scripts.md.`)
    .action(lazyAction(async () => (await import('../commands/cli/cli.ts')).cliCommand));
}
