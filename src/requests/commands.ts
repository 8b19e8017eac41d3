import { Op } from '../kv/operations/operations.ts';

/**
 * The commands of all client protocols, and the table that describes them. The server looks up how to order, admit,
 * propose, count and reply to a request here. See docs/internals/architecture.md, "Add a command".
 */

/** The kind of a request, after the parser has decided everything that depends on its bytes alone. */
export const Command = {
  /** The request needs no store: `Request.reply` is the whole reply (errors, VERSION, MN, …). */
  reply: 0,
  set: 1,
  add: 2,
  replace: 3,
  append: 4,
  prepend: 5,
  cas: 6,
  delete: 7,
  incr: 8,
  decr: 9,
  touch: 10,
  gat: 11,
  gats: 12,
  flushAll: 13,
  get: 14,
  gets: 15,
  /** A `set` whose item is too large. As in memcached, it deletes the old item and fails. */
  setTooLarge: 16,
  stats: 17,
  /** `lru_crawler metadump` */
  listKeys: 18,
  /** Close the connection after the earlier replies. */
  quit: 19,
  /** The client is using another protocol: close the connection without replying to this request. */
  hangUp: 20,
  /**
   * `mg` without N, R or T. It still writes if it wins a stale item's recache token. Meta commands have their flags in
   * `Request.meta`.
   */
  metaGet: 21,
  /** mg with T. */
  metaTouch: 22,
  metaSet: 23,
  metaDelete: 24,
  metaArithmetic: 25,
  /** me. */
  metaDebug: 26,
  /** An ms of an item that is too large; like setTooLarge. */
  metaSetTooLarge: 27,
  /** Opens a stream of log lines, and ends the connection's requests. */
  watch: 28,
  /** Like `reply`; the connection is closed after it. */
  lastReply: 29,
  /** `lru_crawler mgdump` */
  listMetaGets: 30,
  /** `stats cachedump` */
  listSizes: 31,
  /** Opens, resumes or ends a client session. */
  session: 32,
  /** Lists the selected items in key order. */
  list: 33,
  /** Opens a transaction: the following commands are buffered until `commit`. */
  begin: 34,
  commit: 35,
  abort: 36,
  /** Compares a CAS value within a transaction. */
  check: 37,
  /** Subscribes to the selected items. */
  follow: 38,
  /** A subscriber asks to be told when its mirror contains all earlier writes. */
  current: 39,
  /** A whole transaction in one request. */
  transact: 40,
  /**
   * A `set` that leaves the existing item in place if it is rejected; memcached's own `set` removes it
   * (docs/reference/memcached-protocol.md, "Keeping the old value or the TTL").
   */
  put: 41,
  /** Like `put` and `cas`, but an existing item keeps its expiration time. */
  putKeepTtl: 42,
  casKeepTtl: 43,
  /** Like `reply`, but on a connection with a subscription it becomes `current`. */
  noop: 44,
  /** Asks for a notice when the node shuts down. */
  notice: 45,
  /** `mg` with N or R, but without T. It may create the item or win its recache token. */
  metaRefresh: 46,
  /** Replaces `metaGet` for a user who may not write the key. It never wins the recache token. */
  metaPeek: 47,
  /**
   * Replaces a `get` of `PROBE_KEY` for a user who may not read that key. It is a linearizable read without a key, so
   * it always misses.
   */
  probe: 48,
  /** `stats conns`, `users` and `detail dump`, which show the addresses, names and key prefixes of other clients. */
  statsOfOthers: 49,
  /** `stats reset` and `stats detail on|off`, which affect all clients of the node. */
  statsControl: 50,
  /** Ends one of the subscriptions that share a connection. */
  unfollow: 51,
  /** Changes a counter within a transaction, and creates it if it is missing. */
  sumUp: 52,
  sumDown: 53,
  /** Compares an item's flags and value at the start of a transaction. */
  guard: 54,
  /** A sum with a bound, which also works outside a transaction. The bound is the request's value. */
  boundedSumUp: 55,
  boundedSumDown: 56,
} as const;
export type Command = (typeof Command)[keyof typeof Command];

