import { Option } from 'commander';
import { type Command, lazyAction } from '../terminal/command.ts';
import { integerParser, withConfigOption } from '../terminal/options.ts';

/** Long enough for a node to load or receive a full store of the default size. */
const WAIT_SECONDS_DEFAULT = 120;
/** A day. A larger number is probably in milliseconds. */
const WAIT_SECONDS_MAX = 86_400;

export function addStatusCommand(program: Command): void {
  withConfigOption(program.command('status'))
    .summary('show the state of every node')
    .description(
      "Shows each node's role, term, leader, commit index and applied index, and reports any health problems.",
    )
    .option('--json', 'print the output as JSON', false)
    .option('--strict', 'fail on any health problem, even if the cluster is serving', false)
    .addOption(
      new Option('--wait [seconds]', 'wait until every member is ready, caught up and connected')
        .preset(WAIT_SECONDS_DEFAULT)
        .argParser(integerParser(0, WAIT_SECONDS_MAX)),
    )
    .examples(`
  $ raftkv status
  $ raftkv status --json | jq .leader
  $ raftkv status --strict || echo "the cluster needs attention"
  $ raftkv status --wait && sudo systemctl restart raftkv@1

Exits with 0 if the cluster accepts connections, reads and writes, otherwise 1.
With --strict, any health problem also exits with 1.
--wait ignores a full store or connection table, because raising those limits takes a rolling restart.`)
    .action(lazyAction(async () => (await import('../commands/status.ts')).statusCommand));
}
