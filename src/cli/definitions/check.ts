import { type Command, lazyAction } from '../terminal/command.ts';
import { withMemberOptions } from '../terminal/options.ts';

export function addCheckCommand(program: Command): void {
  withMemberOptions(program.command('check'))
    .summary('compare the states of all replicas')
    .description(
      'Has every replica compute a digest of its state at the same log index, without interrupting service, and compares the ' +
        'digests. A replica that differs from the majority takes itself out of service. The nodes also run this check every ' +
        'ten minutes (checkpointIntervalMs).',
    )
    .examples(`
  $ raftkv check
  $ raftkv check --json | jq .nodes

Exits with 0 if all members have the same digest, otherwise 1.`)
    .action(lazyAction(async () => (await import('../commands/check.ts')).checkCommand));
}
