import { existsSync } from 'node:fs';
import { InvalidArgumentError, Option } from 'commander';
import { describeHostRule, isHost, isWildcard, normalizeHost } from '../../base/addresses.ts';
import { previewValue } from '../../base/errors.ts';
import { sortedIds } from '../../base/format.ts';
import { LOG_LEVELS } from '../../base/logger.ts';
import type { Flags } from '../../config/load.ts';
import type { Config, NodeConfig } from '../../config/schema.ts';
import type { Command } from './command.ts';
import { UsageError } from './output.ts';

/** Options shared by several commands, and parsers for their values. */

export const CONFIG_FILE = 'cluster.json';
/** Created by `raftkv spawn` if there is no `CONFIG_FILE`. */
export const LOCAL_CONFIG_FILE = 'raftkv-data/cluster.json';
const CONFIG_FILE_DEFAULT = !existsSync(CONFIG_FILE) && existsSync(LOCAL_CONFIG_FILE) ? LOCAL_CONFIG_FILE : CONFIG_FILE;
/** The data directory of the units in deploy/systemd. */
export const UNIT_DATA_DIR = '/var/lib/raftkv';
/** Long enough that renewal is rare, short enough that a leaked key eventually expires. */
export const CERTIFICATE_DAYS_DEFAULT = 365;
/** How long a user's command may take to stop before it gets SIGKILL, as with `docker stop`. */
export const STOP_GRACE_SECONDS = 10;

/** The options of every command that runs nodes. */
export interface CommonOptions extends Flags {
  /** Path of cluster.json. */
  readonly config: string;
}

export interface NodeOptions extends CommonOptions {
  readonly id: number;
  /** Join an existing cluster. Otherwise, this node may bootstrap a new cluster with the other configured nodes. */
  readonly join?: boolean;
}

/** Builds the command-line arguments that start a node. */
export function nodeArguments({ id, config, dataDir, logLevel }: NodeOptions): string[] {
  const flags = { '--id': id, '--config': config, '--data-dir': dataDir, '--log-level': logLevel };
  return ['node', ...Object.entries(flags).flatMap(([flag, value]) => (value === undefined ? [] : [flag, `${value}`]))];
}

export function withConfigOption(command: Command): Command {
  return command.addOption(
    new Option('-c, --config <file>', 'cluster configuration file').env('RAFTKV_CONFIG').default(CONFIG_FILE_DEFAULT),
  );
}

/** For commands that need only the client port. `admin/client-target.ts` reads the variables. */
export function withTargetOptions(command: Command): Command {
  return withConfigOption(command)
    .option('--url <url>', 'connect without a configuration file, to raftkv[s]://user@host1,host2 (env: RAFTKV_URL)')
    .option(
      '--credentials <directory>',
      "connect with an application's clients/USER directory (env: RAFTKV_CREDENTIALS)",
    );
}

export function withCommonOptions(command: Command): Command {
  return withConfigOption(command)
    .option('--data-dir <directory>', 'data directory of the nodes; overrides the configuration file')
    .addOption(
      new Option('--log-level <level>', 'minimum log level; overrides the configuration file').choices(LOG_LEVELS),
    );
}

/** Returns a parser for a decimal integer from `min` to `max`. */
export function integerParser(min: number, max: number): (text: string) => number {
  return (text) => {
    if (/^\d{1,15}$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
    throw new InvalidArgumentError(`It must be an integer from ${min} to ${max}.`);
  };
}

/** memcached stores 32 bits with each item. */
export const parseItemFlags = integerParser(0, 2 ** 32 - 1);

/** Parses a bound of a counter, which is an unsigned 64-bit integer. */
export function parseBound(text: string): bigint {
  const max = 2n ** 64n - 1n;
  if (/^\d{1,20}$/.test(text) && BigInt(text) <= max) return BigInt(text);
  throw new InvalidArgumentError(`It must be an integer from 0 to ${max}.`);
}

/** Like `parseBound`, but also accepts `Infinity`, for no bound. */
export function parseMax(text: string): bigint | number {
  return text === 'Infinity' ? Number.POSITIVE_INFINITY : parseBound(text);
}

/** Parses a node id or any other positive integer. */
export function parseId(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) throw new InvalidArgumentError('It must be a positive integer.');
  return Number(text);
}

export function parseHost(text: string): string {
  const host = normalizeHost(text);
  if (isHost(host) && !isWildcard(host)) return host;
  const rule = isHost(host) ? 'an address at which other machines can reach this one' : describeHostRule(text);
  throw new InvalidArgumentError(`${previewValue(text)} must be ${rule}.`);
}

/** Parses a host in which `{id}` stands for a node's id. */
export function parseHostPattern(text: string): string {
  if (!text.includes('{id}')) return parseHost(text);
  const pattern = text.replace(/\.$/, '');
  const example = pattern.replaceAll('{id}', '1');
  if (isHost(example)) return pattern;
  throw new InvalidArgumentError(`${previewValue(text)} must be ${describeHostRule(example)}.`);
}

/** Creates the `--node` option, which selects the node that a command contacts. */
export function nodeOption(description = 'node to contact (default: try each configured node in order)'): Option {
  return new Option('--node <id>', description).argParser(parseId);
}

/** Returns the number at the end of a host name, ignoring the domain. @throws UsageError if it is missing or 0 */
export function idInHostName(hostName: string): number {
  const [label = ''] = hostName.split('.');
  const id = Number(/\d{1,9}$/.exec(label)?.[0] ?? 0);
  if (id > 0) return id;
  throw new UsageError(
    `--id-from-hostname: the host name "${label}" does not end in a positive number; for a StatefulSet, set ordinals.start to 1`,
  );
}

/** @throws UsageError if the configuration does not list the node */
export function requireNode(config: Config, id: number): NodeConfig {
  const node = config.nodes.find((each) => each.id === id);
  if (node !== undefined) return node;
  const ids = sortedIds(config.nodes.map((each) => each.id)).join(', ');
  throw new UsageError(`cluster ${config.cluster} has no node ${id}; it has ${ids}`);
}

/** Returns the parser of a list, whose items are separated by commas or spaces, or given by repeating the option. */
export function listParser<Item>(parseItem: (text: string) => Item) {
  return (text: string, previous: readonly Item[] = []): Item[] => {
    const items = text
      .trim()
      .replace(/\s*,$/, '')
      .split(/\s*,\s*|\s+/);
    // In `$A,$B,$C`, an empty item is a variable that is not set.
    if (items.includes('')) throw new InvalidArgumentError('The list has an empty item.');
    return [...previous, ...items.map((item) => parseItem(item))];
  };
}

export function withMemberOptions(command: Command): Command {
  return withConfigOption(command).addOption(nodeOption()).jsonOption();
}
