import { type Command, lazyAction } from '../terminal/command.ts';
import { offlineOption, SELECTION_NOTES, withSelectionOptions } from './history-options.ts';

export function addChangesCommand(program: Command): void {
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
  $ raftkv changes --since 1h | grep -v '  touch '      without renewals

${SELECTION_NOTES}`)
    .action(lazyAction(async () => (await import('../commands/changes.ts')).changesCommand));
}
