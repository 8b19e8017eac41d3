import { Option } from 'commander';
import type { InitOptions } from '../commands/init.ts';
import type { Command } from '../terminal/command.ts';
import { CLUSTER_NAME, CONFIG_FILE, parseId } from '../terminal/options.ts';

export function addInitCommand(program: Command): void {
  program
    .command('init')
    .summary('create a cluster.json')
    .description(
      'Creates the configuration of a new cluster, including commonly changed settings. For a cluster on this ' +
        'machine, it picks other ports and another data directory if the defaults are taken.',
    )
    .addOption(
      new Option('--nodes <number>', 'number of nodes, all on this machine (default: 3)')
        .argParser(parseId)
        .conflicts('hosts'),
    )
    .option('--hosts <names>', 'comma-separated hosts, with one node on each', parseHosts)
    .option('--cluster <name>', 'name of the cluster; nodes reject peers with a different cluster name', CLUSTER_NAME)
    .option('--tls', 'encrypt every port and require certificates', false)
    .option('--http', 'give each node a port for HTTP clients', false)
    .option('--archive', 'enable continuous backup to a directory next to the data', false)
    .option('-o, --out <file>', 'output file; it must not exist', CONFIG_FILE)
    .examples(`
  $ raftkv init --nodes 5 && raftkv spawn
  $ raftkv init --cluster shop --hosts db-1,db-2,db-3 --tls     one node per machine`)
    .action(async (options: InitOptions) => (await import('../commands/init.ts')).initCommand(options));
}

function parseHosts(text: string): string[] {
  return text.split(',').map((host) => host.trim());
}
