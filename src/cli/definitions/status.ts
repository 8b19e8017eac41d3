import { type Command, lazyAction } from '../terminal/command.ts';
import { withConfigOption } from '../terminal/options.ts';

export function addStatusCommand(program: Command): void {
  withConfigOption(program.command('status'))
    .summary('show the state of every node')
    .description(
      "Shows each node's role, term, leader, commit index and applied index, and reports any health problems.",
    )
    .option('--json', 'print the output as JSON', false)
    .option('--strict', 'fail on any health problem, even if the cluster is serving', false)
    .examples(`
  $ raftkv status
  $ raftkv status --json | jq .leader
  $ raftkv status --strict || echo "the cluster needs attention"

Exits with 0 if the cluster accepts connections, reads and writes, otherwise 1.
With --strict, any health problem also exits with 1.`)
    .action(lazyAction(async () => (await import('../commands/status.ts')).statusCommand));
}
