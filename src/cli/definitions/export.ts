import { Option } from 'commander';
import { TIME_FORMATS } from '../../replay/times.ts';
import { markPipeAsFailed } from '../files/pipe-output.ts';
import { type Command, lazyAction } from '../terminal/command.ts';
import { withTargetOptions } from '../terminal/options.ts';
import { archiveOption, atOption, offlineOption } from './history-options.ts';

export function addExportCommand(program: Command): void {
  withTargetOptions(program.command('export'))
    .summary('write items to a JSON Lines file')
    .description(
      'Writes the items of one consistent moment as JSON Lines, sorted by key, with their flags and expiration times. ' +
        'Except with --at, it needs only read access to the exported keys.',
    )
    .argument('[file]', 'output file, which must not exist; - for standard output', '-')
    .option('--prefix <prefix>', 'export only the keys that start with this prefix')
    .addOption(
      new Option(
        '--backup <file>',
        'read a file written by `raftkv snapshot save` instead of the cluster; - for standard input',
      ).conflicts(['at', 'archive', 'url', 'credentials']),
    )
    .addOption(
      atOption(
        "export a past moment, from the archive or the nodes' own files; `latest` for the end of the archive",
      ).conflicts(['url', 'credentials']),
    )
    .addOption(archiveOption())
    .addOption(offlineOption())
    .rejectIfUnused(['--config'], 'with --backup', ({ backup }) => backup !== undefined)
    .examples(`
  $ raftkv export items.jsonl
  $ raftkv export --prefix config: > config.jsonl
  $ raftkv export --backup monday.snapshot --prefix orders: | gzip > orders.jsonl.gz
  $ raftkv export --at 10m --prefix config:        the items as they were ten minutes ago

A time is ${TIME_FORMATS}.
See docs/guides/export-and-import.md for the file format.`)
    .exitOverride((error) => {
      // An invalid command line never reaches the action.
      if (error.exitCode !== 0) markPipeAsFailed();
      throw error;
    })
    .action(lazyAction(async () => (await import('../commands/export/export.ts')).exportCommand));
}