/** One row of the command table. No property is optional, so the compiler reports an omission. */
export interface CommandSpec {
  /** The name that users know the command by, for the slow log. */
  readonly displayName: string;
  /**
   * How the request is ordered within its connection. A `local` request does not involve the cluster, and `end` closes
   * the connection. A `read` may still go through the log: see `op`.
   */
  readonly kind: 'local' | 'read' | 'write' | 'end';
  readonly handler: HandlerName;
  /**
   * The operation that represents this command in the Raft log, or null if the command never goes through the log.
   *
   * Reads have an operation too: a read goes through the log if the client pipelines a write after it, which keeps the
   * two in order. `mg` also goes through the log if it modifies the item. A meta command is logged as the equivalent
   * classic operation if its flags need nothing more.
   */
  readonly op: Op | null;
  /**
   * The keys that the request touches.
   *
   * - `one`: `Request.key`.
   * - `many`: the same, or `Request.keyList` if `Request.hasMoreKeys` is set.
   * - `prefix`: those that its `ListingRequest` selects.
   * - `nested`: those of the commands in the transaction.
   */
  readonly keys: 'none' | 'one' | 'many' | 'prefix' | 'nested' | 'all';
  /**
   * What the user needs if there is a permissions file.
   *
   * - `read`, `write`: that access to everything that `keys` names.
   * - `readOrWrite`: read access. Without write access, the request runs as `metaPeek`.
   * - `anyWrite`: write access to at least one prefix.
   * - `perCommand`: what each command of the transaction needs. `commit` has `none` instead, because its commands were
   *   admitted one by one.
   * - `flush`, `admin`: that grant.
   */
  readonly permission: 'none' | 'read' | 'write' | 'readOrWrite' | 'anyWrite' | 'perCommand' | 'flush' | 'admin';
  readonly counters: CounterGroup;
  /** The `stats detail` counter of the key's prefix, in addition to the get counters. */
  readonly prefixCounter: 'sets' | 'deletes' | null;
  /** Whether the arguments are in `Request.meta`. */
  readonly isMeta: boolean;
  /**
   * Whether the write may have a sequence number in a session. A retry gets the remembered result, which has no item,
   * so the reply must not depend on one.
   */
  readonly canBeNumbered: boolean;
  readonly reply: ReplyShape;
}

/**
 * The code that runs an admitted request (`server/clients/handlers.ts`). A command that only reads or writes items uses
 * `read` or `write`. `none` is for commands that the connection or its open transaction consumes without queueing them.
 */
export type HandlerName =
  | 'read'
  | 'metaGet'
  | 'refresh'
  | 'write'
  | 'reply'
  | 'stats'
  | 'notice'
  | 'session'
  | 'commit'
  | 'transact'
  | 'watch'
  | 'follow'
  | 'unfollow'
  | 'sync'
  | 'none';

/** The `stats` counters that a command updates (`server/requests/counters.ts`). */
export type CounterGroup =
  | 'none'
  // Counted once per request.
  | 'set'
  | 'oversizedSet'
  | 'oversizedMetaSet'
  | 'cas'
  | 'delete'
  | 'incr'
  | 'decr'
  | 'touch'
  | 'flush'
  // The same, but the meta flags or the commands of the transaction select the counters.
  | 'setOrCas'
  | 'incrOrDecr'
  | 'perCommand'
  // Counted once per key. As in memcached, `mg` with T counts only as a touch.
  | 'get'
  | 'getAndTouch'
  | 'metaTouch';

/** What a reply contains. Each protocol has one writer for each shape that its commands use. */
export type ReplyShape =
  /** The result code of a write, or the new number. */
  | 'status'
  | 'values'
  | 'valuesWithCas'
  /** Bytes that the parser has chosen, or a status that the connection has decided on. */
  | 'fixed'
  | 'tooLarge'
  | 'metaItem'
  | 'metaStored'
  | 'metaTooLarge'
  | 'metaDeleted'
  | 'metaNumber'
  | 'metaDebug'
  | 'page'
  | 'subscription'
  | 'sync'
  | 'keyDump'
  | 'mgDump'
  | 'sizeDump'
  | 'stats'
  | 'transaction'
  /** The request never gets a slot of its own in the reply queue. */
  | 'none';

