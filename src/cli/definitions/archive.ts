import { Option } from 'commander';
import { LOG_LEVELS } from '../../base/logger.ts';
import { type Command, lazyAction } from '../terminal/command.ts';
import { withConfigOption } from '../terminal/options.ts';
import { offlineOption } from './history-options.ts';

/** Defines `raftkv archive` and its subcommands. */
export function addArchiveCommands(program: Command): void {
  const archive = program
    .command('archive')
    .summary('back up continuously, and check the backup')
    .description(
      'An archive is a continuous backup: base snapshots and every write since. It lets you restore any moment with ' +
        '`raftkv snapshot save --at`, and revert mistakes with `raftkv undo`.',
    );

  withArchiveOptions(archive.command('run'))
    .summary("copy the cluster's log to a directory, continuously")
    .description(
      "Streams the cluster's log from any node into the archive, adds base snapshots, and prunes old files according to " +
        'archive.keepDays and archive.bytesMax. It can run on any machine with full admin access to the nodes, and ' +
        'retries after any failure. `raftkv spawn` starts it if the configuration has an archive.',
    )
    .addOption(
      new Option('--log-level <level>', 'minimum log level; overrides the configuration file').choices(LOG_LEVELS),
    )
    .examples(`
  $ raftkv archive run
  $ raftkv archive run --archive /mnt/backup/raftkv
  $ RAFTKV_ARCHIVE_DIR=/mnt/backup/raftkv RAFTKV_ARCHIVE_KEEP_DAYS=30 raftkv archive run`)
    .action(lazyAction(async () => (await import('../commands/archive/run.ts')).archiveRunCommand));

  withArchiveOptions(archive.command('status'))
    .summary('show what the archive can restore')
    .description(
      'Shows the restorable ranges, verifies their checksums, and checks that the archive has everything that the ' +
        'cluster has committed.',
    )
    .option('--quick', 'read only the ends of each file, which finds missing files but not all damage', false)
    .jsonOption()
    .examples(`
  $ raftkv archive status
  $ raftkv archive status --json | jq .ranges

Exits with 0 if the archive is up to date. Exits with 1 if it is behind, a file is damaged or missing, or the cluster
was rolled back or cannot be reached.`)
    .action(lazyAction(async () => (await import('../commands/archive/status.ts')).archiveStatusCommand));

  withArchiveOptions(archive.command('verify'))
    .summary('replay the whole archive and compare it with the cluster')
    .description(
      'Checks every checksum and replays every entry. It compares the result with each base snapshot and, if the cluster ' +
        "is running, with the cluster's own state digest. It needs as much memory as a node.",
    )
    .addOption(offlineOption())
    .jsonOption()
    .examples(`
  $ raftkv archive verify
  $ raftkv archive verify --archive /mnt/copy --offline      check a copy on its own

Exits with 0 if the archive is intact. Exits with 1 if it is damaged, or the running cluster has a different history.`)
    .action(lazyAction(async () => (await import('../commands/archive/verify.ts')).archiveVerifyCommand));
}

function withArchiveOptions(command: Command): Command {
  return withConfigOption(command).option(
    '--archive <directory>',
    'archive directory; overrides the configuration file',
  );
}
