import { rmSync, writeSync } from 'node:fs';
import type { Logger } from '../base/logger.ts';
import type { Config } from '../config/schema.ts';
import { fatalMessage, onceParentGone, tellParent } from '../node/messages.ts';
import { collectGarbageRarely } from '../node/resources.ts';
import { runNode } from '../node/run-node.ts';
import type { NodeEvent } from '../node/types.ts';

/**
 * Runs one node of a local cluster: `child-main.ts <id> <folder of the cluster>`.
 * The parent process sends it the configuration, and hears its events. If the parent has
 * ended, for whatever reason, the node removes the folder and ends, too.
 */
export function runChild(): void {
  const [, , id = '', folder = ''] = process.argv;

  // Without a parent, the folder belongs to somebody else.
  if (process.send === undefined) throw new Error('this program is started by startCluster');

  const cleanUpAndExit = () => {
    rmSync(folder, { recursive: true, force: true });
    process.exit(0);
  };
  onceParentGone(cleanUpAndExit);
  // Ctrl-C and a closed terminal reach all processes. The parent decides what they mean.
  for (const signal of ['SIGINT', 'SIGQUIT', 'SIGHUP'] as const) process.on(signal, () => {});

  collectGarbageRarely();

  const write = (level: string) => (fields: object, message: string) => {
    writeSync(1, `${new Date().toISOString()} ${level} node ${id}: ${message} ${JSON.stringify(fields)}\n`);
  };
  const logger: Logger = { debug() {}, info: write('info'), warn: write('warn'), error: write('error') };

  const fail = (error: unknown) => {
    const fatal = fatalMessage(error);
    logger.error({ code: fatal.code, stack: error instanceof Error ? error.stack : undefined }, fatal.message);
    tellParent(fatal);
    process.exit(1);
  };

  const onEvent = (event: NodeEvent) => {
    if (event.kind === 'fatal') fail(event.error);
    else tellParent(event);
  };

  process.once('message', (config) => {
    const interrupted = new AbortController().signal;
    const context = { join: false, isUnknown: true, ownsProcess: true, logger, interrupted, onEvent };
    // It has come from `startLocalCluster`, which has checked it.
    runNode(config as Config, Number(id), context).catch(fail);
  });
}
