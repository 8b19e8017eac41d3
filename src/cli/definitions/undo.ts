import { TIME_FORMATS } from '../../replay/times.ts';
import { type Command, lazyAction } from '../terminal/command.ts';
import { withConfigOption } from '../terminal/options.ts';
import { offlineOption } from './archive.ts';
import { archiveOption, parseCounter, parseTimeOption } from './history-options.ts';

const NOTES = `A time is ${TIME_FORMATS}.
See docs/guides/undo.md.`;

/** Defines `raftkv changes` and `raftkv undo`. */
export function addUndoCommands(program: Command): void {
  withSelectionOptions(program.command('changes'))
    .summary('list who changed what, and when')
    .description(
      'Lists changes to items, oldest first, with the ids that `raftkv undo` accepts. It reads the archive or, ' +
        "without one, the nodes' own files.",
    )
    .argument('[key]', 'list only the changes to this key')
    .addOption(offlineOption())
    .option('--values', 'also show the old and new values, and each item of a flush', false)
    .option('--json', 'print one JSON object per line', false)
    .examples(`
  $ raftkv changes --since 1h
  $ raftkv changes config:theme --values
  $ raftkv changes --user deploy --since 14:02 --until 14:05

${NOTES}`)
    .action(lazyAction(async () => (await import('../commands/changes.ts')).changesCommand));

  withSelectionOptions(program.command('undo'))
    .summary('revert selected changes in the running cluster')
    .description(
      'Restores the items that the selected changes touched to their earlier state, and keeps all other writes. ' +
        'Without --apply, it only shows what it would do. Items that have been written again since are left alone.',
    )
    .option('--change <id>', 'select this change, as listed by `raftkv changes`; can be repeated', collect<string>)
    .option('--apply', 'perform the undo instead of previewing it', false)
    .option('--force', 'also restore items that have been written again since', false)
    .option(
      '--split-transactions',
      'restore each key on its own, even if a transaction wrote it together with others',
      false,
    )
    .option('--json', 'print the output as JSON, including every key', false)
    .examples(`
  $ raftkv undo --change 5512.0                    preview
  $ raftkv undo --change 5512.0 --apply
  $ raftkv undo --user deploy --prefix config: --since 14:02 --until 14:05

--apply prints a command that repeats exactly the same selection, and one that reverts the undo.
Exits with 1 if --apply was interrupted or had to skip items; conflicts alone do not count as a failure.
${NOTES}`)
    .action(lazyAction(async () => (await import('../commands/undo/undo.ts')).undoCommand));
}

function withSelectionOptions(command: Command): Command {
  return withConfigOption(command)
    .option('--prefix <prefix>', 'select changes to keys that start with this prefix')
    .option('--user <name>', 'select changes made by this user')
    .option('--since <time>', 'select changes made at or after this time', parseTimeOption)
    .option('--until <time>', 'select changes made at or before this time', parseTimeOption)
    .option('--last-entry <index>', 'select changes up to this log entry', parseCounter)
    .option(
      '--session <id>',
      'select changes made in this client session, such as those of one undo; can be repeated',
      (text, previous?: number[]) => collect(parseCounter(text), previous),
    )
    .addOption(archiveOption());
}

function collect<Value>(value: Value, previous: readonly Value[] = []): Value[] {
  return [...previous, value];
}
