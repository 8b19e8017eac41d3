import { fileURLToPath } from 'node:url';
import { Argument, InvalidArgumentError, Option } from 'commander';
import {
  addCopyCommand,
  addMemberCommands,
  addOfflineCommands,
  addPermissionsCommands,
  addUpgradeCommands,
  withMemberOptions,
} from './command-groups.ts';
import { OPERATIONS, type WeightedOperation } from './commands/bench/workload.ts';
import type { InitOptions } from './commands/init.ts';
import { addArchiveCommands } from './definitions/archive.ts';
import { addExportCommands } from './definitions/export.ts';
import { withNodeCommand } from './definitions/node.ts';
import { addSlowlogCommands } from './definitions/slowlog.ts';
import { addUndoCommands } from './definitions/undo.ts';
import { addUsageCommands } from './definitions/usage.ts';
import { completionScript, SHELLS, type Shell } from './help/completion.ts';
import { groupCommands } from './help/groups.ts';
import { newProgram } from './run.ts';
import { type Command, lazyAction } from './terminal/command.ts';
import {
  CLUSTER_NAME,
  CONFIG_FILE,
  type CommonOptions,
  integerParser,
  nodeOption,
  parseId,
  withCommonOptions,
  withConfigOption,
} from './terminal/options.ts';
import { print } from './terminal/output.ts';

/**
 * Defines the CLI's commands, options and help texts, which are also the source of the shell completions and the man
 * page. Each command's implementation is in `commands/` and is loaded only when the command runs.
 */

/**
 * Default certificate lifetime: long enough that renewal is rare, short enough that a leaked key eventually expires.
 */
const CERTIFICATE_DAYS_DEFAULT = 365;

/** Creates the `raftkv` command with all of its subcommands. */
export function createProgram(): Command {
  const program = newProgram().examples(`
  $ raftkv spawn              start a cluster on this machine
  $ raftkv status             show the state of the cluster
  $ raftkv cli set a hello    read and write items

Exit codes: 0 success, 1 failure, 2 usage error`);
  addSpawnCommand(program);
  withNodeCommand(program, async (options) => {
    const { nodeCommand } = await import('./commands/node.ts');
    await nodeCommand(options, (await import('../node/run-node.ts')).runNode);
  });
  addClusterCommands(program);
  addUsageCommands(program);
  addSlowlogCommands(program);
  addExportCommands(program);
  addArchiveCommands(program);
  addUndoCommands(program);
  addSetupCommands(program);
  addMemberCommands(program);
  addUpgradeCommands(program);
  addPermissionsCommands(program);
  addOfflineCommands(program);
  addHelpCommands(program);
  groupCommands(program);
  return program;
}

function addSpawnCommand(program: Command): void {
  withCommonOptions(program.command('spawn'))
    .summary('start every node of a cluster on this machine')
    .description(
      'Starts one process per node of the cluster, shows their logs, restarts a node that crashes, and stops them all ' +
        'on Ctrl-C. A second Ctrl-C kills them. If there is no cluster.json, it creates a three-node cluster on ' +
        '127.0.0.1, with its data and its configuration in raftkv-data. In a terminal, it omits routine log lines ' +
        'unless the log level is debug or the start takes more than 10 seconds.',
    )
    .examples(`
  $ raftkv spawn
  $ raftkv spawn --config examples/five-nodes.json
  $ raftkv spawn --data-dir /tmp/scratch --log-level debug
  $ RAFTKV_ELECTION_TIMEOUT_MS=1000 raftkv spawn > cluster.log     one JSON object per line`)
    .action(async (options: CommonOptions, command: Command) => {
      // Fork the script that started this process, because it ignores SIGUSR1 earlier in startup than this file does.
      const script = process.argv[1] ?? fileURLToPath(import.meta.url);
      const isDefault = command.getOptionValueSource('config') === 'default';
      await (await import('./commands/spawn/spawn.ts')).spawnCommand(options, script, isDefault);
    });
}