const SET: CommandSpec = {
  displayName: 'set',
  kind: 'write',
  handler: 'write',
  op: Op.set,
  keys: 'one',
  permission: 'write',
  counters: 'set',
  prefixCounter: 'sets',
  isMeta: false,
  canBeNumbered: true,
  reply: 'status',
};

const CAS: CommandSpec = {
  displayName: 'cas',
  kind: 'write',
  handler: 'write',
  op: Op.cas,
  keys: 'one',
  permission: 'write',
  counters: 'cas',
  prefixCounter: 'sets',
  isMeta: false,
  canBeNumbered: true,
  reply: 'status',
};

const INCR: CommandSpec = {
  displayName: 'incr',
  kind: 'write',
  handler: 'write',
  op: Op.incr,
  keys: 'one',
  permission: 'write',
  counters: 'incr',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: true,
  reply: 'status',
};

const GAT: CommandSpec = {
  displayName: 'gat',
  kind: 'write',
  handler: 'write',
  op: Op.getAndTouch,
  keys: 'many',
  permission: 'write',
  counters: 'getAndTouch',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'values',
};

const GET: CommandSpec = {
  displayName: 'get',
  kind: 'read',
  handler: 'read',
  op: Op.get,
  keys: 'many',
  permission: 'read',
  counters: 'get',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'values',
};

const META_GET: CommandSpec = {
  displayName: 'mg',
  kind: 'read',
  handler: 'metaGet',
  op: Op.metaGet,
  keys: 'one',
  permission: 'readOrWrite',
  counters: 'get',
  prefixCounter: null,
  isMeta: true,
  canBeNumbered: false,
  reply: 'metaItem',
};

const META_SET: CommandSpec = {
  displayName: 'ms',
  kind: 'write',
  handler: 'write',
  op: Op.metaSet,
  keys: 'one',
  permission: 'write',
  counters: 'setOrCas',
  prefixCounter: 'sets',
  isMeta: true,
  canBeNumbered: true,
  reply: 'metaStored',
};

const LIST: CommandSpec = {
  displayName: 'list',
  kind: 'read',
  handler: 'read',
  op: null,
  keys: 'prefix',
  permission: 'read',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'page',
};

const KEY_DUMP: CommandSpec = {
  displayName: 'lru_crawler',
  kind: 'read',
  handler: 'read',
  op: null,
  keys: 'all',
  permission: 'read',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'keyDump',
};

const STATS: CommandSpec = {
  displayName: 'stats',
  kind: 'local',
  handler: 'stats',
  op: null,
  keys: 'none',
  permission: 'none',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'stats',
};

const CHECK: CommandSpec = {
  displayName: 'check',
  kind: 'write',
  handler: 'none',
  op: Op.check,
  keys: 'one',
  permission: 'read',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'none',
};

const REPLY: CommandSpec = {
  displayName: 'reply',
  kind: 'local',
  handler: 'reply',
  op: null,
  keys: 'none',
  permission: 'none',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'fixed',
};

const QUIT: CommandSpec = {
  displayName: 'quit',
  kind: 'end',
  handler: 'none',
  op: null,
  keys: 'none',
  permission: 'none',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'none',
};

const COMMIT: CommandSpec = {
  displayName: 'commit',
  kind: 'write',
  handler: 'commit',
  op: Op.transaction,
  keys: 'nested',
  permission: 'none',
  counters: 'perCommand',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: true,
  reply: 'transaction',
};

const UNFOLLOW: CommandSpec = {
  displayName: 'unfollow',
  // Clients take any reply for a heartbeat, so a partitioned node must not send one.
  kind: 'read',
  handler: 'unfollow',
  op: null,
  keys: 'none',
  permission: 'none',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'subscription',
};

