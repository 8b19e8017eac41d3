/** The trials of docs/guides/backup-and-restore.md. Backups need an admin port, so their tests start a cluster. */
import type { Table } from './trial.ts';

export const BACKUPS: Table = {
  'docs/guides/backup-and-restore.md backup.sh': {
    repeats: 'nightly-backup.gate.test.ts runs it twice at once.',
    expires: 'It stores nothing in the cluster.',
    grows: 'nightly-backup.gate.test.ts runs it with more backups than it keeps.',
    inputs:
      'Its only input is a directory. nightly-backup.gate.test.ts passes a missing one, and one with an odd name.',
  },
};
