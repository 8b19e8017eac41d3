import { RaftkvError, reasonOf } from '../../../base/errors.ts';
import { InvalidKeyError } from '../../../client/arguments.ts';
import { callError, failedCallOf } from '../../../client/calls.ts';
import { type ClientTarget, loadClientTarget, openClient, type TargetOptions } from '../../admin/client-target.ts';
import { printWarning } from '../../terminal/command.ts';
import { exitCodeUnderLock } from '../../terminal/exit-codes.ts';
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
import { splitOffCommand } from '../../terminal/separator.ts';
import type { SignalOptions } from '../../terminal/signal-options.ts';
import { standardInput } from '../../terminal/standard-input.ts';
import type { PrefixDeletion } from './delete-prefix.ts';
import { readValueFile, readValueFromStdin } from './input-limits.ts';
import type { Ask, ShellContext } from './shell.ts';
import {
  checkRequest,
  helpFor,
  runStoreCommand,
  type StoreContext,
  type StoreResult,
  takesValue,
} from './store-commands.ts';
import { ShellTransaction } from './transaction.ts';
import { flagsOf, rejectFlags, type StoreRequest } from './words.ts';

/**
 * `raftkv cli`: reads and writes items through the client library. With arguments, it runs a single command. Without,
 * it starts an interactive shell on a terminal, or otherwise runs each line of standard input as a command.
 *
 * Scripts run single commands in loops, so whatever `get` and `set` do not need is imported lazily.
 */

export interface CliOptions extends TargetOptions, SignalOptions {
  readonly json: boolean;
  readonly ttl?: number;
  readonly keepTtl?: boolean;
  readonly flags?: number;
  readonly min?: bigint;
  readonly max?: bigint | number;
  readonly match?: string;
  readonly keyBase64?: boolean;
  readonly prefix?: boolean;
  readonly exact?: boolean;
  readonly yes?: boolean;
  readonly file?: string;
}

/** Request timeout. Kept short because a user is waiting. */
const TIMEOUT_MS = 5_000;

/** Returns the exit code, which indicates failure if a command fails, finds nothing or changes nothing. */
export async function cliCommand(words: readonly string[], options: CliOptions): Promise<number> {
  const flags = [...flagsOf(requestOf(words, options)), ...(options.file === undefined ? [] : ['--file'])];
  // `help` works without a configuration file.
  if (words[0] === 'help') {
    printData(`${helpFor(words.slice(1), options.json ? [...flags, '--json'] : flags)}\n`);
    return EXIT_OK;
  }
  if (words.length === 0) rejectFlags(flags, 'without a command; put options on each line that needs them');
  const { literalArgumentCount } = options.invocation;
  if (words[0] === 'follow' && (words.length > 2 || literalArgumentCount === 0))
    return followWithCommand(words, options);
  // Not an error, because `follow -- "$prefix"` is how a script allows for a prefix that starts with a dash.
  if (words[0] === 'follow' && literalArgumentCount === 1 && /^[^-]/.test(words[1] ?? ''))
    printWarning('the word after -- is taken as the prefix; to run a command, put a prefix before --');
  try {
    const exitCode = await runCommands(words, options, await loadClientTarget(options));
    return exitCodeUnderLock(exitCode, options.invocation);
  } catch (error) {
    if (options.json) printErrorAsJson(error);
    throw error;
  }
}

function printErrorAsJson(error: unknown): void {
  if (!(error instanceof RaftkvError)) return;
  printData(`${JSON.stringify({ code: error.code, error: error.message, remedy: error.remedy })}\n`);
}

async function followWithCommand(words: readonly string[], options: CliOptions): Promise<number> {
  const [name = '', prefix = '', ...rest] = words;
  const argv = splitOffCommand(rest, 'follow', options.invocation);
  const { runOnChanges } = await import('./follow-command.ts');
  checkRequest(await buildRequest([name, prefix], options));
  const target = await loadClientTarget(options);
  const { client } = await openClient(target, { timeoutMs: TIMEOUT_MS, isOperator: false });
  const { exact = false } = options;
  return runOnChanges(client, { ...options, prefix, exact, argv, environment: target.environment })
    .catch(rethrowWithoutLibraryRemedy)
    .finally(() => client.close());
}

