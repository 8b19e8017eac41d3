import { existsSync } from 'node:fs';
import { styleText } from 'node:util';
import { findListenAddresses } from '../../../base/addresses.ts';
import { type Clock, systemClock } from '../../../base/clock.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { formatCountWithNoun } from '../../../base/format.ts';
import type { Logger } from '../../../base/logger.ts';
import { packageFile } from '../../../base/package.ts';
import { requireProtectedPorts } from '../../../config/exposure.ts';
import { loadConfig, nodeDirectory } from '../../../config/load.ts';
import type { Config } from '../../../config/schema.ts';
import { requireNoOverlookedData } from '../../../node/overlooked-data.ts';
import { findLocalLockHolder } from '../../../offline/directory.ts';
import { HEARTBEAT_MS } from '../../../storage/lock/protocol.ts';
import { describeHolder } from '../../../storage/lock/record.ts';
import type { SystemInfo } from '../../../storage/lock/system.ts';
import { createLocalCluster, ignoreInGit } from '../../files/new-config.ts';
import { createLogger, createOutput, createPretty, reloadLogLevel, supportsColor } from '../../terminal/log.ts';
import { type CommonOptions, LOCAL_CONFIG_FILE, nodeArguments } from '../../terminal/options.ts';
import { EXIT_FAILURE, EXIT_OK } from '../../terminal/output.ts';
import { installSignalHandlers } from '../../terminal/signals.ts';
import { exitAfterOutput, neverBlockOn } from '../../terminal/standard-streams.ts';
import { withRunnableCommands } from '../../terminal/suggested-commands.ts';
import { describeCluster, describeUnlistedMajority, logCluster, logUnlistedMajority } from './banner.ts';
import { jsonFormat, type LineFormat, type LineSource, prettyFormat } from './node-output.ts';
import { startSpawner } from './spawner.ts';
import { type ChildId, childName } from './supervisor.ts';
import { TerminalLog } from './terminal-log.ts';

/** `raftkv spawn`: runs a whole cluster on this machine until Ctrl-C or SIGTERM. */

const NODE_COLORS = ['cyan', 'magenta', 'yellow', 'green', 'blue', 'red'] as const;
const SPAWNER_NAME = 'raftkv';

/**
 * Resolves once the node processes have been started.
 * @param isDefault whether `config` is the default path rather than the user's choice; a missing file is created only
 * in that case
 */
export async function spawnCommand(given: CommonOptions, isDefault: boolean): Promise<void> {
  neverBlockOn('stdout', 'stderr');
  const isNew = isDefault && !existsSync(given.config);
  const options = isNew ? { ...given, config: LOCAL_CONFIG_FILE } : given;
  if (isNew) await createLocalCluster(LOCAL_CONFIG_FILE);
  const { config, file, warnings } = loadConfig({ file: options.config, environment: process.env, flags: options });
  const onTerminal = process.stdout.isTTY === true;
  const format = onTerminal ? await terminalFormat(config) : jsonFormat;
  const { write } = createOutput();
  const show = (line: string, source: LineSource) => write(format(line, source));
  const isVerbose = (): boolean => logger.isLevelEnabled('debug');
  const terminalLog = onTerminal ? new TerminalLog({ clock: systemClock, isVerbose, show }) : null;
  const onLine = terminalLog?.write.bind(terminalLog) ?? show;
  const ownOutput = { write: (line: string) => onLine(line.trimEnd(), { nodeId: 0, stream: 'stdout' }) };
  const logger = createLogger(config.logLevel, {}, ownOutput);
  // Scripts wait for these lines, so like the banner in a terminal, they do not depend on the log level.
  const announcer = createLogger('info', {}, ownOutput);
  for (const warning of warnings) logger.warn({}, warning);

  if (isDefault && options.config === LOCAL_CONFIG_FILE) {
    const what = isNew ? 'created' : 'using';
    logger.info({}, `no cluster.json here: ${what} ${LOCAL_CONFIG_FILE}; data in ${config.dataDir}`);
  }
  if (config.archive !== undefined && config.archive.dir === undefined) {
    const remedy = 'Set it to the directory for continuous backup, or remove the other archive settings.';
    throw new RaftkvError('CONFIG_INVALID', `${options.config}: archive.dir is missing`, remedy);
  }
  await Promise.all(config.nodes.map((node) => requireProtectedPorts(config, node, findKnownAddresses)));
  await requireClusterStopped(config, systemClock, logger);
  await requireNoOverlookedData(config);
  await ignoreInGit(config.dataDir);
  if (config.archive?.dir !== undefined) await ignoreInGit(config.archive.dir);

  if (onTerminal) write(`Starting ${formatCountWithNoun(config.nodes.length, 'node')}...\n`);
  let stopping = false;
  const spawner = startSpawner({
    config,
    script: packageFile('bin/raftkv.js'),
    argumentsFor: (id) =>
      id === 'archiver' ? archiverArguments(file, options) : nodeArguments({ ...options, config: file, id }),
    clock: systemClock,
    logger,
    onLine,
    onServing(view) {
      terminalLog?.enter('serving');
      if (onTerminal) write(withRunnableCommands(describeCluster(config, view, options.config)));
      else logCluster(announcer, config, view);
    },
    onMajorityUnlisted(ids) {
      if (onTerminal) write(withRunnableCommands(describeUnlistedMajority(config, ids)));
      else logUnlistedMajority(announcer, config, ids);
    },
    onAllDown() {
      if (stopping || existsSync(file)) return;
      logger.error({}, `${file} was moved or deleted, so no node can restart; exiting`);
      exitAfterOutput(EXIT_FAILURE);
    },
    onAllFailedToStart() {
      logger.error({}, 'no node can start; exiting');
      exitAfterOutput(EXIT_FAILURE);
    },
  });

  const stop = async (reason: string) => {
    if (stopping) return;
    stopping = true;
    terminalLog?.enter('stopping');
    // The terminal has echoed ^C without a line break.
    if (onTerminal && reason === 'SIGINT') write('\n');
    logger.info({ reason }, `stopping all nodes; ${onTerminal ? 'press Ctrl-C' : 'repeat the signal'} to kill them`);
    const clean = await spawner.stop();
    logger.info({}, clean ? 'all nodes stopped' : 'all nodes stopped, but not all of them cleanly');
    if (clean) process.exit(EXIT_OK);
    exitAfterOutput(EXIT_FAILURE);
  };
  const reload = () => {
    reloadLogLevel(logger, options);
    spawner.reload();
  };
  let wasAskedToStop = false;
  const stopOrKill = (reason: string) => {
    if (wasAskedToStop) {
      logger.warn({}, `${reason} again: killing all nodes`);
      spawner.kill();
    }
    wasAskedToStop = true;
    void stop(reason);
  };
  installSignalHandlers('spawner', stopOrKill, reload);
  // The reader has closed the pipe, as in `raftkv spawn | head`. This never counts as one of two Ctrl-Cs, because a
  // single one also ends the reader of `raftkv spawn | tee log`.
  process.stdout.once('error', () => void stop('closed output'));
}

