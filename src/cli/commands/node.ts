import { execFile } from 'node:child_process';
import type { Logger as PinoLogger } from 'pino';
import { RaftkvError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { findNode, loadConfig, nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { fatalMessage, isSpawned, sendToParent } from '../../node/messages.ts';
import { readOpenFilesMax, requireOpenFiles, resourceWarnings, tuneGarbageCollector } from '../../node/resources.ts';
import type { NodeEvent, RunNode, RunningNode } from '../../node/types.ts';
import { explainNodeError } from '../../offline/directory.ts';
import { createLogger, createOutput, createPretty, reloadLogLevel, supportsColor } from '../terminal/log.ts';
import { type NodeOptions, requireNode } from '../terminal/options.ts';
import { EXIT_FAILURE, EXIT_OK, UsageError } from '../terminal/output.ts';
import { installSignalHandlers } from '../terminal/signals.ts';
import { neverBlockOn } from '../terminal/standard-streams.ts';

/**
 * `raftkv node`: runs one node in the foreground.
 *
 *   request to stop (see `signals.ts`) → graceful shutdown with a timeout → exit 0
 *   request to reload → reload passwords, certificates and the log level
 *   removed from the cluster → log it, graceful shutdown → exit 0
 *   fatal error, uncaught exception → log it with its code → exit 1
 *
 * A fatal error skips the graceful shutdown, because a node whose state is in doubt must not send anything more.
 */

/**
 * Graceful shutdown timeout. A slower shutdown has lost its quorum or is hung. This is shorter than the spawner's
 * timeout, which in turn is shorter than the 10 s grace period of container runtimes.
 */
const SHUTDOWN_TIMEOUT_MS = 5_000;

/** Resolves once the node is running; the process then runs until signaled. Throws UsageError or `runNode`'s errors. */
export async function nodeCommand(options: NodeOptions, runNode: RunNode): Promise<void> {
  tuneGarbageCollector();
  try {
    const openFilesMax = readOpenFilesMax();
    requireOpenFiles(openFilesMax);
    const { config, warnings } = loadConfig({ file: options.config, environment: process.env, flags: options });
    requireNode(config, options.id);
    const logger = await createNodeLogger(config, options.id);
    // The spawner has already printed the configuration warnings.
    const shown = isSpawned() ? [] : warnings;
    for (const warning of [...shown, ...resourceWarnings(config, openFilesMax)]) logger.warn({}, warning);
    await runNodeUntilExit(config, options, logger, runNode);
  } catch (error) {
    // A UsageError here means that cluster.json no longer lists this node.
    const code = error instanceof UsageError ? { code: 'CONFIG_INVALID' } : {};
    sendToParent({ ...fatalMessage(error), ...code });
    throw error;
  }
}

async function runNodeUntilExit(
  config: Config,
  options: NodeOptions,
  logger: PinoLogger,
  runNode: RunNode,
): Promise<void> {
  const { id, join = false } = options;
  const exitWithError = (thrown: unknown) => {
    const error = explainNodeError(thrown, nodeDirectory(config, id));
    const fatal = fatalMessage(error);
    const { code, message, remedy } = fatal;
    logger.error(error instanceof RaftkvError ? { code, remedy } : { code, err: error }, message);
    sendToParent(fatal);
    process.exit(EXIT_FAILURE);
  };
  process.on('uncaughtException', exitWithError);
  process.on('unhandledRejection', exitWithError);

  const stopAndExit = async (node: RunningNode) => {
    await node.stop();
    logger.info({}, 'stopped');
    process.exit(EXIT_OK);
  };
  let running: RunningNode | undefined;
  let stopReason = '';
  const start = new AbortController();
  const stop = async (reason: string) => {
    if (stopReason !== '') {
      // A second signal forces an immediate exit, except under a spawner, which sends SIGKILL instead.
      if (isSpawned()) return;
      logger.warn({}, `${reason} again: exiting immediately`);
      process.exit(EXIT_FAILURE);
    }
    stopReason = reason;
    logger.info({ reason }, 'stopping');
    setTimeout(() => {
      logger.error({ stopMsMax: SHUTDOWN_TIMEOUT_MS }, 'shutdown took too long; exiting with unfinished work');
      process.exit(EXIT_FAILURE);
    }, SHUTDOWN_TIMEOUT_MS).unref();
    // During startup, the signal aborts any waiting; otherwise it takes effect once startup completes.
    if (running !== undefined) await stopAndExit(running);
    else start.abort();
  };
  const reload = () => {
    reloadLogLevel(logger, options);
    running?.reload();
  };
  installSignalHandlers('server', (reason) => void stop(reason), reload);

  const onEvent = (event: NodeEvent) => {
    if (event.kind === 'fatal') return exitWithError(event.error);
    logEvent(logger, config, id, event);
    sendToParent(event);
    if (event.kind === 'listening' && !isSpawned()) notifySystemd(logger);
    if (event.kind === 'removed' && stopReason === '') void stop('removed from the cluster');
  };
  try {
    running = await runNode(config, id, {
      join,
      isStandalone: !isSpawned(),
      logger,
      interrupted: start.signal,
      onEvent,
    });
  } catch (error) {
    if (error === start.signal.reason) {
      logger.info({}, 'stopped');
      process.exit(EXIT_OK);
    }
    return exitWithError(error);
  }
  if (stopReason !== '') await stopAndExit(running);
}

/**
 * Reports readiness to systemd for a `Type=notify` service. Node.js cannot write to Unix datagram sockets, so this runs
 * `systemd-notify`.
 */
function notifySystemd(logger: Logger): void {
  if (process.env['NOTIFY_SOCKET'] === undefined) return;
  execFile('systemd-notify', ['--ready'], (err) => {
    if (err !== null) logger.warn({ err }, 'cannot notify systemd that the node has started');
  });
}

async function createNodeLogger(config: Config, id: number): Promise<PinoLogger> {
  neverBlockOn('stdout', 'stderr');
  const { isTTY } = process.stdout;
  const output = isTTY ? createOutput(await createPretty(supportsColor(process.stdout))) : undefined;
  return createLogger(config.logLevel, { node: id }, output);
}

function logEvent(logger: Logger, config: Config, id: number, event: Exclude<NodeEvent, { kind: 'fatal' }>): void {
  switch (event.kind) {
    case 'listening': {
      const { host, clientPort, peerPort, adminPort, probePort, httpPort } = findNode(config, id) ?? {};
      const http = event.skipsHttpPort ? {} : { httpPort };
      logger.info({ host, clientPort, peerPort, adminPort, probePort, ...http }, 'listening');
      return;
    }
    case 'leaderChanged': {
      const { leader, term } = event;
      const message =
        leader === 0 ? 'no leader' : leader === id ? 'this node is the leader' : `node ${leader} is the leader`;
      logger.info({ leader, term }, message);
      return;
    }
    case 'serving':
      logger.info({}, 'serving');
      return;
    case 'removed':
      logger.warn(
        { remedy: 'Remove it from cluster.json. To add it again, move its data directory away first.' },
        `node ${id} was removed from cluster ${config.cluster}; stopping`,
      );
  }
}
