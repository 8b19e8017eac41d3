import { readFileSync } from 'node:fs';
import { systemClock, systemRandom } from '../../base/clock.ts';
import { createClient } from '../../client/client.ts';
import { accessNodes, clientAccess } from '../admin/client-access.ts';
import { refuseWrongCluster, verifyingDial } from '../admin/cluster-check.ts';
import { usedConfig } from '../admin/used-config.ts';
import { listKeys } from '../shell/keys.ts';
import { runLines, runShell } from '../shell/shell.ts';
import {
  describeCommands,
  runStoreCommand,
  type StoreContext,
  type StoreResult,
  takesValue,
} from '../shell/store-commands.ts';
import { TypedTransaction } from '../shell/typed-transaction.ts';
import type { StoreRequest } from '../shell/words.ts';
import { EXIT_FAILURE, EXIT_OK, print, printBytes, printError, withRemedy } from '../terminal/output.ts';

/**
 * `raftkv cli`: reads and writes items, with the client library.
 *
 *   words on the command line → one command     a terminal → a shell     other input → its lines are commands
 */

export interface CliOptions {
  readonly config: string;
  readonly json: boolean;
  readonly ttl?: number;
  readonly keepTtl?: boolean;
  readonly file?: string;
}

/** Somebody waits for the answer. */
const TIMEOUT_MS = 5_000;
const STANDARD_INPUT = 0;

/** Returns the exit code: a failure if a command fails, finds nothing or changes nothing. */
export async function cliCommand(words: readonly string[], options: CliOptions): Promise<number> {
  // Needs no configuration.
  if (words[0] === 'help') {
    print(`${describeCommands(words[1])}\n`);
    return EXIT_OK;
  }
  const config = usedConfig(options.config);
  const nodes = await accessNodes(config);
  await refuseWrongCluster(nodes);
  const settings = { ...(await clientAccess(config)), timeoutMs: TIMEOUT_MS };
  const client = createClient(settings, systemClock, systemRandom, { dial: verifyingDial(nodes) });
  const keys = (prefix: string, countMax?: number) => listKeys(nodes, prefix, countMax);
  const typed = new TypedTransaction(client);
  const runWith = (valueEnd: string) => (request: StoreRequest, signal: AbortSignal) =>
    runAndPrint({ client, keys, typed, signal }, request, options.json, valueEnd);
  const onFailure = async (line: string) => {
    if (await typed.lineFailed(line))
      printError('the transaction is aborted: commands are skipped until `commit` or `abort`');
  };
  const run = async () => {
    if (words.length > 0) return runWith('')(withValue(words, options), new AbortController().signal);
    const context = { cluster: config.cluster, keys, onFailure, run: runWith('\n') };
    return process.stdin.isTTY ? runShell(context) : runLines(process.stdin, context);
  };
  try {
    const exitCode = await run();
    if (typed.items === null && !typed.hasFailed) return exitCode;
    await typed.abort();
    printError('nothing was changed, because the transaction ended without `commit`');
    return EXIT_FAILURE;
  } finally {
    client.close();
  }
}

/** `-` in place of a value, or as `--file`, is the standard input. */
function withValue(words: readonly string[], { ttl, keepTtl, file }: CliOptions): StoreRequest {
  const isFromInput = file === undefined && words.at(-1) === '-' && takesValue(words);
  if (file === undefined && !isFromInput) return { words, ttlSeconds: ttl, keepTtl };
  const fileValue = readFileSync(file === undefined || file === '-' ? STANDARD_INPUT : file);
  return { words: isFromInput ? words.slice(0, -1) : words, ttlSeconds: ttl, keepTtl, fileValue };
}

/** `valueEnd` follows a value that does not go to a terminal. */
async function runAndPrint(
  context: Omit<StoreContext, 'show'>,
  request: StoreRequest,
  asJson: boolean,
  valueEnd: string,
): Promise<number> {
  const show = ({ text, json }: Pick<StoreResult, 'text' | 'json'>) =>
    print(`${asJson ? JSON.stringify(json) : text}\n`);
  const result = await runStoreCommand(request, { ...context, show }).catch(
    withRemedy('NOT_DONE', '`raftkv status` shows what is wrong.'),
  );
  const { text, value, isDone } = result;
  if (asJson) show(result);
  else if (value !== undefined && !process.stdout.isTTY) printBytes(Buffer.concat([value, Buffer.from(valueEnd)]));
  else if (isDone) show(result);
  else printError(text);
  return isDone ? EXIT_OK : EXIT_FAILURE;
}
