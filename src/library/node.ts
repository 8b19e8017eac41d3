/**
 * Implements `startNode`: a node inside the application's process. Events on which `raftkv node` would exit, such as a
 * fatal error or removal from the cluster, settle the `ended` promise instead.
 */
import { createDeferred, pause } from '../base/abort.ts';
import type { Clock } from '../base/clock.ts';
import { isError, RaftkvError } from '../base/errors.ts';
import { silentLogger } from '../base/logger.ts';
import { loadConfig, nodeDirectory, validateConfigObject } from '../config/load.ts';
import { readOpenFilesMax, resourceWarnings } from '../node/resources.ts';
import type { NodeEvent, RunNode, RunningNode } from '../node/types.ts';
import { explainNodeError } from '../offline/directory.ts';
import type { LocalNode, NodeOptions } from './types.ts';

/** How long a failed node may take to close its files. A hung disk must not keep the failure from being reported. */
const ABANDON_TIMEOUT_MS = 5_000;

export async function embedNode(options: NodeOptions, runNode: RunNode, clock: Clock): Promise<LocalNode> {
  const { id, join = false, logger = silentLogger, signal = new AbortController().signal } = options;
  const { config, warnings } = readConfig(options.config);
  for (const warning of [...warnings, ...resourceWarnings(config, readOpenFilesMax())]) logger.warn({}, warning);

  const serving = createDeferred();
  const ended = createDeferred();
  let leader = 0;
  let node: RunningNode | null = null;
  let failure: Error | null = null;
  let isRemoved = false;
  let closing: Promise<void> | null = null;

  const finish = async (close: () => Promise<void>) => {
    await close();
    serving.reject(new RaftkvError('NODE_ENDED', `node ${id} was closed before it was ready`));
    if (failure === null) ended.resolve();
    else ended.reject(failure);
  };
  const abandon = (running: RunningNode) => finish(() => waitAtMost(ABANDON_TIMEOUT_MS, running.abandon(), clock));
  const close = () => {
    if (node !== null) closing ??= finish(node.stop);
    return closing ?? Promise.resolve();
  };
  const onEvent = (event: NodeEvent) => {
    switch (event.kind) {
      case 'listening':
        return;
      case 'leaderChanged':
        leader = event.leader;
        return;
      case 'serving':
        serving.resolve();
        return;
      case 'removed':
        isRemoved = true;
        logger.warn({}, `node ${id} was removed from cluster ${config.cluster}; closing it`);
        void close();
        return;
      case 'fatal': {
        // Report only the first error; later ones are its consequences.
        if (failure !== null) return;
        failure = toError(event.error, nodeDirectory(config, id));
        logger.error({ err: failure }, `node ${id} failed: ${failure.message}`);
        serving.reject(failure);
        if (node !== null) closing ??= abandon(node);
      }
    }
  };

  try {
    signal.throwIfAborted();
    node = await runNode(config, id, { join, logger, interrupted: signal, onEvent });
  } catch (error) {
    throw error === signal.reason ? error : toError(failure ?? error, nodeDirectory(config, id));
  }
  if (failure !== null) await abandon(node);
  if (failure !== null) throw failure;
  if (isRemoved) void close();
  return {
    id,
    get leader() {
      return leader === 0 ? null : leader;
    },
    serving: serving.promise,
    ended: ended.promise,
    close,
    [Symbol.asyncDispose]: close,
  };
}

function readConfig(config: NodeOptions['config']) {
  return typeof config === 'string' ? loadConfig({ file: config, environment: {} }) : validateConfigObject(config);
}

function toError(thrown: unknown, directory: string): Error {
  const error = explainNodeError(thrown, directory);
  // Under Jest, errors from Node.js belong to another realm.
  return isError(error) ? error : new Error(String(error));
}

/** Resolves when `work` settles or after `ms`, whichever comes first. Never rejects. */
function waitAtMost(ms: number, work: Promise<void>, clock: Clock): Promise<void> {
  const settled = new AbortController();
  const done = () => settled.abort();
  work.then(done, done);
  return pause(ms, settled.signal, clock);
}
