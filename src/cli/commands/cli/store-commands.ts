import { isUtf8 } from 'node:buffer';
import { didYouMean, previewValue, RaftkvError } from '../../../base/errors.ts';
import { bytesText, formatCountWithNoun } from '../../../base/format.ts';
import { KeyPattern } from '../../../base/key-pattern.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import type { IncrOptions, Item, RaftkvClient, SetOptions } from '../../../client/api.ts';
import { KEY_BYTES_MAX } from '../../../client/arguments.ts';
import type { AssembledClient, Base64Items } from '../../../client/client.ts';
import { parsePrefix } from '../../admin/listing.ts';
import { waitForReader } from '../../terminal/backpressure.ts';
import { printWarning } from '../../terminal/command.ts';
import { EXIT_FAILURE, formatTable, outputClosed, printHint, UsageError } from '../../terminal/output.ts';
import { writeOutputInBackground } from '../../terminal/standard-streams.ts';
import { showChanges } from './follow-output.ts';
import type { ItemPage } from './items.ts';
import { describeLockItem, describeWaiters, isLockItem } from './lock-labels.ts';
import { describeReplacedFlags } from './replaced-flags.ts';
import { type ItemOperations, type ShellTransaction, SkippedLine } from './transaction.ts';
import { flagsOf, formatKey, quoteWordIfNeeded, rejectFlags, type StoreRequest, unquoteWord } from './words.ts';

/** The commands of `raftkv cli`. Each is one entry in `COMMANDS`, with its usage, help and implementation. */

/** The result of a command. */
export interface StoreResult {
  /** The human-readable output. */
  readonly text: string;
  /** The output for `--json`. */
  readonly json: unknown;
  /** False if the item was missing or a precondition did not hold. */
  readonly isSuccess: boolean;
  /** The raw value, if the command read exactly one item. */
  readonly value?: Buffer;
  /** Divides `text` between standard output and standard error. By default, `isSuccess` decides for all of it. */
  readonly parts?: readonly { readonly text: string; readonly isData: boolean }[];
  /** The exit code, if it is not what `isSuccess` implies. */
  readonly detailedExitCode?: number;
}

/** The dependencies passed to every command. */
export interface StoreContext {
  readonly client: RaftkvClient;
  readonly base64Items: Base64Items;
  /** The transaction that `begin` opens. */
  readonly transaction: ShellTransaction;
  /** Lists the keys that start with `prefix`, quoted for the shell. */
  keys(prefix: string, countMax?: number, pattern?: KeyPattern): Promise<string[]>;
  /** Lists the items whose keys start with `prefix`. */
  pages(prefix: string): AsyncIterable<ItemPage>;
  /** Describes the locks whose keys start with `prefix`. Returns null if there are none. */
  locks(prefix: string): Promise<Pick<StoreResult, 'text' | 'json'> | null>;
  /** Deletes the items whose keys start with a latin1 string (one character per byte), once the user confirms. */
  deletePrefix(prefix: string): Promise<StoreResult>;
  /** Prints an intermediate result, for commands that stream output until `signal` is aborted. */
  show(result: Pick<StoreResult, 'text' | 'json'>): void;
  readonly signal: AbortSignal;
  /** Present if `set` and `cas` should first read the flags that they replace, to warn about them. */
  readonly getFlags?: AssembledClient['getFlags'] | undefined;
}

interface StoreCommand {
  /** Shown in the help, and also parsed to determine the allowed argument count and options. */
  readonly usage: string;
  readonly summary: string;
  readonly example: string;
  /** Appended to the help and to a usage error. */
  readonly note?: string;
  /** The command may run inside a transaction, where `items` operates on that transaction. */
  readonly isAllowedInTransaction?: true;
  run(
    context: StoreContext & {
      readonly items: ItemOperations;
      readonly exact: boolean;
      readonly pattern: KeyPattern | undefined;
    },
    args: readonly (string | Buffer)[],
    write: SetOptions & IncrOptions,
  ): Promise<StoreResult>;
}

