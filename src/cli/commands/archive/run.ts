import { basename } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { Archiver } from '../../../archive/archiver.ts';
import { isClusterId } from '../../../archive/names.ts';
import { repeat, systemClock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import { loadConfig } from '../../../config/load.ts';
import { ARCHIVE_DEFAULTS, type Config } from '../../../config/schema.ts';
import { isSpawned } from '../../../node/messages.ts';
import { fileDisk } from '../../../storage/disk/disk.ts';
import { lockDataDir, lockGuardedDisk } from '../../../storage/lock/lock.ts';
import { loadOperatorAccess } from '../../admin/admin-client.ts';
import { createClusterSource } from '../../history/cluster-source.ts';
import type { ArchiveOptions } from '../../history/locate.ts';
import { createLogger, createOutput, createPretty, reloadLogLevel, supportsColor } from '../../terminal/log.ts';
import type { CommonOptions } from '../../terminal/options.ts';
import { EXIT_FAILURE, EXIT_OK, rethrowWithRemedy, UsageError } from '../../terminal/output.ts';
import { installSignalHandlers } from '../../terminal/signals.ts';
import { neverBlockOn } from '../../terminal/standard-streams.ts';
import { chooseDirectory, chooseMetricsPort, explainDirectoryError } from './directory.ts';
import { openMetricsPort } from './metrics.ts';

/**
 * `raftkv archive run`: archives the cluster in the foreground.
 *
 *   request to stop (see `signals.ts`) → fetch the last entries, finish the open file → exit 0
 *   request to reload → reload the nodes' addresses and the log level
 */

/** How long a shutdown waits for the last entries. Whatever is left is fetched after the next start. */
const DRAIN_MS_MAX = 1_000;
/** A slower shutdown is hung on the disk. Exiting is safe, because the archive survives a crash at any point. */
const STOP_MS_MAX = 5_000;
/** Changed addresses are picked up within this time, even without SIGHUP. */
const RELOAD_INTERVAL_MS = 60_000;

/** @throws RaftkvError DATA_DIR_LOCKED, PORT_UNAVAILABLE, FORMAT_UNSUPPORTED, file errors; UsageError */
export async function archiveRunCommand(options: ArchiveOptions & CommonOptions): Promise<void> {
  neverBlockOn('stdout', 'stderr');
  const load = () => loadConfig({ file: options.config, environment: process.env, flags: options });
  const { config, warnings } = load();
  const { directory, warning: conflict } = await chooseDirectory(config, options, process.env);
  if (isClusterId(basename(directory)))
    throw new UsageError(`${directory} is the folder of one cluster id; pass the directory that contains it`);
  const output = process.stdout.isTTY ? createOutput(await createPretty(supportsColor(process.stdout))) : undefined;
  const logger = createLogger(config.logLevel, { process: 'archiver' }, output);
  // The spawner has already printed the configuration warnings.
  for (const warning of isSpawned() ? [] : warnings) logger.warn({}, warning);
  if (conflict !== undefined) logger.warn({}, conflict);
  const source = await createReloadingSource(config, () => load().config.nodes, logger);
  // While waiting for the lock, there is nothing to finish.
  let stop: (reason: string) => void = () => process.exit(EXIT_OK);
  const reload = () => {
    reloadLogLevel(logger, options);
    source.reload();
  };
  installSignalHandlers('server', (reason) => stop(reason), reload);
  const lock = await lockArchive(directory, logger);
  try {
    const { keepDays, bytesMax, metricsListenHost } = config.archive ?? ARCHIVE_DEFAULTS;
    const archiver = new Archiver({
      disk: lockGuardedDisk(fileDisk, () => lock.check(), directory),
      source,
      ...{ directory, clusterName: config.cluster, retention: { keepDays, bytesMax }, clock: systemClock, logger },
    });
    const metricsPort = chooseMetricsPort(config, process.env);
    if (metricsPort !== undefined)
      await openMetricsPort(metricsListenHost, metricsPort, () => archiver.status(), logger);
    const stopped = new AbortController();
    stop = createStop(archiver, logger, stopped);
    logger.info({ directory, keepDays, bytesMax, metricsPort }, 'started');
    await archiver.run(stopped.signal);
    logger.info({ archivedIndex: archiver.status().archivedIndex }, 'stopped');
  } finally {
    await lock.release();
  }
  process.exit(EXIT_OK);
}

async function createReloadingSource(config: Config, loadNodes: () => Config['nodes'], logger: Logger) {
  const access = await loadOperatorAccess(config, (error) =>
    logger.error({ err: error }, 'cannot reload the credentials; keeping the previous ones'),
  );
  const connect = (nodes: Config['nodes']) => ({
    nodes,
    source: createClusterSource({ ...config, nodes }, access),
  });
  let current = connect(config.nodes);
  const reload = () => {
    try {
      const nodes = loadNodes();
      // An unchanged file must not discard the addresses that the source has discovered.
      if (!isDeepStrictEqual(nodes, current.nodes)) current = connect(nodes);
    } catch (error) {
      logger.error({ err: error }, "cannot reload the nodes' addresses; keeping the previous ones");
    }
  };
  repeat(systemClock, RELOAD_INTERVAL_MS, async () => reload());
  return { survey: () => current.source.survey(), reload };
}

async function lockArchive(directory: string, logger: Logger) {
  const onLost = ({ code, message }: { readonly code: string; readonly message: string }) => {
    logger.error({ code }, message);
    process.exit(EXIT_FAILURE);
  };
  return fileDisk
    .makeDirectory(directory)
    .then(() => lockDataDir(directory, { clock: systemClock, logger, onLost, role: 'archiver' }))
    .catch((error: unknown) => Promise.reject(explainDirectoryError(error, directory, process.env)))
    .catch(rethrowWithRemedy('DISK_FULL', "Free some space, for example by moving the archive's oldest .log file."));
}

/** Returns a function that fetches the last entries and then aborts `stopped`. */
function createStop(archiver: Archiver, logger: Logger, stopped: AbortController): (reason: string) => void {
  let isStopping = false;
  return (reason) => {
    if (isStopping) return;
    isStopping = true;
    logger.info({ reason }, 'stopping');
    systemClock.after(STOP_MS_MAX, () => {
      logger.error({ stopMsMax: STOP_MS_MAX }, 'shutdown took too long; exiting');
      process.exit(EXIT_FAILURE);
    });
    void archiver.drain(DRAIN_MS_MAX).then(() => stopped.abort());
  };
}
