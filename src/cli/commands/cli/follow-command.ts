import { previewValue } from '../../../base/errors.ts';
import { TemporaryFile } from '../../../base/temporary-files.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import type { Item, RaftkvClient } from '../../../client/api.ts';
import { type Supervision, supervise } from '../../processes/supervise.ts';
import { waitForReader } from '../../terminal/backpressure.ts';
import { printWarning } from '../../terminal/command.ts';
import { CommandError } from '../../terminal/exit-codes.ts';
import { STOP_GRACE_SECONDS } from '../../terminal/options.ts';
import { EXIT_OK } from '../../terminal/output.ts';
import type { SignalOptions } from '../../terminal/signal-options.ts';
import { reportOutages } from './follow-output.ts';
import { itemToJson } from './store-commands.ts';

/**
 * `follow PREFIX -- COMMAND`: runs a command at the start and after changes. The subscription merges the changes that
 * arrive during a run, so one more run follows. Each run gets all current items, so a failed run loses nothing.
 */

export interface FollowJob extends SignalOptions {
  readonly prefix: string;
  readonly exact: boolean;
  readonly json: boolean;
  readonly argv: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
}

/** Runs until the process is stopped. @throws CommandError COMMAND_NOT_STARTED; RaftkvError see `Client.follow` */
export function runOnChanges(client: RaftkvClient, job: FollowJob): Promise<number> {
  const prepareNothing = async () => {};
  return supervise(job, prepareNothing, async (supervision) => {
    const signal = supervision.interrupted;
    let timer: NodeJS.Timeout | undefined;
    try {
      const subscription = await client.follow(job.prefix, { exact: job.exact, signal });
      timer = reportOutages(subscription);
      if (!job.exact && subscription.items.size === 0) rejectWildcardPrefix(job.prefix);
      let hasRun = false;
      for await (const _ of subscription) {
        await runOnce(job, subscription.items, supervision).catch((error: unknown) => {
          // A command that has run before may only be in the middle of its deployment.
          if (!(hasRun && error instanceof CommandError)) throw error;
          printWarning(`${error.message}, and is tried again at the next change`);
        });
        hasRun = true;
        await waitForReader(signal);
      }
      return EXIT_OK;
    } finally {
      clearInterval(timer);
      signal.throwIfAborted();
    }
  });
}

async function runOnce(job: FollowJob, items: ReadonlyMap<string, Item>, supervision: Supervision): Promise<void> {
  // Unlike the socket that Node.js uses as a pipe, a file can be opened as /dev/stdin, and is never cut short.
  const input = new TemporaryFile();
  try {
    for (const [key, item] of [...items].sort(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)))) {
      const isRaw = job.exact && !job.json;
      const bytes = isRaw ? item.value : Buffer.from(`${JSON.stringify(itemToJson({ key, item }))}\n`);
      input.add(bytes.toString('latin1'));
    }
    const command = supervision.createCommand({
      argv: job.argv,
      environment: { ...job.environment, RAFTKV_FOLLOW_KEY: job.prefix, RAFTKV_FOLLOW_COUNT: `${items.size}` },
      input: input.descriptor(),
      // A reload script may start the service that it configures.
      leftovers: 'keep',
      graceMs: STOP_GRACE_SECONDS * 1000,
    });
    const exitCode = await command.run();
    if (exitCode !== EXIT_OK && !supervision.interrupted.aborted)
      printWarning(`${previewValue(job.argv[0])} exited with ${exitCode}, and runs again at the next change`);
  } finally {
    input.close();
  }
}