const SESSION: CommandSpec = {
  displayName: 'session',
  kind: 'write',
  handler: 'session',
  op: Op.beginSession,
  keys: 'none',
  permission: 'anyWrite',
  counters: 'none',
  prefixCounter: null,
  isMeta: false,
  canBeNumbered: false,
  reply: 'fixed',
};

/** A command that differs from `base` in a few columns. It never inherits its permission, which must be a decision. */
function variantOf(base: CommandSpec, columns: Partial<CommandSpec> & Pick<CommandSpec, 'permission'>): CommandSpec {
  const row = { ...base, ...columns };
  // On Node.js 20, a spread has another hidden class than a literal, which would make every lookup polymorphic.
  return {
    displayName: row.displayName,
    kind: row.kind,
    handler: row.handler,
    op: row.op,
    keys: row.keys,
    permission: row.permission,
    counters: row.counters,
    prefixCounter: row.prefixCounter,
    isMeta: row.isMeta,
    canBeNumbered: row.canBeNumbered,
    reply: row.reply,
  };
}

const COMMAND_SPECS: Readonly<Record<Command, CommandSpec>> = {
  [Command.reply]: REPLY,
  [Command.set]: SET,
  [Command.add]: variantOf(SET, { displayName: 'add', op: Op.add, permission: 'write' }),
  [Command.replace]: variantOf(SET, { displayName: 'replace', op: Op.replace, permission: 'write' }),
  [Command.append]: variantOf(SET, { displayName: 'append', op: Op.append, permission: 'write' }),
  [Command.prepend]: variantOf(SET, { displayName: 'prepend', op: Op.prepend, permission: 'write' }),
  [Command.cas]: CAS,
  [Command.put]: variantOf(SET, { op: Op.put, permission: 'write' }),
  [Command.putKeepTtl]: variantOf(SET, { op: Op.putKeepTtl, permission: 'write' }),
  [Command.casKeepTtl]: variantOf(CAS, { op: Op.casKeepTtl, permission: 'write' }),
  // A `set` that fails must not leave the old value behind.
  [Command.setTooLarge]: variantOf(SET, {
    op: Op.delete,
    permission: 'write',
    counters: 'oversizedSet',
    reply: 'tooLarge',
  }),
  [Command.delete]: variantOf(SET, {
    displayName: 'delete',
    op: Op.delete,
    permission: 'write',
    counters: 'delete',
    prefixCounter: 'deletes',
  }),
  [Command.incr]: INCR,
  [Command.decr]: variantOf(INCR, { displayName: 'decr', op: Op.decr, permission: 'write', counters: 'decr' }),
  [Command.touch]: variantOf(INCR, { displayName: 'touch', op: Op.touch, permission: 'write', counters: 'touch' }),
  [Command.gat]: GAT,
  [Command.gats]: variantOf(GAT, { displayName: 'gats', permission: 'write', reply: 'valuesWithCas' }),
  [Command.flushAll]: {
    displayName: 'flush_all',
    kind: 'write',
    handler: 'write',
    op: Op.flushAll,
    keys: 'all',
    permission: 'flush',
    counters: 'flush',
    prefixCounter: null,
    isMeta: false,
    canBeNumbered: true,
    reply: 'status',
  },
  [Command.get]: GET,
  [Command.gets]: variantOf(GET, { displayName: 'gets', permission: 'read', reply: 'valuesWithCas' }),
  [Command.probe]: variantOf(GET, { op: null, keys: 'none', permission: 'none' }),
  [Command.metaGet]: META_GET,
  [Command.metaPeek]: variantOf(META_GET, { handler: 'read', op: null, permission: 'read' }),
  [Command.metaRefresh]: variantOf(META_GET, { handler: 'refresh', permission: 'write' }),
  [Command.metaTouch]: variantOf(META_GET, {
    kind: 'write',
    handler: 'write',
    permission: 'write',
    counters: 'metaTouch',
  }),
  [Command.metaSet]: META_SET,
  [Command.metaSetTooLarge]: variantOf(META_SET, {
    op: Op.delete,
    permission: 'write',
    counters: 'oversizedMetaSet',
    reply: 'metaTooLarge',
  }),
  [Command.metaDelete]: variantOf(META_SET, {
    displayName: 'md',
    op: Op.metaDelete,
    permission: 'write',
    counters: 'delete',
    prefixCounter: 'deletes',
    reply: 'metaDeleted',
  }),
  [Command.metaArithmetic]: variantOf(META_SET, {
    displayName: 'ma',
    op: Op.metaArithmetic,
    permission: 'write',
    counters: 'incrOrDecr',
    prefixCounter: null,
    reply: 'metaNumber',
  }),
  [Command.metaDebug]: variantOf(META_GET, {
    displayName: 'me',
    handler: 'read',
    op: null,
    permission: 'read',
    counters: 'none',
    reply: 'metaDebug',
  }),
  [Command.list]: LIST,
  [Command.follow]: variantOf(LIST, {
    displayName: 'follow',
    handler: 'follow',
    permission: 'read',
    reply: 'subscription',
  }),
  [Command.unfollow]: UNFOLLOW,
  [Command.current]: variantOf(UNFOLLOW, { displayName: 'mn', handler: 'sync', permission: 'none', reply: 'sync' }),
  [Command.listKeys]: KEY_DUMP,
  [Command.listMetaGets]: variantOf(KEY_DUMP, { permission: 'read', reply: 'mgDump' }),
  [Command.listSizes]: variantOf(KEY_DUMP, { displayName: 'stats', permission: 'read', reply: 'sizeDump' }),
  [Command.watch]: variantOf(REPLY, { displayName: 'watch', handler: 'watch', keys: 'all', permission: 'read' }),
  [Command.stats]: STATS,
  [Command.statsOfOthers]: variantOf(STATS, { keys: 'all', permission: 'read' }),
  [Command.statsControl]: variantOf(STATS, { permission: 'admin' }),
  [Command.session]: SESSION,
  [Command.begin]: variantOf(QUIT, { displayName: 'begin', kind: 'local', permission: 'none' }),
  [Command.check]: CHECK,
  [Command.sumUp]: variantOf(CHECK, {
    displayName: 'sumup',
    op: Op.sumUp,
    permission: 'write',
    counters: 'incr',
  }),
  [Command.sumDown]: variantOf(CHECK, {
    displayName: 'sumdown',
    op: Op.sumDown,
    permission: 'write',
    counters: 'decr',
  }),
  [Command.boundedSumUp]: variantOf(INCR, { displayName: 'sumup', op: Op.boundedSum, permission: 'write' }),
  [Command.boundedSumDown]: variantOf(INCR, {
    displayName: 'sumdown',
    op: Op.boundedSum,
    permission: 'write',
    counters: 'decr',
  }),
  [Command.guard]: variantOf(CHECK, { displayName: 'guard', op: Op.guard, permission: 'read' }),
  [Command.commit]: COMMIT,
  [Command.abort]: variantOf(QUIT, { displayName: 'abort', kind: 'local', permission: 'none' }),
  [Command.transact]: variantOf(COMMIT, { handler: 'transact', permission: 'perCommand', canBeNumbered: false }),
  [Command.noop]: variantOf(REPLY, { displayName: 'mn', permission: 'none' }),
  [Command.notice]: variantOf(REPLY, { displayName: 'mn', handler: 'notice', permission: 'none' }),
  [Command.lastReply]: variantOf(REPLY, { displayName: 'lastReply', permission: 'none' }),
  [Command.quit]: QUIT,
  [Command.hangUp]: variantOf(QUIT, { displayName: 'hangUp', permission: 'none' }),
};

export function commandSpecOf(command: Command): CommandSpec {
  return COMMAND_SPECS[command];
}

export function commandKindOf(command: Command): CommandSpec['kind'] {
  return COMMAND_SPECS[command].kind;
}
