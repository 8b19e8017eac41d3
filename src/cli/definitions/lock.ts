import { InvalidArgumentError } from 'commander';
import { type Command, lazyAction } from '../terminal/command.ts';
import { integerParser, STOP_GRACE_SECONDS, withTargetOptions } from '../terminal/options.ts';
import { withSignalOptions } from '../terminal/signal-options.ts';

/** Lets a command run on through a failover from a frozen leader. */
const TTL_SECONDS_DEFAULT = 15;
/** Two weeks, which fits a timer. */
const SECONDS_MAX = 1_209_600;

export function addLockCommand(program: Command): void {
  const lock = withTargetOptions(program.command('lock'))
    .summary('run a command while holding a lock')
    .description(
      'Waits for a lock, runs a command without a shell, and releases the lock. The command gets RAFTKV_LOCK_KEY and ' +
        'the fencing token RAFTKV_LOCK_TOKEN. It and its children are stopped if the lock is lost or this process is killed.',
    )
    .usage('[options] <key> -- <command...>')
    .argument('<key>', 'the key of the lock, such as lock:backup')
    .argument('<command...>', 'the program and its arguments')
    .option(
      '--ttl <seconds>',
      'how long the lock lasts if its holder dies; it is renewed while the command runs',
      integerParser(1, SECONDS_MAX),
      TTL_SECONDS_DEFAULT,
    )
    .option('--wait <seconds>', 'how long to wait for a held lock; 0 tries once (default: no limit)', parseWait)
    .option(
      '--kill-after <seconds>',
      'how long the command may take to stop after a signal, while the lock is still held',
      integerParser(1, SECONDS_MAX),
      STOP_GRACE_SECONDS,
    )
    .option('--keep-leftovers', 'let background processes run on, without the lock, when the command exits', false);
  withSignalOptions(lock)
    .examples(`
  $ raftkv lock lock:migrate -- ./migrate.sh up
  $ raftkv lock --wait 0 lock:backup -- sh -c 'pg_dump shop | gzip > shop.gz'
  $ raftkv lock --stop-order main --forward-signal HUP lock:web -- gunicorn app:app

Exits with the command's exit code, or with 74 if the lock was lost. If the command was not run, exits with
75 (the lock stayed held), 69 (the cluster is unavailable), 65 (rejected), or 126 or 127 (not executable or not found).
See docs/guides/shell-scripts.md.`)
    .action(lazyAction(async () => (await import('../commands/lock/lock.ts')).lockCommand));
}

function parseWait(text: string): number {
  if (/^\d*\.?\d+$/.test(text) && Number(text) <= SECONDS_MAX) return Number(text);
  throw new InvalidArgumentError(`It must be a number from 0 to ${SECONDS_MAX}.`);
}
