import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type {
  Change,
  Client,
  ClientOptions,
  FollowOptions,
  ListOptions,
  SetOptions,
  TransactionOptions,
  WriteOptions,
} from './api.ts';
import {
  BOOLEAN,
  checkFunction,
  checkKey,
  checkKeys,
  checkListedKey,
  checkOptions,
  checkPrefix,
  checkSetOptions,
  checkTls,
  checkUnique,
  MILLISECONDS,
  OBJECT,
  parseAddress,
  type Rules,
  required,
  SECONDS,
  SIGNAL,
  stepOf,
  TEXT,
  toBytes,
  toJson,
  UPDATE,
  WRITE,
} from './arguments.ts';
import { followItems } from './follow.ts';
import { exptimeOf, itemOf, linesOf, parseJson, storeCommand, wordsOf, writeOf } from './items.ts';
import { deleteItems, LIST_END, type ListedItem, listItems, textOf } from './listing.ts';
import type { ClientSettings } from './nodes/connection.ts';
import { createSender, type Effect } from './nodes/failover.ts';
import { ClientClosed } from './nodes/outcomes.ts';
import type { Reply } from './nodes/reply-reader.ts';
import { createClusterCheck } from './nodes/same-cluster.ts';
import { followStream } from './nodes/stream.ts';
import { shared } from './pause.ts';
import { CONDITION_FAILED, commitCommands, type TransactionContext, transact, update } from './transaction.ts';

/** Above `requestTimeoutMs` of the nodes (10 s), so that a node can say what it knows. */
const TIMEOUT_MS = 15_000;
/** Longer than any election takes, during which a node holds requests. */
const NODE_TIMEOUT_MS = 3_000;
/** A node lists no more at once. */
const PAGE_ITEMS_MAX = 1_000;
/** So the line of a `get` stays below 128 KiB. */
const KEYS_PER_GET_MAX = 500;
const CONNECT: Rules<ClientOptions> = {
  nodes: required({ is: "a list of addresses, as in ['10.0.0.1:11211']", holds: (value) => Array.isArray(value) }),
  user: TEXT,
  password: TEXT,
  tls: OBJECT,
  timeoutMs: MILLISECONDS,
  nodeTimeoutMs: MILLISECONDS,
};
const LIST: Rules<ListOptions> = {
  after: TEXT,
  limit: {
    is: `a whole number from 1 to ${PAGE_ITEMS_MAX}`,
    holds: (value) => Number.isSafeInteger(value) && Number(value) >= 1 && Number(value) <= PAGE_ITEMS_MAX,
  },
};
const FOLLOW: Rules<FollowOptions> = { signal: SIGNAL, exact: BOOLEAN };
const TRANSACT: Rules<TransactionOptions> = { signal: SIGNAL };
const WATCH: Rules<{ signal: AbortSignal }> = { signal: required(SIGNAL) };
const COUNT: Rules<Pick<WriteOptions, 'ttlSeconds'>> = { ttlSeconds: SECONDS };

/**
 * Turns calls into requests, and replies into results. `random` chooses the first node.
 * @throws RaftkvError CONFIG_INVALID
 */
