import type { Clock } from '../base/clock.ts';
import { RaftkvError, shown } from '../base/errors.ts';
import type { Client, Item, SetOptions, Transaction, UpdateOptions } from './api.ts';
import { checkKey, checkSetOptions, toBytes, toJson } from './arguments.ts';
import { linesOf, parseJson, storeCommand, type Write, writeOf } from './items.ts';
import type { Shape } from './nodes/failover.ts';
import { notDone } from './nodes/outcomes.ts';
import type { Reply } from './nodes/reply-reader.ts';
import { pause, unlessAborted } from './pause.ts';

/** What a transaction needs of its client. */
export interface TransactionContext {
  readonly client: Pick<Client, 'getItem'>;
  /** Sends one write; see `storeCommand` for `unique`. Returns false if its condition failed. */
  store(key: string, write: Write, unique: string | null | undefined): Promise<boolean>;
  /** As `Client.delete`, but not repeated if the outcome is unknown: the second reply would say that it has changed. */
  remove(key: string, unique: string): Promise<boolean>;
  readonly clock: Clock;
  readonly random: () => number;
  /** For how long a transaction may lose against others. */
  readonly timeoutMs: number;
  send(keys: readonly string[], bytes: Buffer, shape: Shape): Promise<Reply>;
}

/** One command of a transaction: its line, and its value if it has one. */
interface Command {
  readonly key: string;
  readonly parts: readonly (string | Uint8Array)[];
}

/** One run of `work`: what it has read, and what it wants to write. */
interface Attempt {
  /** What the store had, by key; null for no item. */
  readonly seen: Map<string, Item | null>;
  /** Null removes the item. */
  readonly writes: Map<string, Write | null>;
  /** What a read failed with. */
  failure: unknown;
  isOver: boolean;
}

/** In the reply to a transaction. Other lines come before it unless the transaction has a number. */
const LAST_LINE = /^(NOT_)?COMMITTED/;
/** Why a command was refused whose item is another one than was read. */
export const CONDITION_FAILED = ['EXISTS', 'NOT_FOUND', 'NOT_STORED'];
/** A command line with the exptime `keep`. */
const KEEPS_TTL = /^(set|cas) [^ ]+ \d+ keep /;
/** How such a line is rejected below cluster level 6: by a node of this version, and by an older one. */
const KEEP_TTL_UNSUPPORTED = [
  'SERVER_ERROR cannot keep the TTL: an upgrade is not finished',
  'CLIENT_ERROR bad command line format',
];
/** The longest pause after a lost attempt. With it, hundreds of programs can change one item. */
const BACKOFF_MS_MAX = 256;

/**
 * Runs `work` until all that it has read is still the same when its writes take effect.
 *
 * Of two transactions that contradict each other, one always succeeds, because a change is what makes the other one
 * fail. After each failure a random pause follows, which grows, so that many programs that change one item don't fail
 * again and again.
 */
export function transact<Result>(
  context: TransactionContext,
  work: (transaction: Transaction) => Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  return retry(context, (attempt) => work(transactionOf(context, attempt)), signal);
}

/** Implements `Client.update`. */
export function update<Text extends string | null>(
  context: TransactionContext,
  key: string,
  change: (text: string | null) => Text,
  options: UpdateOptions,
): Promise<Text> {
  const work = async (attempt: Attempt) => {
    const item = await transactionOf(context, attempt).getItem(key);
    const text = change(item?.value.toString() ?? null);
    attempt.writes.set(key, text === null ? null : updated(item, toBytes(text), options));
    return text;
  };
  return retry(context, work, undefined);
}

/**
 * The flags cannot change without a new cas unique, so those that were read are current. The expiration time can
 * (`touch`), and is read only in whole seconds, so it is just the fallback for clusters that cannot keep it.
 */
function updated(item: Item | null, value: Uint8Array, { flags = item?.flags ?? 0, ttlSeconds }: UpdateOptions): Write {
  if (item === null || ttlSeconds !== undefined) return { value, flags, ttlSeconds: ttlSeconds ?? 0, keepTtl: 'no' };
  // An item in its last second may report 0, which as an exptime means no expiry.
  const secondsLeft = item.ttlSeconds === null ? 0 : Math.max(1, item.ttlSeconds);
  return { value, flags, ttlSeconds: secondsLeft, keepTtl: 'preferred' };
}

