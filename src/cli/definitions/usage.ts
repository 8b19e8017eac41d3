import { type Command, lazyAction } from '../terminal/command.ts';
import { SEPARATORS_DEFAULT } from '../terminal/key-prefixes.ts';
import { integerParser, withTargetOptions } from '../terminal/options.ts';

const TOP_DEFAULT = 10;
/** The tree has three levels of this many prefixes each, so this bounds its memory. */
const TOP_MAX = 50;
/** Watching adds work to every request, so it should not be left running. */
const SECONDS_MAX = 3_600;

/** Defines `raftkv usage`. */
export function addUsageCommands(program: Command): void {
  withTargetOptions(program.command('usage'))
    .summary('show what fills the store, and the busiest keys')
    .description(
      'Shows the items and bytes by key prefix, how much of them never expires, the largest items, the quotas, and ' +
        "each user's connections. Sizes include the overhead that counts against limits.storeBytesMax. " +
        'No values are transferred.',
    )
    .argument('[prefix]', 'look only at the keys that start with this prefix')
    .option(
      '--seconds <number>',
      'also sample requests for this long, and show the busiest prefixes, keys and users; needs read access to all keys',
      integerParser(1, SECONDS_MAX),
    )
    .option('--top <number>', 'maximum length of each list', integerParser(1, TOP_MAX), TOP_DEFAULT)
    .option('--separators <characters>', 'characters that end a prefix', SEPARATORS_DEFAULT)
    .jsonOption()
    .examples(`
  $ raftkv usage
  $ raftkv usage sessions:                         look into one prefix
  $ raftkv usage --seconds 10                      find hot keys and busy users`)
    .action(lazyAction(async () => (await import('../commands/usage/usage.ts')).usageCommand));
}