export function createClient(
  options: ClientOptions,
  clock: Clock,
  random: () => number,
  network: Pick<ClientSettings, 'dial'> = {},
): Client {
  checkOptions(options, CONNECT, 'CONFIG_INVALID');
  const { user, password, tls = null, timeoutMs = TIMEOUT_MS, nodeTimeoutMs = NODE_TIMEOUT_MS } = options;
  if (tls !== null) checkTls(tls);
  const nodes = options.nodes.map(parseAddress);
  if (nodes.length === 0)
    throw new RaftkvError('CONFIG_INVALID', 'the client has no nodes', "List them, as in nodes: ['10.0.0.1:11211'].");
  const login = user === undefined ? null : `${user} ${password ?? ''}`;
  const timing = { timeoutMs, silenceMsMax: nodeTimeoutMs, clock };
  const settings = { nodes, tls, login, random, hasSession: true, ...timing, ...network };
  const check = createClusterCheck(settings);
  const sender = createSender(settings, check);
  /** A node may have to put its keys in order first. Other reads of the same connection would wait for that. */
  const lister = createSender({ ...settings, hasSession: false }, check);
  const closed = new AbortController();

  /** Sends a line about `keys`, and a value if there is one. */
  const ask = (effect: Effect, keys: readonly string[], ...request: (string | Uint8Array)[]): Promise<Reply> => {
    if (closed.signal.aborted) throw new ClientClosed();
    return sender.send(keys, linesOf(request), effect);
  };
  /** Asks for a reply that is `yes` or one of `no`. */
  const decide = async (reply: Promise<Reply>, yes: string, ...no: string[]): Promise<boolean> => {
    const { line } = await reply;
    if (line !== yes && !no.includes(line)) throw unexpected(line);
    return line === yes;
  };
  const expiry = (ttlSeconds = 0) => exptimeOf(ttlSeconds, clock);
  const store: TransactionContext['store'] = (key, write, unique) => {
    if (closed.signal.aborted) throw new ClientClosed();
    if (write.keepTtl === 'required' && unique !== null)
      return commitCommands(transactions, [{ key, parts: storeCommand(key, write, unique, clock) }]);
    const reply = ask(unique === undefined ? 'repeatable' : 'once', [key], ...storeCommand(key, write, unique, clock));
    return unique === undefined ? decide(reply, 'STORED') : decide(reply, 'STORED', ...CONDITION_FAILED);
  };
  const set = (key: string, value: string | Uint8Array, options: SetOptions, unique?: string) => {
    checkSetOptions(options);
    return store(checkKey(key), writeOf(toBytes(value), options), unique);
  };

  const remove = (effect: Effect, key: string, unique: string) =>
    decide(ask(effect, [key], `md ${key} C${unique}`), 'HD', 'EX', 'NF');
  const list = async (line: string): Promise<Reply> => {
    if (closed.signal.aborted) throw new ClientClosed();
    return lister.send([], linesOf([line]), 'read', { lastLine: LIST_END });
  };
  const removeListed = ({ key, words }: ListedItem) =>
    decide(ask('repeatable', [textOf(key) ?? key], `md ${key} b C${words.get('c')}`), 'HD', 'EX', 'NF');

  const close = () => {
    closed.abort(new ClientClosed());
    sender.close();
    lister.close();
  };

  const client: Client = {
    async get(key) {
      const { values } = await ask('read', [key], `get ${checkKey(key)}`);
      return values.get(key)?.toString() ?? null;
    },
    async getJson(key) {
      const { values } = await ask('read', [key], `get ${checkKey(key)}`);
      return parseJson(key, values.get(key));
    },
    async getItem(key) {
      const { line, values } = await ask('read', [key], `mg ${checkKey(key)} v f t c`);
      const value = values.get('');
      return value === undefined ? null : itemOf(wordsOf(line), value);
    },
    async getMany(keys) {
      const distinct = checkKeys(keys);
      const parts: string[][] = [];
      for (let i = 0; i < distinct.length; i += KEYS_PER_GET_MAX) parts.push(distinct.slice(i, i + KEYS_PER_GET_MAX));
      const replies = await Promise.all(parts.map((part) => ask('read', part, `get ${part.join(' ')}`)));
      return new Map(replies.flatMap(({ values }) => [...values].map(([key, value]) => [key, value.toString()])));
    },
    async set(key, value, options = {}) {
      await set(key, value, options);
    },
    async setJson(key, value, options = {}) {
      await set(key, toJson(value), options);
    },
    async add(key, value, options = {}) {
      checkOptions(options, WRITE);
      return store(checkKey(key), writeOf(toBytes(value), options), null);
    },
    cas: async (key, value, unique, options = {}) => set(key, value, options, checkUnique(unique)),
    async delete(key, unique) {
      if (unique === undefined)
        return decide(ask('repeatable', [key], `delete ${checkKey(key)}`), 'DELETED', 'NOT_FOUND');
      return remove('repeatable', checkKey(key), checkUnique(unique));
    },
    async incr(key, by = 1, options = {}) {
      checkOptions(options, COUNT);
      const [mode, delta] = stepOf(by);
      const initial = mode === 'I' ? delta : 0n;
      const line = `ma ${checkKey(key)} N${expiry(options.ttlSeconds)} J${initial} D${delta} M${mode} v`;
      const reply = await ask('once', [key], line);
      const value = reply.values.get('');
      if (value === undefined) throw unexpected(reply.line);
      return BigInt(value.toString());
    },
    async touch(key, ttlSeconds) {
      checkOptions({ ttlSeconds }, COUNT);
      return decide(ask('repeatable', [key], `touch ${checkKey(key)} ${expiry(ttlSeconds)}`), 'TOUCHED', 'NOT_FOUND');
    },
    async list(prefix, options = {}) {
      checkOptions(options, LIST);
      const { after, limit = PAGE_ITEMS_MAX } = options;
      return listItems(list, checkPrefix(prefix), after === undefined ? after : checkListedKey(after), limit);
    },
    async deleteAll(prefix) {
      return deleteItems(list, removeListed, checkListedKey(prefix));
    },
    async follow(prefix, options = {}) {
      checkOptions(options, FOLLOW);
      const { signal, exact = false } = options;
      if (closed.signal.aborted) throw new ClientClosed();
      const checked = exact ? checkListedKey(prefix) : checkPrefix(prefix);
      const ends = signal === undefined ? [closed.signal] : [closed.signal, signal];
      return followItems(settings, check, checked, exact, ends);
    },
    async transact(work, options = {}) {
      checkFunction('what the transaction does', work);
      checkOptions(options, TRANSACT);
      if (closed.signal.aborted) throw new ClientClosed();
      return transact(transactions, work, shared(options.signal));
    },
    async update(key, change, options = {}) {
      checkFunction('what changes the text', change);
      checkOptions(options, UPDATE);
      return update(transactions, key, change, options);
    },
    async watch(onChange, signal) {
      checkFunction('what is called for each change', onChange);
      checkOptions({ signal }, WATCH);
      if (closed.signal.aborted) throw new ClientClosed();
      const showLine = (line: string) => {
        const change = changeOf(line);
        if (change !== null) onChange(change);
      };
      await followStream(settings, Buffer.from('watch mutations\r\n'), showLine, signal);
    },
    close,
    [Symbol.dispose]: close,
  };
  const transactions: TransactionContext = {
    ...{ client, clock, random, timeoutMs, store },
    remove: (key, unique) => remove('once', key, unique),
    send: (keys, bytes, shape) => sender.send(keys, bytes, 'once', shape),
  };
  return client;
}

/** `line` has words such as `key=a`. Null for the number of lines that were skipped. */
function changeOf(line: string): Change | null {
  const fields = new Map(
    line.split(' ').map((word) => [word.slice(0, word.indexOf('=')), word.slice(word.indexOf('=') + 1)]),
  );
  const key = fields.get('key');
  if (key === undefined) return null;
  return {
    timeMs: Math.round(Number(fields.get('ts')) * 1000),
    key,
    command: fields.get('cmd') ?? '',
    status: fields.get('status') ?? fields.get('type') ?? '',
    valueBytes: Number(fields.get('size')),
  };
}

function unexpected(line: string): RaftkvError {
  return new RaftkvError('MESSAGE_INVALID', `the node sent an unexpected reply: "${line}"`, 'Is it a raftkv node?');
}