async function runCommands(words: readonly string[], options: CliOptions, target: ClientTarget): Promise<number> {
  const { client, base64Items, listSender, getFlags } = await openClient(target, {
    timeoutMs: TIMEOUT_MS,
    isOperator: true,
  });
  const { nodes, cluster, config } = target;
  const keys: StoreContext['keys'] = async (prefix, countMax, pattern) =>
    (await import('./keys.ts')).listKeys(nodes, prefix, countMax, pattern);
  const pages: StoreContext['pages'] = async function* (prefix) {
    yield* (await import('./items.ts')).listItems(listSender, prefix);
  };
  const locks = async (prefix: string) => (await import('./locks.ts')).describeLocks(nodes, prefix);
  const transaction = new ShellTransaction(client);
  const store = { nodes, cluster, configFile: config?.file };
  // `raftkv status` needs the operator's configuration.
  const outageRemedy =
    config === null
      ? 'Check the addresses, and ask the operator whether a majority of the nodes is running.'
      : 'Run `raftkv status` to diagnose the problem.';
  // A script would pay for a read before each write, and cron would mail the warning.
  const forPeople = canPrompt() && process.stderr.isTTY ? { getFlags } : {};
  const runWith = (valueSuffix: string) => (request: StoreRequest, signal: AbortSignal, ask?: Ask) => {
    const remove = async (prefix: string) => {
      const { deletePrefix, fetchClusterTimeMs } = await import('./delete-prefix.ts');
      const readClusterTimeMs = () => fetchClusterTimeMs(config);
      return deletePrefix({ ...store, readClusterTimeMs, prefix, signal, confirm: confirmation(request, ask) });
    };
    const context = {
      client,
      base64Items,
      keys,
      pages,
      locks,
      deletePrefix: remove,
      transaction,
      signal,
      ...forPeople,
    };
    return runAndPrint(context, request, options, { valueSuffix, outageRemedy });
  };
  const onFailure = async (line: string, error?: unknown) => {
    if (options.json) printErrorAsJson(error);
    if (await transaction.handleFailedLine(line)) reportAbort(transaction);
  };
  const onDiscard = async (lines: readonly string[]) => {
    if (await transaction.handleDiscardedLines(lines)) reportAbort(transaction);
  };
  const run = async () => {
    const ask = canPrompt() ? promptForLine : undefined;
    if (words.length > 0) return runWith('')(await buildRequest(words, options), new AbortController().signal, ask);
    const { runLines, runShell } = await import('./shell.ts');
    const context = { cluster, keys, onFailure, onDiscard, run: runWith('\n') };
    return process.stdin.isTTY ? runShell(context) : runLines(standardInput(), forScript(context, transaction));
  };
  try {
    const exitCode = await run();
    if (!transaction.isPending) return exitCode;
    await transaction.abort();
    printError('nothing was changed, because the transaction ended without `commit`');
    return Math.max(exitCode, EXIT_FAILURE);
  } finally {
    client.close();
  }
}

function reportAbort({ isPending }: ShellTransaction): void {
  printError(`the transaction is aborted${isPending ? ': commands are skipped until `commit` or `abort`' : ''}`);
}

/**
 * A script cannot react to a reply, so a failed `add` aborts its transaction. A missing item counts only if the
 * transaction does not commit: otherwise, a caller that retries on failure would repeat committed writes.
 */