/** Defines the commands that connect to a running cluster. */
function addClusterCommands(program: Command): void {
  withConfigOption(program.command('status'))
    .summary('show the state of every node')
    .description(
      "Shows each node's role, term, leader, commit index and applied index, and reports any health problems.",
    )
    .option('--json', 'print the output as JSON', false)
    .option('--strict', 'fail on any health problem, even if the cluster is serving', false)
    .examples(`
  $ raftkv status
  $ raftkv status --json | jq .leader
  $ raftkv status --strict || echo "the cluster needs attention"

Exits with 0 if the cluster accepts reads and writes, otherwise 1. With --strict, any health problem also exits with 1.`)
    .action(lazyAction(async () => (await import('./commands/status.ts')).statusCommand));

  withConfigOption(program.command('top'))
    .summary('monitor the cluster live')
    .description(
      "Shows each node's role, applied index, request rates and latencies, disk and memory usage, and health problems, updated " +
        'every second. Use the up and down keys to select a node and see its details, and q to quit.',
    )
    .option('--once', 'print one table and exit (the default if the output is not a terminal)', false)
    .examples(`
  $ raftkv top
  $ raftkv top --once

It gets the whole cluster's state from one node, and fails over to the next if that node goes down.`)
    .action(lazyAction(async () => (await import('./commands/top/top.ts')).topCommand));

  withConfigOption(program.command('cli'))
    .summary('read and write items')
    .description(
      'Runs one command against the store through any available node. Without a command, it starts a shell or reads commands from ' +
        'standard input.',
    )
    .argument(
      '[command...]',
      'get, set, add, cas, delete, incr, decr, touch, keys, list, follow, watch or help, and its arguments',
    )
    .option('--json', 'print the output as JSON', false)
    .option('--ttl <seconds>', 'time until the item expires (default: never)', parseId)
    .option('--keep-ttl', 'for set and cas: keep the expiration time of the existing item', false)
    .option('--file <path>', 'read the value from a file; - for standard input')
    .examples(`
  $ raftkv cli                                     start an interactive shell
  $ raftkv cli set a hello --ttl 60
  $ raftkv cli get a
  $ raftkv cli set photo --file cat.jpg
  $ raftkv cli get photo > copy.jpg                write only the raw value
  $ raftkv cli watch                               stream the writes of all clients
  $ raftkv cli help set

Exits with 0 if the command succeeded, and 1 if it failed, found nothing or changed nothing.`)
    .action(lazyAction(async () => (await import('./commands/cli/cli.ts')).cliCommand));

  addCopyCommand(program);
  addBenchCommand(program);

  withMemberOptions(program.command('check'))
    .summary('compare the states of all replicas')
    .description(
      'Has every replica compute a digest of its state at the same log index, without interrupting service, and compares the ' +
        'digests. A replica that differs from the majority takes itself out of service. The nodes also run this check every ' +
        'ten minutes (checkpointIntervalMs).',
    )
    .examples(`
  $ raftkv check
  $ raftkv check --json | jq .nodes

Exits with 0 if all members have the same digest, otherwise 1.`)
    .action(lazyAction(async () => (await import('./commands/member/member.ts')).checkCommand));
}

function addBenchCommand(program: Command): void {
  withConfigOption(program.command('bench'))
    .summary('measure throughput and latency')
    .description(
      "Sends requests over many connections to all nodes of the cluster, or to any other server that speaks memcached's text " +
        'protocol, and measures throughput and latency. It uses its own keys and removes them afterward.',
    )
    .addOption(nodeOption('use only this node').conflicts('server'))
    .option(
      '--server <host:port>',
      'use this server instead of the configured nodes; can be repeated',
      collectRepeatedOption,
    )
    .option('--seconds <number>', 'duration of the measurement', integerParser(1, 86_400), 10)
    .option('--warmup <seconds>', 'duration of the warm-up before the measurement', integerParser(0, 3_600), 2)
    .option('--connections <number>', 'number of connections, spread across the servers', integerParser(1, 10_000), 64)
    .option('--pipeline <number>', 'maximum in-flight requests per connection', integerParser(1, 1_000), 1)
    .option(
      '--rate <number>',
      'requests per second (default: as fast as the servers respond)',
      integerParser(1, 10_000_000),
    )
    .addOption(
      new Option('--mix <list>', 'operations and their weights: get, set, add, delete, incr, touch')
        .argParser(parseMix)
        .default(parseMix('get=9,set=1'), 'get=9,set=1'),
    )
    .option('--keys <number>', 'number of items', integerParser(1, 100_000_000), 10_000)
    .option('--value-bytes <number>', 'size of each value in bytes', integerParser(1, 128 * 1024 * 1024), 100)
    .option('--json', 'print the output as JSON', false)
    .examples(`
  $ raftkv bench                                   nine reads for each write, through all nodes
  $ raftkv bench --mix set=1 --pipeline 16
  $ raftkv bench --rate 5000 --seconds 60          latency at a fixed rate
  $ raftkv bench --server 127.0.0.1:11211          benchmark a memcached server

With --rate, latency includes the time that a request waits to be sent because the servers are slow.
Exits with 1 if any request failed. See docs/reference/benchmarks.md for the methodology.`)
    .action(lazyAction(async () => (await import('./commands/bench/bench.ts')).benchCommand));
}

