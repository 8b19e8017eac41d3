import { type Command, lazyAction } from '../terminal/command.ts';
import { integerParser, nodeOption, withConfigOption } from '../terminal/options.ts';

/** Fits on a screen. */
const LIMIT_DEFAULT = 20;
/** More than the logs of the largest cluster hold. */
const LIMIT_MAX = 10_000;

/** Defines `raftkv slowlog`. */
export function addSlowlogCommands(program: Command): void {
  withConfigOption(program.command('slowlog'))
    .summary('show recent slow requests, and why they were slow')
    .description(
      'Merges the slow logs of all nodes. Shows the requests that took slowRequestMs or more, each with its key, user, ' +
        'client address and likely cause, and the times at which a node stalled. Needs monitor access and read access ' +
        'to all keys, or full admin access. Exits with 1 if no node responds.',
    )
    .addOption(nodeOption('show only this node (default: all nodes)'))
    .option('--clients', 'instead, sample the traffic for a second and show the busiest clients', false)
    .option(
      '--limit <number>',
      'show at most this many requests, the newest',
      integerParser(1, LIMIT_MAX),
      LIMIT_DEFAULT,
    )
    .jsonOption()
    .rejectIfUnused(['--limit'], 'with --clients', ({ clients }) => clients)
    .examples(`
  $ raftkv slowlog
  $ raftkv slowlog --clients                       find a client that floods the cluster
  $ raftkv slowlog --limit 1000 --json`)
    .action(lazyAction(async () => (await import('../commands/slowlog/slowlog.ts')).slowlogCommand));
}