const OPTION_USAGE = / \[--.*/;
const FLAGS_NOTE = 'Flags tell client libraries how a value is encoded. `get` shows them, and the default is 0.';
const MATCH_NOTE =
  "A pattern covers the whole key, and * stands for any text, as in --match '*:cart:*'. No other character is special.";
const BOUND_NOTE =
  'If the result would cross the bound, nothing changes, and the exit code is 1. In a transaction, `commit` checks the bound, and only `get` shows the count.';
const argumentText = (arg: string | Buffer | undefined) => (arg ?? '').toString();

const COMMANDS: Readonly<Record<string, StoreCommand>> = {
  get: {
    usage: 'get <key>... [--key-base64]',
    summary: 'show the value of one or more items',
    example: 'get a',
    note: 'To show all items with a key prefix, use `list <prefix>`.',
    isAllowedInTransaction: true,
    async run({ client, items: store }, args) {
      const keys = args.map(argumentText);
      const items = await Promise.all(keys.map(async (key) => ({ key, item: await store.getItem(key) })));
      const [first] = items;
      const labelOf = (key: string) =>
        items.length > 1 ? `${key.includes('\n') ? quoteWordIfNeeded(key) : key}: ` : '';
      const waiters = await Promise.all(items.map(({ key, item }) => describeWaiters(client, key, item)));
      const parts = items.map(({ key, item }, i) => ({
        text: describeItem(labelOf(key), item) + waiters[i],
        isData: item !== null,
      }));
      return {
        text: parts.map(({ text }) => text).join('\n'),
        parts,
        json: items.length > 1 ? items.map(itemToJson) : first && itemToJson(first),
        isSuccess: items.every(({ item }) => item !== null),
        ...(items.length === 1 && first?.item && { value: first.item.value }),
      };
    },
  },
  set: {
    usage: 'set <key> <value> [--ttl <seconds> | --keep-ttl] [--flags <n>]',
    summary: 'store a value',
    example: 'set a "hello world" --ttl 60',
    note: FLAGS_NOTE,
    isAllowedInTransaction: true,
    async run({ items }, [key, value = ''], write) {
      await items.set(argumentText(key), value, write);
      return successOrFailureResult(true, 'stored', '');
    },
  },
  add: {
    usage: 'add <key> <value> [--ttl <seconds>] [--flags <n>]',
    summary: 'store a value only if the key does not exist',
    example: 'add a hello',
    isAllowedInTransaction: true,
    run: async ({ items }, [key, value = ''], write) =>
      successOrFailureResult(
        await items.add(argumentText(key), value, write),
        'stored',
        'not stored: the key has a value',
      ),
  },
  cas: {
    usage: 'cas <key> <unique> <value> [--ttl <seconds> | --keep-ttl] [--flags <n>]',
    summary: 'store a value only if the item still has the cas unique that `get` showed',
    example: 'cas a 1234 hello',
    note: FLAGS_NOTE,
    run: async ({ client }, [key, unique, value = ''], write) =>
      successOrFailureResult(
        await client.cas(argumentText(key), value, argumentText(unique), write),
        'stored',
        'not stored: the item has changed or is gone',
      ),
  },
  delete: {
    usage: 'delete <key> [--prefix [--yes]] [--key-base64]',
    summary: 'remove an item, or with --prefix all items whose keys start with the given one',
    example: 'delete a',
    isAllowedInTransaction: true,
    run: async ({ items }, [key]) =>
      successOrFailureResult(await items.delete(argumentText(key)), 'deleted', 'not found'),
  },
  incr: {
    usage: 'incr <key> [<by>] [--max <n>] [--ttl <seconds>]',
    summary: 'increment a counter, which starts at 0',
    example: 'incr visits 10',
    note: BOUND_NOTE,
    isAllowedInTransaction: true,
    run: ({ items }, [key, by = '1'], write) => count(items, argumentText(key), parseAmount(argumentText(by)), write),
  },
  decr: {
    usage: 'decr <key> [<by>] [--min <n>] [--ttl <seconds>]',
    summary: 'decrement a counter, but not below 0',
    example: 'decr stock --min 0',
    note: BOUND_NOTE,
    isAllowedInTransaction: true,
    run: ({ items }, [key, by = '1'], write) =>
      count(items, argumentText(key), negate(parseAmount(argumentText(by))), write),
  },
  touch: {
    usage: 'touch <key> [--ttl <seconds>]',
    summary: 'set the TTL of an item; without --ttl, the item never expires',
    example: 'touch a --ttl 60',
    run: async ({ client }, [key], { ttlSeconds }) =>
      successOrFailureResult(await client.touch(argumentText(key), ttlSeconds), 'touched', 'not found'),
  },
  keys: {
    usage: 'keys [<prefix>] [--match <pattern>]',
    summary: 'list all keys, or those with a prefix',
    example: 'keys session:',
    note: MATCH_NOTE,
    async run({ keys, pattern }, [prefix]) {
      const found = await keys(prefixToScan(prefix, pattern), undefined, pattern);
      if (found.length > 0) return { text: found.join('\n'), json: found.map(unquoteWord), isSuccess: true };
      explainEmptyListing(prefix, pattern);
      return remarkResult('none', []);
    },
  },
  list: {
    usage: 'list [<prefix>] [--match <pattern>]',
    summary: 'show all items, or those with a key prefix, in key order',
    example: 'list config:',
    note: MATCH_NOTE,
    async run({ client, pages, show, signal, pattern }, [prefix]) {
      let count = 0;
      let isCutShort = false;
      for await (const page of pages(prefixToScan(prefix, pattern))) {
        const found = page.filter(({ key }) => pattern?.matches(key) ?? true);
        const results = await Promise.all(found.map(({ key, item }) => formatListedItem(client, key, item)));
        for (const result of results) show(result);
        count += found.length;
        await waitForReader(signal);
        isCutShort = signal.aborted || outputClosed.aborted;
        if (isCutShort) break;
      }
      if (count === 0 && !isCutShort) explainEmptyListing(prefix, pattern);
      return remarkResult(`${isCutShort ? 'stopped after ' : ''}${formatCountWithNoun(count, 'item')}`, { count });
    },
  },
  locks: {
    usage: 'locks [<prefix>]',
    summary: 'list all locks, or those with a key prefix, with their holders and waiters',
    example: 'locks lock:',
    async run({ locks }, [prefix]) {
      const found = await locks(argumentText(prefix));
      if (found !== null) return { ...found, isSuccess: true };
      rejectWildcardPrefix(argumentText(prefix));
      return remarkResult('none', []);
    },
  },
  follow: {
    usage: 'follow [<prefix>] [--exact]',
    summary: 'show all items, or those with a key prefix, then stream their changes until Ctrl-C',
    example: 'follow config:',
    note: 'To run a command after each change: raftkv cli follow [--exact] <prefix> -- <command> [<argument>...]',
    async run({ client, show, exact, signal: interrupted }, [prefix]) {
      const signal = AbortSignal.any([interrupted, outputClosed]);
      try {
        const copy = await client.follow(argumentText(prefix), { exact, signal });
        if (!exact && copy.items.size === 0) rejectWildcardPrefix(argumentText(prefix));
        await showChanges(copy, (key, item) => show(formatItem(key, item)), signal);
      } catch (error) {
        if (!signal.aborted) throw error;
      }
      return remarkResult('stopped', { done: true });
    },
  },
  begin: {
    usage: 'begin',
    summary: 'start a transaction: the commands up to `commit` take effect atomically',
    example: 'begin',
    async run({ transaction }) {
      await transaction.begin();
      return successOrFailureResult(true, 'begun: what you write waits for `commit`', '');
    },
  },
  commit: {
    usage: 'commit',
    summary: 'commit the transaction, unless an item that it read has changed',
    example: 'commit',
    isAllowedInTransaction: true,
    run: async ({ transaction }) =>
      successOrFailureResult(
        await transaction.commit(),
        'committed',
        'nothing was changed, because something that was read has changed',
      ),
  },
  abort: {
    usage: 'abort',
    summary: 'discard the transaction',
    example: 'abort',
    isAllowedInTransaction: true,
    async run({ transaction }) {
      await transaction.abort();
      return { ...successOrFailureResult(true, 'nothing was changed', ''), detailedExitCode: EXIT_FAILURE };
    },
  },
  watch: {
    usage: 'watch',
    summary: 'show the writes of all clients as they happen, until Ctrl-C',
    example: 'watch',
    note: 'To watch one key or prefix, or to run a command when it changes, use `follow`.',
    async run({ client, show, signal: interrupted }) {
      const signal = AbortSignal.any([interrupted, outputClosed]);
      // While this process is blocked, the node would skip writes.
      writeOutputInBackground();
      await client.watch((change) => {
        if (process.stdout.writableLength > WATCH_UNREAD_BYTES_MAX) throw fellBehindError();
        const { timeMs, command, key, status, valueBytes } = change;
        show({
          text: `${new Date(timeMs).toISOString()}  ${command} ${formatChangeKey(key)}  ${status}, ${formatCountWithNoun(valueBytes, 'byte')}`,
          json: change,
        });
      }, signal);
      return remarkResult('stopped', { done: true });
    },
  },
};

/** `watch` cannot make the writers wait. This much unread output, about 100,000 lines, absorbs a burst. */
const WATCH_UNREAD_BYTES_MAX = 8 * 1024 * 1024;

function fellBehindError(): RaftkvError {
  return new RaftkvError(
    'WATCH_ENDED',
    `the reader of the output fell behind by more than ${bytesText(WATCH_UNREAD_BYTES_MAX)}, so later writes are missing`,
    'Use `follow`, which waits for its reader and then shows the latest state.',
  );
}

export const COMMAND_NAMES: readonly string[] = [...Object.keys(COMMANDS), 'help'];

/** Checks the arguments and options of a request. @throws UsageError */
export function checkRequest(request: StoreRequest): void {
  const { words, ttlSeconds, keepTtl, prefix, exact, yes, fileValue } = request;
  const [name = '', ...rest] = words;
  const command = findCommand(name);
  const count = rest.length + (fileValue === undefined ? 0 : 1);
  const { min, max, takesFile } = parseUsage(command);
  const hasInvalidOption =
    flagsOf(request).some((flag) => (flag === '--file' ? !takesFile : !command.usage.includes(flag))) ||
    (keepTtl && ttlSeconds !== undefined) ||
    request.match === '' ||
    (yes && !prefix) ||
    (exact && !rest[0]);
  if (count < min || count > max || hasInvalidOption) throw new UsageError(`usage: ${command.usage}${noteOf(command)}`);
}

function noteOf({ note }: StoreCommand): string {
  return note === undefined ? '' : `\n${note}`;
}

/** Runs one command. @throws UsageError, or any RaftkvError from the client */
export async function runStoreCommand(request: StoreRequest, context: StoreContext): Promise<StoreResult> {
  const { words, ttlSeconds, keepTtl = false, keyBase64 = false, prefix = false, exact = false, fileValue } = request;
  const [name = '', ...rest] = words;
  if (name === 'help') return successOrFailureResult(true, helpFor(rest, flagsOf(request)), '');
  checkRequest(request);
  const command = findCommand(name);
  const args = fileValue === undefined ? rest : [...rest, fileValue];
  const { transaction, client } = context;
  if (transaction.hasFailed && name !== 'commit' && name !== 'abort')
    throw new SkippedLine(`${name} was skipped, because the transaction is aborted; end it with \`abort\``);
  if (transaction.items !== null && !command.isAllowedInTransaction)
    throw new UsageError(`${name} is not allowed in a transaction`);
  if ((prefix || keyBase64) && transaction.items !== null)
    throw new UsageError(`${prefix ? '--prefix' : '--key-base64'} is not allowed in a transaction`);
  if (keyBase64) rest.forEach(checkBase64Key);
  if (prefix) return context.deletePrefix(parsePrefixToDelete(argumentText(rest[0]), keyBase64));
  const items = keyBase64 ? { ...client, ...context.base64Items } : (transaction.items ?? client);
  const { itemFlags: flags, min, max, match } = request;
  const warning =
    context.getFlags && flags === undefined && (name === 'set' || name === 'cas')
      ? await describeReplacedFlags(context.getFlags, argumentText(rest[0]), name === 'cas' ? rest[1] : undefined)
      : null;
  const pattern = match === undefined ? undefined : new KeyPattern(Buffer.from(match));
  const write = {
    ...(flags !== undefined && { flags }),
    ...(ttlSeconds !== undefined && { ttlSeconds }),
    ...(keepTtl && { keepTtl }),
    ...(min !== undefined && { min }),
    ...(max !== undefined && { max }),
  };
  const result = await command.run({ ...context, items, exact, pattern }, args, write).catch(outOfBoundsResult);
  if (warning !== null && result.isSuccess) printWarning(warning);
  return result;
}

function prefixToScan(prefix: string | Buffer = '', pattern?: KeyPattern): string {
  return argumentText(pattern?.narrow(Buffer.from(prefix)) ?? prefix);
}

function explainEmptyListing(prefix: string | Buffer | undefined, pattern?: KeyPattern): void {
  if (pattern !== undefined || argumentText(prefix).includes('*')) printHint(`Note: ${MATCH_NOTE}`);
  rejectWildcardPrefix(argumentText(prefix));
}

function parsePrefixToDelete(text: string, isBase64: boolean): string {
  // An unset shell variable must not empty the store.
  if (text === '') throw new UsageError('the prefix is empty, and would match every key');
  return isBase64 ? Buffer.from(text, 'base64').toString('latin1') : parsePrefix(text);
}

function checkBase64Key(key: string): void {
  const bytes = Buffer.from(key, 'base64');
  if (bytes.toString('base64') !== key || bytes.length === 0 || bytes.length > KEY_BYTES_MAX)
    throw new UsageError(`--key-base64 needs 1 to ${KEY_BYTES_MAX} bytes in padded base64, not ${previewValue(key)}`);
}

function parseUsage({ usage }: StoreCommand) {
  const [, ...words] = usage.replace(OPTION_USAGE, '').split(' ');
  return {
    min: words.filter((word) => word.startsWith('<')).length,
    max: usage.includes('...') ? Number.POSITIVE_INFINITY : words.length,
    takesFile: words.includes('<value>'),
  };
}

/** Returns the output of `help`. @throws UsageError */
export function helpFor(args: readonly string[], flags: readonly string[]): string {
  rejectFlags(flags, 'with help');
  if (args.length > 1) throw new UsageError('usage: help [<command>]');
  return describeCommands(args[0]);
}

/** Returns the help for one command, or a list of all commands. @throws UsageError if there is no such command */
export function describeCommands(name?: string): string {
  if (name !== undefined) {
    const command = findCommand(name);
    const { usage, summary, example } = command;
    const file = parseUsage(command).takesFile ? '\n--file <path> reads the value from a file instead.' : '';
    return `${usage}\n${summary}${file}${noteOf(command)}\nExample: ${example}`;
  }
  return formatTable(Object.values(COMMANDS).map(({ usage, summary }) => [usage, summary]));
}

function findCommand(name: string): StoreCommand {
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
  if (command !== undefined) return command;
  const suggestion = didYouMean(name, COMMAND_NAMES);
  throw new UsageError(
    `there is no command ${previewValue(name)}${suggestion === '' ? `; there are ${COMMAND_NAMES.join(', ')}` : suggestion}`,
  );
}

/** Whether the command takes a value and the last of the given words is in the value's position. */
export function takesValue([name = '', ...args]: readonly string[]): boolean {
  const { takesFile, max } = parseUsage(findCommand(name));
  return takesFile && args.length === max;
}

/** Decodes and quotes the key of a change event, which is percent-encoded. */
function formatChangeKey(listed: string): string {
  try {
    return quoteWordIfNeeded(decodeURIComponent(listed));
  } catch {
    return listed;
  }
}

function successOrFailureResult(isSuccess: boolean, successText: string, failureText: string): StoreResult {
  return { text: isSuccess ? successText : failureText, json: { done: isSuccess }, isSuccess };
}

/** A crossed bound is a result, like that of a failed `cas`. Rethrows any other error. */
function outOfBoundsResult(error: unknown): StoreResult {
  if (!(error instanceof RaftkvError && error.reason === 'OUT_OF_BOUNDS')) throw error;
  const { reason, key = '' } = error;
  const text = `nothing was changed, because ${quoteWordIfNeeded(key)} would cross its bound`;
  return { text, json: { done: false, reason, key }, isSuccess: false };
}

function remarkResult(text: string, json: unknown): StoreResult {
  return { text, json, isSuccess: true, parts: [{ text, isData: false }] };
}

/** A bigint has no -0, by which the client tells a decrease by 0 from an increase. */
function negate(amount: bigint): number | bigint {
  return amount === 0n ? -0 : -amount;
}

async function count(
  items: ItemOperations,
  key: string,
  by: number | bigint,
  options: IncrOptions,
): Promise<StoreResult> {
  const value = (await items.incr(key, by, options))?.toString();
  if (value === undefined) return successOrFailureResult(true, 'waits for `commit`', '');
  // Use a string, because JSON numbers are exact only up to 2^53.
  return { text: value, json: { value }, isSuccess: true };
}

function parseAmount(text: string): bigint {
  if (!/^\d{1,20}$/.test(text)) throw new UsageError(`the amount must be a non-negative integer, not "${text}"`);
  return BigInt(text);
}

function describeItem(label: string, item: Item | null): string {
  if (item === null) return `${label}not found`;
  const { value, flags, ttlSeconds, unique } = item;
  const expiry = ttlSeconds === null ? 'never expires' : `expires in ${ttlSeconds} s`;
  let text = isUtf8(value) ? value.toString() : '(not text: write it to a file, or use --json)';
  // When listing several items, quote a multiline value so that it cannot be mistaken for the next item.
  if (label !== '' && text.includes('\n')) text = quoteWordIfNeeded(text);
  const version = unique === '' ? 'waits for `commit`' : `cas unique ${unique}`;
  const details = `${formatCountWithNoun(value.length, 'byte')}, ${expiry}, flags ${flags}, ${version}`;
  return [`${label}${text}`, details, describeLockItem(item)].filter((line) => line !== null).join('\n  ');
}

function formatItem(key: string, item: Item | null, suffix = ''): Pick<StoreResult, 'text' | 'json'> {
  return { text: describeItem(`${quoteWordIfNeeded(key)}: `, item) + suffix, json: itemToJson({ key, item }) };
}

async function formatListedItem(
  client: RaftkvClient,
  key: Buffer,
  item: Item,
): Promise<Pick<StoreResult, 'text' | 'json'>> {
  if (isUtf8(key))
    return formatItem(`${key}`, item, isLockItem(item) ? await describeWaiters(client, `${key}`, item) : '');
  return {
    text: describeItem(`${formatKey(key.toString('latin1'))}: `, item),
    json: { keyBase64: key.toString('base64'), ...contentsToJson(item) },
  };
}

export function itemToJson({ key, item }: { readonly key: string; readonly item: Item | null }): unknown {
  return { key, ...contentsToJson(item) };
}

function contentsToJson(item: Item | null): object {
  if (item === null) return { found: false };
  const { value, ...rest } = item;
  const encoding = isUtf8(value) ? 'utf8' : 'base64';
  return { found: true, value: value.toString(encoding), encoding, ...rest };
}