/** Defines the commands that create the files for a new cluster. */
function addSetupCommands(program: Command): void {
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
    .action(async (options: InitOptions) => (await import('./commands/init.ts')).initCommand(options));

  withConfigOption(program.command('certs'))
    .summary('create TLS certificates for development')
    .description(
      'Creates a certificate authority (CA) and certificates for each configured node, for operators and for clients.',
    )
    .option('-o, --out <directory>', 'output directory; existing files are not overwritten', 'certs')
    .option('--missing', 'issue only missing certificates, signed by the existing CA, for added nodes', false)
    .addOption(new Option('--renew', 'replace all certificates, signed by the existing CA').conflicts('missing'))
    .addOption(
      new Option('--new-authority', 'create a new CA and add it to ca.crt alongside the old one').conflicts([
        'missing',
        'renew',
      ]),
    )
    .addOption(
      new Option('--drop-old-authority', 'remove the old CA from ca.crt').conflicts([
        'missing',
        'renew',
        'newAuthority',
      ]),
    )
    .option('--days <number>', 'validity in days', integerParser(1, 9_999), CERTIFICATE_DAYS_DEFAULT)
    .examples(`
  $ raftkv certs
  $ raftkv certs --config examples/secure.json --out examples/certs
  $ raftkv certs --missing                         after adding a node to cluster.json
  $ raftkv certs --renew                           before the certificates expire

The output shows what to add to the configuration. To use your own certificates, see docs/guides/security.md.`)
    .action(lazyAction(async () => (await import('./commands/certs/certs.ts')).certsCommand));
}

function parseHosts(text: string): string[] {
  return text.split(',').map((host) => host.trim());
}

/** Defines the commands whose output is generated from the command definitions. */
function addHelpCommands(program: Command): void {
  program
    .command('completion')
    .summary('print a shell completion script')
    .description('Prints a script that enables tab completion of commands and options.')
    .addArgument(new Argument('<shell>', 'the shell to generate the script for').choices(SHELLS))
    .examples(`
  $ source <(raftkv completion bash)               in ~/.bashrc
  $ source <(raftkv completion zsh)                in ~/.zshrc, after compinit
  $ raftkv completion fish | source                in ~/.config/fish/config.fish`)
    .action((shell: Shell) => print(completionScript(program, shell)));

  // The build saves this command's output for `man raftkv`.
  program
    .command('man', { hidden: true })
    .description('Prints the manual page.')
    .action(async () => print((await import('./help/man-page.ts')).manPage(program, new Date())));
}

function collectRepeatedOption(value: string, values: readonly string[] = []): readonly string[] {
  return [...values, value];
}

/** Parses an operation mix such as `get=9,set=1`. */
function parseMix(text: string): readonly WeightedOperation[] {
  return text.split(',').map((part) => {
    const [, name, weight] = /^([a-z]+)=([1-9]\d{0,5})$/.exec(part) ?? [];
    const operation = OPERATIONS.find((each) => each === name);
    if (operation !== undefined) return { operation, weight: Number(weight) };
    throw new InvalidArgumentError(
      `"${part}" is not of the form operation=weight, such as get=9. Operations: ${OPERATIONS.join(', ')}.`,
    );
  });
}
