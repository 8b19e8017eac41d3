import { type Command, lazyAction } from '../terminal/command.ts';
import { listParser } from '../terminal/options.ts';
import { SELECTION_NOTES, withSelectionOptions } from './history-options.ts';

export function addUndoCommand(program: Command): void {
  withSelectionOptions(program.command('undo'))
    .summary('revert selected changes in the running cluster')
    .description(
      'Restores the items that the selected changes touched to their earlier state, and keeps all other writes. ' +
        'Without --apply, it only shows what it would do. Items that have been written again since are left alone.',
    )
    .option('--change <id>', 'select this change, as listed by `raftkv changes`; can be repeated', listParser(String))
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
A transaction is undone as a whole. If that would write outside --prefix, --apply asks in a terminal, and is
refused elsewhere.
Exits with 1 if the undo was refused, or if --apply left items alone because of conflicts or limits.
${SELECTION_NOTES}`)
    .action(lazyAction(async () => (await import('../commands/undo/undo.ts')).undoCommand));
}
