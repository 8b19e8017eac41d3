/**
 * Runs one node of a local cluster, as `child-main.ts <id> <cluster directory>`. The node receives its configuration
 * from the parent and reports events back over IPC. When the parent exits, for any reason, the node removes the
 * cluster directory and exits too.
 */
import { writeSync } from 'node:fs';
import { removeTree } from '../base/busy-files.ts';
import type { Logger } from '../base/logger.ts';
import { printableLines } from '../base/printable.ts';
import type { Config } from '../config/schema.ts';
import { fatalMessage, onParentExit, sendToParent } from '../node/messages.ts';
import { tuneGarbageCollector } from '../node/resources.ts';
import { runNode } from '../node/run-node.ts';
import type { NodeEvent } from '../node/types.ts';
import { pauseOnRequest } from './pause-process.ts';

export function runChild(): void {
  const [, , id = '', folder = ''] = process.argv;

  // If this was run by hand, the directory is not a temporary one and must not be removed.
  if (process.send === undefined) throw new Error('this script can only be started by startCluster');

  const cleanUpAndExit = () => {
    removeTree(folder);
    process.exit(0);
  };
  onParentExit(cleanUpAndExit);
  // The terminal and nodemon send these to the parent's children too. Only the parent decides whether to shut down.
  for (const signal of ['SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR2'] as const) process.on(signal, () => {});

  tuneGarbageCollector();

  const write = (level: string) => (fields: object, message: string) => {
    const line = `${new Date().toISOString()} ${level} node ${id}: ${message} ${JSON.stringify(fields)}\n`;
    writeSync(1, printableLines(line));
  };
  const logger: Logger = { debug() {}, info: write('info'), warn: write('warn'), error: write('error') };

  const fail = (error: unknown) => {
    const fatal = fatalMessage(error);
    logger.error({ code: fatal.code, stack: error instanceof Error ? error.stack : undefined }, fatal.message);
    sendToParent(fatal);
    process.exit(1);
  };

  const onEvent = (event: NodeEvent) => {
    if (event.kind === 'fatal') fail(event.error);
    else sendToParent(event);
  };

  pauseOnRequest();
  process.once('message', (config) => {
    const interrupted = new AbortController().signal;
    const context = { join: false, hasFreshAddresses: true, logger, interrupted, onEvent };
    // `startLocalCluster` has already validated the configuration.
    runNode(config as Config, Number(id), context).catch(fail);
  });
}