function forScript(context: ShellContext, transaction: ShellTransaction): ShellContext {
  let deferredCode = EXIT_OK;
  const run: ShellContext['run'] = async (request, signal) => {
    const [name] = request.words;
    const exitCode = await context.run(request, signal);
    if (!transaction.isPending) return name === 'abort' ? Math.max(deferredCode, exitCode) : exitCode;
    if (name === 'add' && exitCode !== EXIT_OK) await context.onFailure?.(name);
    deferredCode = name === 'begin' ? exitCode : Math.max(deferredCode, exitCode);
    return EXIT_OK;
  };
  return { ...context, run };
}

function confirmation({ yes }: StoreRequest, ask: Ask | undefined): PrefixDeletion['confirm'] {
  if (yes) return async () => true;
  if (ask === undefined) return null;
  return (question) => confirm(question, ask);
}

function requestOf(
  words: readonly string[],
  { ttl, keepTtl, flags, min, max, match, keyBase64, prefix, exact, yes }: CliOptions,
): StoreRequest {
  return { words, ttlSeconds: ttl, keepTtl, itemFlags: flags, min, max, match, keyBase64, prefix, exact, yes };
}

/** After `--`, a script may mean either: its data can be a dash, and it may put `--` before every key. */
const AMBIGUOUS_DASH =
  'after --, the value - could mean a dash or standard input; nothing was stored\n' +
  'To read standard input, put --file - before the --, and leave out the value. To store a dash, pipe it in that way.';

/**
 * Builds the request from the command line. `-` as the value or as `--file` reads the value from standard input.
 * @throws UsageError
 */
async function buildRequest(words: readonly string[], options: CliOptions): Promise<StoreRequest> {
  const { file } = options;
  const isFromStdin = file === undefined && words.at(-1) === '-' && takesValue(words);
  if (file === undefined && !isFromStdin) return requestOf(words, options);
  if (isFromStdin && options.invocation.literalArgumentCount) throw new UsageError(AMBIGUOUS_DASH);
  const fileValue = file === undefined || file === '-' ? await readValueFromStdin() : readValueFile(file);
  return { ...requestOf(isFromStdin ? words.slice(0, -1) : words, options), fileValue };
}

/** Runs one command and prints its result. `valueSuffix` is appended to a raw value when stdout is not a terminal. */
async function runAndPrint(
  context: Omit<StoreContext, 'show'>,
  request: StoreRequest,
  { json: asJson }: CliOptions,
  { valueSuffix, outageRemedy }: { readonly valueSuffix: string; readonly outageRemedy: string },
): Promise<number> {
  const show = ({ text, json }: Pick<StoreResult, 'text' | 'json'>) =>
    printData(`${asJson ? JSON.stringify(json) : text}\n`);
  const result = await runStoreCommand(request, { ...context, show })
    .catch(rethrowWithoutLibraryRemedy)
    .catch((error: unknown) => {
      // `raftkv status` does not show a user's connection limit.
      if (reasonOf(error) === 'CONNECTIONS_FULL') throw error;
      return rethrowWithRemedy('NOT_DONE', outageRemedy)(error);
    });
  const { text, value, isSuccess, parts = [{ text, isData: isSuccess }], detailedExitCode } = result;
  if (asJson) show(result);
  else if (value !== undefined && !process.stdout.isTTY) printBytes(Buffer.concat([value, Buffer.from(valueSuffix)]));
  else
    for (const part of parts) {
      if (part.isData) printData(`${part.text}\n`);
      else printError(part.text, request.words);
    }
  return detailedExitCode ?? (isSuccess ? EXIT_OK : EXIT_FAILURE);
}

/** The library's errors name its functions, which are of no use in a shell. */
function rethrowWithoutLibraryRemedy(error: unknown): never {
  if (!(error instanceof RaftkvError)) throw error;
  const call = failedCallOf(error);
  const remedy = (call?.original ?? error) instanceof InvalidKeyError ? '' : error.remedy;
  if (call?.operation === 'getItem') throw callError({ ...call, operation: 'get' }, remedy);
  throw new RaftkvError(error.code, error.message, remedy, error.cause, error.reason);
}