/** A name that does not resolve yet must not delay the other nodes. Its node waits for it, and checks it then. */
async function findKnownAddresses({ host }: { readonly host: string }): Promise<readonly string[]> {
  const found = await findListenAddresses(host);
  return 'message' in found ? [] : found;
}

function archiverArguments(file: string, { logLevel }: CommonOptions): string[] {
  return ['archive', 'run', '--config', file, ...(logLevel === undefined ? [] : ['--log-level', logLevel])];
}

/** How long to wait for a previous cluster to exit. A node whose spawner was killed shuts down within 5 s. */
const STOPPING_MS_MAX = 6_000;
const STOPPING_CHECK_INTERVAL_MS = 250;
/** How long to wait for a heartbeat before leaving it to each node to watch its lock. */
const HEARTBEAT_WAIT_MS = 2 * HEARTBEAT_MS;

/**
 * Guards against starting the same cluster twice. Resolves as soon as any node's data directory is unlocked, which is
 * normally immediately. Only a node's heartbeat proves that the cluster is running.
 * @throws RaftkvError DATA_DIR_LOCKED if all data directories stay locked
 */
export async function requireClusterStopped(
  config: Config,
  clock: Clock,
  logger: Logger,
  system?: SystemInfo,
): Promise<void> {
  const findHolders = () => config.nodes.map(({ id }) => findLocalLockHolder(nodeDirectory(config, id), system));
  const initial = findHolders();
  let hasWarned = false;
  for (let waitedMs = 0; ; waitedMs += STOPPING_CHECK_INTERVAL_MS) {
    const holders = findHolders().filter((holder) => holder !== null);
    const [first] = holders;
    if (first === undefined || holders.length < config.nodes.length) return;
    const suspended = holders.find(({ status }) => status === 'suspended');
    if (suspended !== undefined) throw suspended.error;
    const active = holders.filter(({ record }, i) => record.beat !== initial[i]?.record.beat);
    const isUnproven = holders.some((holder) => holder.status === 'likely' && !active.includes(holder));
    if (isUnproven && waitedMs >= HEARTBEAT_WAIT_MS) return;
    const node = active.find(({ record }) => record.holder.role === undefined);
    if (node !== undefined) {
      const what = `cluster ${config.cluster} is already running with the data in ${config.dataDir}: node ${config.nodes[holders.indexOf(node)]?.id} is ${describeHolder(node.record)}`;
      const remedy = 'Use the running cluster (see `raftkv status`), or stop it first.';
      if (waitedMs >= STOPPING_MS_MAX) throw new RaftkvError('DATA_DIR_LOCKED', what, remedy);
      if (!hasWarned) logger.warn({}, `${what}; waiting up to ${STOPPING_MS_MAX / 1000} s in case it is stopping`);
      hasWarned = true;
    } else if (waitedMs >= STOPPING_MS_MAX) throw first.error;
    await new Promise<void>((resolve) => void clock.after(STOPPING_CHECK_INTERVAL_MS, resolve));
  }
}

async function terminalFormat({ nodes, archive }: Config): Promise<LineFormat> {
  const useColors = supportsColor(process.stdout);
  const nameOf = (nodeId: ChildId) => (nodeId === 0 ? SPAWNER_NAME : childName(nodeId));
  const ids: ChildId[] = [0, ...nodes.map(({ id }) => id), ...(archive ? ['archiver' as const] : [])];
  const width = Math.max(...ids.map((id) => nameOf(id).length));
  const pretty = await createPretty(useColors);
  return prettyFormat(pretty, (nodeId) => {
    const prefix = `${nameOf(nodeId).padEnd(width)} | `;
    const color = NODE_COLORS[nodes.findIndex(({ id }) => id === nodeId) % NODE_COLORS.length];
    return useColors && color !== undefined ? styleText(color, prefix) : prefix;
  });
}
