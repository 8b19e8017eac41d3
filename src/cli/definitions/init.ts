import { InvalidArgumentError, Option } from 'commander';
import { isSameHost } from '../../base/addresses.ts';
import type { InitOptions } from '../commands/init/init.ts';
import type { Command } from '../terminal/command.ts';
import { CONFIG_FILE, listParser, parseHost, parseId } from '../terminal/options.ts';
import { UsageError } from '../terminal/output.ts';

const PRODUCTION_CLUSTER_NAME = 'production';

export function addInitCommand(program: Command): void {
  program
    .command('init')
    .summary('create the configuration of a new cluster')
    .description(
      'Creates the configuration of a new cluster, including commonly changed settings. For a cluster on this ' +
        'machine, it picks other ports and another data directory if the defaults are taken. With --production, it creates a ' +
        'directory named after the cluster (default: production), and contacts no host. Hosts other than this ' +
        "machine's loopback addresses need --tls, --production or RAFTKV_TRUSTED_NETWORK=true.",
    )
    .addOption(
      new Option('--nodes <number>', 'number of nodes, all on this machine (default: 3)')
        .argParser(parseId)
        .conflicts('hosts'),
    )
    .option('--hosts <names>', 'comma-separated hosts, with one node on each; can be repeated', parseHosts)
    .option(
      '--cluster <name>',
      'name of the cluster, which all of its nodes must share (default: demo- and a suffix that is random or derived from --hosts; with --production, production)',
    )
    .option('--tls', 'encrypt every port and require certificates', false)
    .option('--http', 'give each node a port for HTTP clients and the data page (default: only on loopback)')
    .option('--no-http', 'leave out the HTTP ports')
    .option('--archive', 'enable continuous backup to a directory next to the data', false)
    .option('--production', 'prepare TLS, passwords, permissions, backup and systemd units for --hosts', false)
    .option(
      '--archiver <host>',
      'with --production, the machine that stores backups (default: the last host)',
      parseHost,
    )
    .option('-o, --out <file>', 'output file, or directory with --production; it must not exist', CONFIG_FILE)
    .examples(`
  $ raftkv init --nodes 5 && raftkv spawn
  $ raftkv init --production --cluster shop --hosts db-1,db-2,db-3`)
    .action(runInit);
}

async function runInit(
  options: InitOptions & { readonly production: boolean; readonly archiver?: string },
  command: Command,
): Promise<void> {
  if (!options.production) {
    if (options.archiver !== undefined) throw new UsageError('--archiver needs --production; did you mean --archive?');
    return (await import('../commands/init/init.ts')).initCommand(options);
  }
  const { cluster = PRODUCTION_CLUSTER_NAME } = options;
  const out = command.getOptionValueSource('out') === 'default' ? cluster : options.out;
  return (await import('../commands/init/production.ts')).initProductionCommand({ ...options, cluster, out });
}

function parseHosts(text: string, previous?: readonly string[]): string[] {
  const hosts = listParser(parseHost)(text, previous);
  const repeated = hosts.find((host, i) => hosts.slice(0, i).some((earlier) => isSameHost(earlier, host)));
  if (repeated !== undefined) throw new InvalidArgumentError(`It names the machine ${repeated} a second time.`);
  return hosts;
}
