import { unquote } from '../../base/user-input.ts';
import { type Command, lazyAction } from '../terminal/command.ts';
import { withTargetOptions } from '../terminal/options.ts';

/** Defines `raftkv copy`. */
export function addCopyCommand(program: Command): void {
  withTargetOptions(program.command('copy'))
    .summary('import items from memcached or another cluster')
    .description(
      'Copies all items from a running server into the cluster, preserving their flags and remaining TTL. It is safe to run ' +
        'repeatedly: it copies new and changed items, and keeps items that clients have written to the cluster.',
    )
    .requiredOption('--from <host:port>', 'the source: memcached 1.5.7 or later, or any raftkv node', unquote)
    .option('--from-auth-file <file>', 'file containing user:password, if the source requires a login')
    .option(
      '--from-tls [file]',
      'connect to the source over TLS, trusting the CA in this file (default: the CA in the configuration)',
    )
    .option('--prefix <prefix>', 'copy only the keys that start with this prefix')
    .option('--overwrite', 'also replace items that clients have written to the cluster', false)
    .option('--dry-run', 'report what would be copied without changing anything', false)
    .jsonOption()
    .examples(`
  $ raftkv copy --from 10.0.0.7:11211
  $ raftkv copy --from 10.0.0.7:11211 --dry-run    show what has changed since the last copy

Exits with 0 if the cluster has all items, otherwise 1. See docs/guides/memcached-clients.md.`)
    .action(lazyAction(async () => (await import('../commands/copy/copy.ts')).copyCommand));
}