async function retry<Result>(
  context: TransactionContext,
  work: (attempt: Attempt) => Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<Result> {
  const { clock, random, timeoutMs } = context;
  let endMs = Number.POSITIVE_INFINITY;
  for (let pauseMs = 2; ; pauseMs = Math.min(2 * pauseMs, BACKOFF_MS_MAX)) {
    signal?.throwIfAborted();
    const attempt: Attempt = { seen: new Map(), writes: new Map(), failure: undefined, isOver: false };
    const outcome = await run(context, attempt, work, signal);
    if (outcome !== null) return outcome.result;
    const nowMs = clock.monotonicMs();
    endMs = Math.min(endMs, nowMs + timeoutMs);
    if (nowMs >= endMs) throw notDone('other programs change what the transaction reads all the time');
    await pause(random() * pauseMs, signal, clock);
  }
}

/** Returns null if something that `work` has read has changed since. */
async function run<Result>(
  context: TransactionContext,
  attempt: Attempt,
  work: (attempt: Attempt) => Promise<Result>,
  signal: AbortSignal | undefined,
): Promise<{ readonly result: Result } | null> {
  let result: Result;
  try {
    // Without `async`, what `work` throws at once would not be caught here.
    result = await unlessAborted((async () => work(attempt))(), signal);
    signal?.throwIfAborted();
  } catch (error) {
    attempt.isOver = true;
    if (signal?.aborted || error === attempt.failure) throw error;
    // What was read one after the other may never have been there together, and be the only reason of the error.
    attempt.writes.clear();
    if (await commit(context, attempt).catch(() => true)) throw error;
    return null;
  }
  attempt.isOver = true;
  return (await commit(context, attempt)) ? { result } : null;
}

/** @param attempt gets what the calls read and want to write */
function transactionOf({ client }: TransactionContext, attempt: Attempt): Transaction {
  const { seen, writes } = attempt;
  const reads = new Map<string, Promise<Item | null>>();
  const read = async (key: string): Promise<Item | null> => {
    const item = await client.getItem(key).catch((error: unknown) => {
      attempt.failure = error;
      throw error;
    });
    seen.set(key, item);
    return item;
  };
  const getStored = (key: string): Promise<Item | null> => {
    const reading = reads.get(key) ?? read(key);
    reads.set(key, reading);
    return reading;
  };
  const getItem = async (key: string): Promise<Item | null> => {
    const write = writes.get(checkKey(key));
    if (write === undefined) return getStored(key);
    if (write === null) return null;
    const ttlSeconds = write.keepTtl === 'no' ? write.ttlSeconds || null : ((await getStored(key))?.ttlSeconds ?? null);
    return { value: Buffer.from(write.value), unique: '', flags: write.flags, ttlSeconds };
  };
  const stage = (key: string, write: Write | null) => {
    checkKey(key);
    if (attempt.isOver) {
      const remedy = 'Await all that the function of the transaction does.';
      throw new RaftkvError('REQUEST_INVALID', `${shown(key)} is written after its transaction has ended`, remedy);
    }
    writes.set(key, write);
  };
  const set = (key: string, value: Uint8Array, options: SetOptions) => {
    checkSetOptions(options);
    const write = writeOf(value, options);
    const earlier = writes.get(key);
    // After an earlier write of the same key, the TTL to keep is the result of that write, not the stored one.
    if (!options.keepTtl || earlier === undefined) stage(key, write);
    else stage(key, { ...write, ttlSeconds: earlier?.ttlSeconds ?? 0, keepTtl: earlier?.keepTtl ?? 'no' });
  };
  return {
    getItem,
    get: async (key) => (await getItem(key))?.value.toString() ?? null,
    getJson: async (key) => parseJson(key, (await getItem(key))?.value),
    // A copy, because the program may use its buffer again before the end.
    set: (key, value, options = {}) => set(key, Buffer.from(toBytes(value)), options),
    setJson: (key, value, options = {}) => set(key, Buffer.from(toJson(value)), options),
    delete: (key) => stage(key, null),
  };
}

/** Returns whether all that was read is still the same, and all writes have taken effect. Otherwise none has. */
async function commit(context: TransactionContext, { seen, writes }: Attempt): Promise<boolean> {
  const keys = [...new Set([...seen.keys(), ...writes.keys()])];
  const [key = ''] = keys;
  const item = seen.get(key);
  if (keys.length <= 1 && writes.size === 0) return true;
  if (keys.length === 1 && item !== undefined) return replace(context, key, item, writes.get(key) ?? null);

  const uniqueOf = (key: string) => (seen.get(key) === null ? null : seen.get(key)?.unique);
  return commitCommands(context, [
    ...[...seen]
      .filter(([read]) => !writes.get(read))
      .map(([read, was]) => ({ key: read, parts: [`check ${read} ${was?.unique ?? 0}`] })),
    ...[...writes].map(([written, write]) => ({
      key: written,
      parts: write === null ? [`delete ${written}`] : storeCommand(written, write, uniqueOf(written), context.clock),
    })),
  ]);
}

/** Sends the commands as one transaction. Returns false if the condition of one of them failed. */
export async function commitCommands(context: TransactionContext, commands: readonly Command[]): Promise<boolean> {
  const keys = [...new Set(commands.map(({ key }) => key))];
  const bytes = linesOf(['begin', ...commands.flatMap(({ parts }) => parts)]);
  const request = Buffer.concat([bytes, linesOf(['commit'])]);
  const { line } = await context.send(keys, request, { lastLine: LAST_LINE, numberAt: bytes.length });
  if (line.startsWith('COMMITTED')) return true;
  const [, place, reason = line] = /^NOT_COMMITTED (\d+) (.*)$/.exec(line) ?? [];
  if (CONDITION_FAILED.includes(reason)) return false;
  const refused = commands[Number(place) - 1];
  if (KEEP_TTL_UNSUPPORTED.includes(reason) && KEEPS_TTL.test(String(refused?.parts[0]))) {
    const what = `nothing was changed: the cluster cannot keep the TTL of ${shown(refused?.key)} yet`;
    throw new RaftkvError('NOT_DONE', what, 'Upgrade all nodes to 0.3.0 or later, then run `raftkv upgrade finish`.');
  }
  throw new RaftkvError('REQUEST_REFUSED', `nothing was changed, because of ${shown(refused?.key)}: "${reason}"`);
}

/** A transaction about one item that it has read is an ordinary write, which every server knows. */
async function replace(
  { store, remove }: TransactionContext,
  key: string,
  item: Item | null,
  write: Write | null,
): Promise<boolean> {
  if (write === null) return item === null || remove(key, item.unique);
  return store(key, write, item?.unique ?? null);
}
