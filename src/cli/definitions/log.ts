import { type Command, lazyAction } from '../terminal/command.ts';
import { integerParser } from '../terminal/options.ts';

export function addLogCommands(program: Command): void {
  const log = program
    .command('log')
    .summary("inspect a stopped node's data")
    .description("Inspects a node's data directory while the node is stopped. The directory is not modified.");

  log
    .command('dump')
    .summary('print the log')
    .description('Prints the entries of the log, one per line.')
    .argument('<directory>', 'data directory of one node, such as data/node-1')
    .option('--from <index>', 'index of the first entry to print', integerParser(1, Number.MAX_SAFE_INTEGER))
    .option('--to <index>', 'index of the last entry to print', integerParser(1, Number.MAX_SAFE_INTEGER))
    .option('--json', 'print one JSON object per entry', false)
    .examples(`
  $ raftkv log dump data/node-1 --from 1000 --to 1010
  $ raftkv log dump data/node-1 --json | jq 'select(.kind == "configuration")'`)
    .action(lazyAction(async () => (await import('../commands/log.ts')).logDumpCommand));

  log
    .command('verify')
    .summary("check a node's files for corruption")
    .description("Reads a node's metadata, snapshots and log, and reports any corruption and its location.")
    .argument('<directory>', 'data directory of one node, such as data/node-1')
    .jsonOption()
    .examples(`
  $ raftkv log verify data/node-1

Exits with 0 if all files are intact, otherwise 1.`)
    .action(lazyAction(async () => (await import('../commands/log.ts')).logVerifyCommand));
}
