import { InvalidArgumentError, Option } from 'commander';
import { parseAddress } from '../../client/arguments.ts';
import { OPERATIONS, type WeightedOperation } from '../commands/bench/workload.ts';
import { type Command, lazyAction } from '../terminal/command.ts';
import { integerParser, listParser, nodeOption, withTargetOptions } from '../terminal/options.ts';

const parseMix = listParser(parseWeightedOperation);

export function addBenchCommand(program: Command): void {
  withTargetOptions(program.command('bench'))
    .summary('measure throughput and latency')
    .description(
      "Sends requests over many connections to all nodes of the cluster, or to any other server that speaks memcached's text " +
        'protocol, and measures throughput and latency. It uses its own keys and removes them afterward.',
    )
    .addOption(nodeOption('use only this node').conflicts('server'))
    .addOption(
      new Option('--server <host:port>', 'use this server instead of the configured nodes; can be repeated')
        .argParser(listParser(parseServer))
        .conflicts(['url', 'credentials']),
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
    .jsonOption()
    .rejectIfUnused(['--config'], 'with --server', ({ server }) => server !== undefined)
    .examples(`
  $ raftkv bench                                   nine reads for each write, through all nodes
  $ raftkv bench --mix set=1 --pipeline 16
  $ raftkv bench --rate 5000 --seconds 60          latency at a fixed rate
  $ raftkv bench --server 127.0.0.1:11211          benchmark a memcached server

With --rate, latency includes the time that a request waits to be sent because the servers are slow.
Exits with 1 if any request failed. See docs/reference/benchmarks.md for the methodology.`)
    .action(lazyAction(async () => (await import('../commands/bench/bench.ts')).benchCommand));
}

function parseServer(text: string): string {
  try {
    parseAddress(text);
    return text;
  } catch {
    throw new InvalidArgumentError('Each server must be host:port, as in 10.0.0.1:11211.');
  }
}

function parseWeightedOperation(text: string): WeightedOperation {
  const [, name, weight] = /^([a-z]+)=([1-9]\d{0,5})$/.exec(text) ?? [];
  const operation = OPERATIONS.find((each) => each === name);
  if (operation !== undefined) return { operation, weight: Number(weight) };
  throw new InvalidArgumentError(
    `"${text}" is not of the form operation=weight, such as get=9. Operations: ${OPERATIONS.join(', ')}.`,
  );
}
