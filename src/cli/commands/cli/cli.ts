import { readFileSync } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { isatty } from 'node:tty';
import { systemClock, systemRandom } from '../../../base/clock.ts';
import { RaftkvError, reasonOf } from '../../../base/errors.ts';
import { INVALID_KEY_REMEDY } from '../../../client/arguments.ts';
import { assembleClient } from '../../../client/client.ts';
import type { Config } from '../../../config/schema.ts';
import { loadOperatorAccess } from '../../admin/admin-client.ts';
import { loadClientOptions, loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import { createVerifyingDial, verifyCluster } from '../../admin/cluster-check.ts';
import { newestStatus } from '../../admin/members.ts';
import { fetchAllStatuses } from '../../admin/node-status.ts';
import {
  EXIT_FAILURE,
  EXIT_OK,
  printBytes,
  printData,
  printError,
  rethrowWithRemedy,
  UsageError,
} from '../../terminal/output.ts';
import { canPrompt, confirm, promptForLine } from '../../terminal/prompt.ts';
import { deletePrefix, type PrefixDeletion } from './delete-prefix.ts';
import { listKeys } from './keys.ts';
import { type Ask, runLines, runShell } from './shell.ts';
import {
  describeCommands,
  runStoreCommand,
  type StoreContext,
  type StoreResult,
  takesValue,
} from './store-commands.ts';
import { ShellTransaction } from './transaction.ts';
import type { StoreRequest } from './words.ts';

/**
 * `raftkv cli`: reads and writes items through the client library. With arguments, it runs a single command. Without,
 * it starts an interactive shell on a terminal, or otherwise runs each line of standard input as a command.
 */

export interface CliOptions {
  readonly config: string;
  readonly json: boolean;
  readonly ttl?: number;
  readonly keepTtl?: boolean;
  readonly keyBase64?: boolean;
  readonly prefix?: boolean;
  readonly yes?: boolean;
  readonly file?: string;
}

/** Request timeout. Kept short because a user is waiting. */
const TIMEOUT_MS = 5_000;
const STANDARD_INPUT = 0;

/** Returns the exit code, which indicates failure if a command fails, finds nothing or changes nothing. */
export async function cliCommand(words: readonly string[], options: CliOptions): Promise<number> {
  // `help` works without a configuration file.
  if (words[0] === 'help') {
    printData(`${describeCommands(words[1])}\n`);
    return EXIT_OK;
  }
  if (words.length === 0 && (options.prefix || options.yes))
    throw new UsageError('--prefix and --yes belong to a command: delete --prefix <prefix> --yes');
  const config = loadClientConfig(options.config);
  const nodes = await loadNodeAccess(config);
  await verifyCluster(nodes);
  const settings = { ...(await loadClientOptions(config)), timeoutMs: TIMEOUT_MS, discovery: false };
  const { client, base64Items } = assembleClient(settings, systemClock, systemRandom, {
    dial: createVerifyingDial(nodes),
    isOperator: true,
  });
  const keys = (prefix: string, countMax?: number) => listKeys(nodes, prefix, countMax);
  const transaction = new ShellTransaction(client);
  const target = {
    nodes,
    cluster: config.cluster,
    configFile: options.config,
    readClusterTimeMs: () => readClusterTimeMs(config),
  };
  const runWith = (valueSuffix: string) => (request: StoreRequest, signal: AbortSignal, ask?: Ask) => {
    const remove = (prefix: string) => deletePrefix({ ...target, prefix, signal, confirm: confirmation(request, ask) });
    const context = { client, base64Items, keys, deletePrefix: remove, transaction, signal };
    return runAndPrint(context, request, options.json, valueSuffix);
  };
  const onFailure = async (line: string) => {
    if (await transaction.handleFailedLine(line))
      printError('the transaction is aborted: commands are skipped until `commit` or `abort`');
  };
  const run = async () => {
    const ask = isatty(STANDARD_INPUT) && canPrompt() ? promptForLine : undefined;
    if (words.length > 0) return runWith('')(await buildRequest(words, options), new AbortController().signal, ask);
    const context = { cluster: config.cluster, keys, onFailure, run: runWith('\n') };
    return process.stdin.isTTY ? runShell(context) : runLines(process.stdin, context);
  };
  try {
    const exitCode = await run();
    if (transaction.items === null && !transaction.hasFailed) return exitCode;
    await transaction.abort();
    printError('nothing was changed, because the transaction ended without `commit`');
    return EXIT_FAILURE;
  } finally {
    client.close();
  }
}

function confirmation({ yes }: StoreRequest, ask: Ask | undefined): PrefixDeletion['confirm'] {
  if (yes) return async () => true;
  if (ask === undefined) return null;
  return (question) => confirm(question, ask);
}

/** Only the admin port reports the exact cluster time, and a user of `cli` may have no access to it. */
async function readClusterTimeMs(config: Config): Promise<number | undefined> {
  const access = await loadOperatorAccess(config).catch(() => null);
  return access === null ? undefined : newestStatus(await fetchAllStatuses(access, config.nodes))?.clusterTimeMs;
}

/** Builds the request from the command line. `-` as the value or as `--file` reads the value from standard input. */
async function buildRequest(words: readonly string[], options: CliOptions): Promise<StoreRequest> {
  const { ttl, keepTtl, keyBase64, prefix, yes, file } = options;
  const flags = { ttlSeconds: ttl, keepTtl, keyBase64, prefix, yes };
  const isFromStdin = file === undefined && words.at(-1) === '-' && takesValue(words);
  if (file === undefined && !isFromStdin) return { words, ...flags };
  // A synchronous read of standard input would keep PID 1 from handling signals.
  const fileValue = file === undefined || file === '-' ? await buffer(process.stdin) : readFileSync(file);
  return { words: isFromStdin ? words.slice(0, -1) : words, ...flags, fileValue };
}

/** Runs one command and prints its result. `valueSuffix` is appended to a raw value when stdout is not a terminal. */
async function runAndPrint(
  context: Omit<StoreContext, 'show'>,
  request: StoreRequest,
  asJson: boolean,
  valueSuffix: string,
): Promise<number> {
  const show = ({ text, json }: Pick<StoreResult, 'text' | 'json'>) =>
    printData(`${asJson ? JSON.stringify(json) : text}\n`);
  const result = await runStoreCommand(request, { ...context, show })
    .catch(rethrowWithoutLibraryRemedy)
    .catch((error: unknown) => {
      // `raftkv status` does not show a user's connection limit.
      if (reasonOf(error) === 'CONNECTIONS_FULL') throw error;
      return rethrowWithRemedy('NOT_DONE', 'Run `raftkv status` to diagnose the problem.')(error);
    });
  const { text, value, isSuccess } = result;
  if (asJson) show(result);
  else if (value !== undefined && !process.stdout.isTTY) printBytes(Buffer.concat([value, Buffer.from(valueSuffix)]));
  else if (isSuccess) show(result);
  else printError(text);
  return isSuccess ? EXIT_OK : EXIT_FAILURE;
}

/** The remedy for an invalid key is a JavaScript function, which is of no use in a shell. */
function rethrowWithoutLibraryRemedy(error: unknown): never {
  const isInvalidKey = error instanceof RaftkvError && error.remedy === INVALID_KEY_REMEDY;
  throw isInvalidKey ? new RaftkvError(error.code, error.message) : error;
}
