import { Option } from 'commander';
import { type Command, lazyAction } from '../terminal/command.ts';
import { withTargetOptions } from '../terminal/options.ts';

export function addImportCommand(program: Command): void {
  withTargetOptions(program.command('import'))
    .summary('load items from an export, Consul or etcd')
    .description(
      'Loads items into a running cluster. It validates the whole file before the first write, keeps existing items ' +
        'unless you pass --overwrite, and is safe to run again.',
    )
    .argument('<file>', 'the file to import; - for standard input')
    .addOption(
      new Option(
        '--format <format>',
        'what wrote the file: `raftkv export`, `consul kv export` or `etcdctl get -w json`',
      )
        .choices(['jsonl', 'consul', 'etcd'])
        .default('jsonl'),
    )
    .option('--overwrite', 'replace existing items that have different contents', false)
    .option('--dry-run', 'report what would be imported without changing anything', false)
    .jsonOption()
    .examples(`
  $ raftkv import items.jsonl --dry-run
  $ raftkv import config.jsonl --overwrite
  $ gunzip -c orders.jsonl.gz | raftkv import -
  $ consul kv export | raftkv import - --format consul

Exits with 0 if every item was processed, otherwise 1. See docs/guides/export-and-import.md.`)
    .action(lazyAction(async () => (await import('../commands/import/import.ts')).importCommand));
}
