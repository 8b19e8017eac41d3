import { BOUND_LEVEL, FIRST_LEVEL, REQUEST_ID_LEVEL } from '../../base/versions.ts';

/** The input and output types of the state machine: operations, items and results. */

/**
 * A command's operation, encoded as one byte in a batch. These numbers are part of the log format and must never change
 * meaning.
 */
export const Op = {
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
  getAndTouch: 11,
  flushAll: 12,
  metaGet: 13,
  metaSet: 14,
  metaDelete: 15,
  metaArithmetic: 16,
  get: 17,
  beginSession: 18,
  resumeSession: 19,
  endSession: 20,
  inSession: 21,
  transaction: 22,
  check: 23,
  part: 24,
  /** Like `set`, but leaves the existing item in place if the write is rejected. */
  put: 25,
  /** Like `put` and `cas`, but an existing item keeps its expiration time. The exptime applies only to a new item. */
  putKeepTtl: 26,
  casKeepTtl: 27,
  /** Not a command, but a marker that names the user who sent the commands after it (batch.ts). */
  author: 28,
  /** Like `incr` and `decr`, but a missing counter starts at 0. The exptime applies only to a new counter. */
  sumUp: 29,
  sumDown: 30,
  /** Like `check`, but compares the item's flags and value (guard.ts). */
  guard: 31,
  /** Wraps a write that has a request ID (request-id.ts). */
  withRequestId: 32,
  /** Changes nothing, and has its value as its result. Only for a request ID, whose copies then all get that result. */
  reject: 33,
  /** A `sumUp` or `sumDown` that fails if its result would cross a bound (bound.ts). It is read as one of those two. */
  boundedSum: 34,
} as const;
export type Op = (typeof Op)[keyof typeof Op];
/** The operations of the meta commands, which carry a block of extra arguments (meta.ts). */
export type MetaOp = typeof Op.metaGet | typeof Op.metaSet | typeof Op.metaDelete | typeof Op.metaArithmetic;
/** Any operation except those that only add information to a command (batch.ts). */
export type AppliedOp = Exclude<
  Op,
  typeof Op.inSession | typeof Op.withRequestId | typeof Op.author | typeof Op.boundedSum
>;
/** The operations that open, resume and close client sessions. */
export type SessionOp = typeof Op.beginSession | typeof Op.resumeSession | typeof Op.endSession;
/** The non-meta operations that act on a single item. */
export type ClassicOp = Exclude<
  AppliedOp,
  MetaOp | SessionOp | typeof Op.flushAll | typeof Op.transaction | typeof Op.part | typeof Op.reject
>;

/**
 * The static properties of an operation. A new operation needs a number in `Op`, a row in `TRAITS_BY_OP`, and a handler
 * in the state machine.
 */
export interface OpTraits {
  readonly hasKey: boolean;
  /** Whether the command carries all or part of the item's new value, along with flags and an expiration time. */
  readonly storesValue: boolean;
  readonly hasExptime: boolean;
  /** Whether the command's value starts with a block of meta arguments (meta.ts). */
  readonly hasMetaBlock: boolean;
  /** Where the operation may appear: directly in a batch, inside a transaction (transactions.ts), or both. */
  readonly isAllowedStandalone: boolean;
  readonly isAllowedInTransaction: boolean;
  /** The minimum cluster level at which the operation may appear in the log (docs/internals/formats.md). */
  readonly level: number;
  /** What the operation does to the size of its item, as far as quotas count it (server/access/growth.ts). */
  readonly growth: 'none' | 'replaces' | 'extends' | 'createsCounter' | 'removes' | 'byMetaFlags';
  /** What it requires of its item, if a conflict takes precedence over a quota (server/access/failed-condition.ts). */
  readonly condition: 'none' | 'missing' | 'exists' | 'cas' | 'casOrMissing' | 'byMetaFlags';
}

/** Each operation on an item states its own quota rules, because it could bypass quotas with inherited ones. */
type SharedTraits = Omit<OpTraits, 'growth' | 'condition'>;

/** The cluster level from which the log records authors, and client sessions belong to them. */
export const AUTHOR_LEVEL = 6;
/** The cluster level from which transactions have sums and guards. */
const SUM_LEVEL = 8;

const STORAGE_TRAITS: SharedTraits = {
  hasKey: true,
  storesValue: true,
  hasExptime: true,
  hasMetaBlock: false,
  isAllowedStandalone: true,
  isAllowedInTransaction: true,
  level: FIRST_LEVEL,
};
/** Not allowed in transactions, where a thousand appends to a large value would stall every node for seconds. */
const CONCAT_TRAITS: SharedTraits = { ...STORAGE_TRAITS, isAllowedInTransaction: false };
const KEY_ONLY_TRAITS: SharedTraits = { ...STORAGE_TRAITS, storesValue: false, hasExptime: false };
const TOUCH_TRAITS: SharedTraits = { ...STORAGE_TRAITS, storesValue: false };
const READ_TRAITS: SharedTraits = { ...KEY_ONLY_TRAITS, isAllowedInTransaction: false };
const KEYLESS_TRAITS: OpTraits = { ...READ_TRAITS, hasKey: false, growth: 'none', condition: 'none' };
const META_TRAITS: SharedTraits = { ...TOUCH_TRAITS, hasMetaBlock: true, isAllowedInTransaction: false };
const SUM_TRAITS: SharedTraits = { ...TOUCH_TRAITS, isAllowedStandalone: false, level: SUM_LEVEL };
const SESSION_TRAITS: OpTraits = { ...KEYLESS_TRAITS, level: 5 };

const TRAITS_BY_OP: Readonly<Record<Op, OpTraits>> = {
  [Op.set]: { ...STORAGE_TRAITS, growth: 'replaces', condition: 'none' },
  [Op.add]: { ...STORAGE_TRAITS, growth: 'replaces', condition: 'missing' },
  [Op.replace]: { ...STORAGE_TRAITS, growth: 'replaces', condition: 'exists' },
  [Op.append]: { ...CONCAT_TRAITS, growth: 'extends', condition: 'none' },
  [Op.prepend]: { ...CONCAT_TRAITS, growth: 'extends', condition: 'none' },
  [Op.cas]: { ...STORAGE_TRAITS, growth: 'replaces', condition: 'cas' },
  [Op.delete]: { ...KEY_ONLY_TRAITS, growth: 'removes', condition: 'none' },
  [Op.incr]: { ...KEY_ONLY_TRAITS, growth: 'none', condition: 'none' },
  [Op.decr]: { ...KEY_ONLY_TRAITS, growth: 'none', condition: 'none' },
  [Op.touch]: { ...TOUCH_TRAITS, growth: 'none', condition: 'none' },
  [Op.getAndTouch]: { ...TOUCH_TRAITS, isAllowedInTransaction: false, growth: 'none', condition: 'none' },
  [Op.flushAll]: KEYLESS_TRAITS,
  [Op.metaGet]: { ...META_TRAITS, growth: 'byMetaFlags', condition: 'none' },
  [Op.metaSet]: { ...META_TRAITS, growth: 'byMetaFlags', condition: 'byMetaFlags' },
  [Op.metaDelete]: { ...META_TRAITS, growth: 'none', condition: 'none' },
  [Op.metaArithmetic]: { ...META_TRAITS, growth: 'byMetaFlags', condition: 'none' },
  [Op.get]: { ...READ_TRAITS, level: 5, growth: 'none', condition: 'none' },
  [Op.beginSession]: SESSION_TRAITS,
  [Op.resumeSession]: SESSION_TRAITS,
  [Op.endSession]: SESSION_TRAITS,
  [Op.inSession]: SESSION_TRAITS,
  [Op.transaction]: { ...KEYLESS_TRAITS, level: 5 },
  [Op.check]: { ...KEY_ONLY_TRAITS, isAllowedStandalone: false, level: 5, growth: 'none', condition: 'casOrMissing' },
  [Op.part]: { ...KEYLESS_TRAITS, level: 5 },
  [Op.put]: { ...STORAGE_TRAITS, level: 6, growth: 'replaces', condition: 'none' },
  [Op.putKeepTtl]: { ...STORAGE_TRAITS, level: 6, growth: 'replaces', condition: 'none' },
  [Op.casKeepTtl]: { ...STORAGE_TRAITS, level: 6, growth: 'replaces', condition: 'cas' },
  [Op.author]: { ...KEYLESS_TRAITS, isAllowedStandalone: false, level: AUTHOR_LEVEL },
  [Op.sumUp]: { ...SUM_TRAITS, growth: 'createsCounter', condition: 'none' },
  [Op.sumDown]: { ...SUM_TRAITS, growth: 'createsCounter', condition: 'none' },
  [Op.boundedSum]: { ...TOUCH_TRAITS, level: BOUND_LEVEL, growth: 'createsCounter', condition: 'none' },
  // A false condition would be replaced by a `cas`, which does not halt the session.
  [Op.guard]: { ...SUM_TRAITS, hasExptime: false, growth: 'none', condition: 'none' },
  [Op.withRequestId]: { ...KEYLESS_TRAITS, level: REQUEST_ID_LEVEL },
  [Op.reject]: { ...KEYLESS_TRAITS, level: REQUEST_ID_LEVEL },
};

export function opTraits(op: Op): OpTraits {
  return TRAITS_BY_OP[op];
}

export function isMetaOp(op: Op): op is MetaOp {
  return TRAITS_BY_OP[op].hasMetaBlock;
}

export function isSessionOp(op: Op): op is SessionOp {
  return op === Op.beginSession || op === Op.resumeSession || op === Op.endSession;
}

/** Returns undefined for an unknown operation number, which may come from a peer or a file. */
export function findOpTraits(op: number): OpTraits | undefined {
  return TRAITS_BY_OP[op as Op];
}

export type ResultCode =
  /** The result's `item` is the stored item, unless it expired immediately. */
  | 'stored'
  | 'notStored'
  | 'exists'
  | 'notFound'
  | 'deleted'
  | 'touched'
  /** Also the result of a `part` that did not complete its command. */
  | 'ok'
  /** `item` is the counter and `text` its new value. Also the result of opening or resuming a session. */
  | 'number'
  | 'nonNumeric'
  | 'outOfBounds'
  /** A hit for getAndTouch, metaGet or get. The result's `item` is the item found. */
  | 'value'
  | 'tooLarge'
  | 'outOfMemory'
  /** A transaction took effect; see `TransactionCommitDetail`. */
  | 'committed'
  /** A transaction was rejected and changed nothing; see `TransactionRejectionDetail`. */
  | 'notCommitted'
  /** Used only as a reason for `notCommitted`: an earlier command of the transaction writes the same key. */
  | 'writtenTwice'
  /** A write in a client session, or an operation on the session itself, was rejected. Nothing was changed. */
  | SessionRejection
  /** The result of `reject`. `text` is its value. */
  | 'rejected'
  /** One copy of a write with a request ID did not run. This result is not recorded. */
  | RequestRejection;

export type RequestRejection =
  /** The id has the record of another request. */
  | 'requestIdReused'
  /** The copy is so old that its record may have been removed. */
  | 'requestLate'
  | 'tooManyRequestIds';

export type SessionRejection =
  /** The session never existed, has expired or been closed, or belongs to another user. */
  | 'sessionEnded'
  /** The client has resumed the session on another connection. */
  | 'sessionMoved'
  /** An earlier write in the session was not applied. */
  | 'outOfOrder'
  | 'tooManySessions';

/**
 * A 64-bit CAS value, represented as a number below 2^53 and as a bigint otherwise, so that `===` compares correctly.
 * The state machine's counter stays below 2^53; only a client can choose a larger value (meta flag E).
 */
export type Cas = number | bigint;

export interface Item {
  /** The value as a latin1 string. Each access creates a new string. */
  readonly value: string;
  readonly valueLength: number;
  /**
   * The current value in a form that stays valid after later commands: a string for a small value, or the underlying
   * `Buffer` of a large value, which is not copied and is the same object on each access.
   */
  readonly stableValue: string | Buffer;
  /** Copies the value into `target` at offset `at` without creating a string. */
  copyValue(target: Buffer, at: number): void;
  /** The client's opaque flags, an unsigned 32-bit integer. */
  readonly flags: number;
  /** The expiration in cluster time; `Infinity` means never. */
  readonly expiresAtMs: number;
  /**
   * The CAS value (memcached's "cas unique"). Unless a client chose it, it comes from a counter that increases with
   * every write to any item.
   */
  readonly cas: Cas;
  /** The STALE and WON bits (meta.ts). */
  readonly tokens: number;
  /**
   * The Unix time, in seconds, of the last fetch on this node. If this node has not fetched the item since its last
   * write, it is the negated time of that write. Not replicated: it differs between nodes and is excluded from the
   * state digest.
   */
  accessedAtSeconds: number;
}

/** The part of a result that only some operations have. */
export type ResultDetail =
  | MetaDetail
  | SessionDetail
  | TransactionCommitDetail
  | TransactionRejectionDetail
  | ReplayDetail;

/** Whether a result is the recorded one of an earlier copy with the same request ID. */
export function isReplay(detail: ResultDetail | null): boolean {
  return detail !== null && (detail.kind === 'replay' || 'isReplay' in detail);
}

/** Marks the recorded result of an earlier copy of a single write. */
interface ReplayDetail {
  readonly kind: 'replay';
  /** The CAS value of the item after that write; 0 if there was no item. */
  readonly cas: Cas;
}

/** The extra result of a metaGet or metaArithmetic that found or created its item. */
export interface MetaDetail {
  readonly kind: 'meta';
  /** Whether this command won the right to recache the item, or created the item. */
  readonly won: boolean;
  /** The item's expiration time before the command. */
  readonly previousExpiryMs: number;
  /** The item's expiration time after only the first of the N and T flags, if the command has both. */
  readonly intermediateExpiryMs: number;
}

/** The extra result of opening or resuming a session. The result's `text` is the session id. */
interface SessionDetail {
  readonly kind: 'session';
  readonly sessionId: number;
  /** Identifies the only connection that may write from now on. */
  readonly epoch: number;
  /** The number of the last write that was applied or abandoned before this operation. */
  readonly last: number;
}

interface TransactionCommitDetail {
  readonly kind: 'commit';
  /** The new CAS value, shared by all items that the transaction wrote. */
  readonly cas: number;
  /** One result per command. Empty for a retry in a session, which does not cache results of unbounded size. */
  readonly results: readonly Result[];
  readonly isReplay?: true;
}

export interface TransactionRejectionDetail {
  readonly kind: 'refusal';
  /** The 1-based position of the first rejected command in the transaction. */
  readonly position: number;
  readonly reason: ResultCode;
  readonly isReplay?: true;
}

/** A result without its item. Single-item writes pass these fields as arguments instead, to avoid an allocation. */
export interface Result {
  readonly code: ResultCode;
  /** The decimal digits of a `number` result, which may need 64 bits; otherwise empty. */
  readonly text: string;
  readonly detail: ResultDetail | null;
}

/**
 * Receives the result of each command, in order, while a batch is applied. `item` is valid only during the call,
 * because the next command may change it.
 */
export interface ResultSink {
  result(position: number, code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void;
}

/**
 * The outcome of applying a batch.
 * - `clock`: the batch only advanced cluster time.
 * - `checkpoint`: like `clock`, and every replica must now compute a digest of its state.
 * - `registered`: the batch started a proposer session.
 * - `duplicate`, `gap`, `staleSession`: skipped, because it is not the next batch of its session (sessions.ts).
 * - `aboveLevel`: no command was applied, because one of them requires a higher cluster level.
 * - `paused`: only some commands have been applied so far, because the time slice ran out.
 */
export type ApplyOutcome =
  | 'applied'
  | 'registered'
  | 'checkpoint'
  | 'aboveLevel'
  | 'duplicate'
  | 'gap'
  | 'staleSession'
  | 'clock'
  | 'paused';

/** A time budget that lets the state machine pause in the middle of a large batch. */
export interface TimeSlice {
  /** How many bytes of commands are applied between calls to `isOver`. */
  readonly stepBytes: number;
  isOver(): boolean;
}

/** An exptime of at most 30 days is relative to now; a larger one is a Unix time. This is memcached's rule. */
export const RELATIVE_EXPTIME_SECONDS_MAX = 30 * 24 * 60 * 60;

/**
 * Converts a client's exptime to an expiration in cluster time; `Infinity` means never. For a negative exptime or a
 * Unix time in the past, the result is at most `nowMs`, so the item expires immediately.
 */
export function exptimeToExpiryMs(exptimeSeconds: number, nowMs: number): number {
  if (exptimeSeconds === 0) return Number.POSITIVE_INFINITY;
  if (exptimeSeconds > RELATIVE_EXPTIME_SECONDS_MAX) return exptimeSeconds * 1000;
  return nowMs + exptimeSeconds * 1000;
}

/** Identifies a write within a client session; see `ClientSessions`. */
export interface SessionPosition {
  readonly sessionId: number;
  readonly epoch: number;
  readonly number: number;
}

const NO_BYTES = Buffer.alloc(0);

/**
 * The input to `BatchBuilder.add`, which copies the key and value out of `source`. Callers reuse one instance for all
 * requests, so the callee must not retain it.
 */
export class WriteCommand {
  op: Op = Op.set;
  source: Buffer = NO_BYTES;
  keyStart = 0;
  keyEnd = 0;
  /** The item's flags, an unsigned 32-bit integer. */
  flags = 0;
  /** The exptime exactly as the client sent it, an integer. */
  exptimeSeconds = 0;
  valueStart = 0;
  valueEnd = 0;
  /** The two halves of a 64-bit argument: a CAS value, a delta or a delay in seconds, depending on `op`. */
  argHigh = 0;
  argLow = 0;
  /**
   * The write's position in a client session. Null for a write outside any session, which may take effect more than
   * once if the client retries it.
   */
  session: SessionPosition | null = null;
  /** The block of a write that has a request ID (request-id.ts). Such a write has no session. */
  requestBlock: Buffer | null = null;

  /** Resets this object to a command with only a key: no value, and all numeric fields 0. */
  begin(op: Op, source: Buffer, keyStart: number, keyEnd: number): this {
    this.op = op;
    this.source = source;
    this.keyStart = keyStart;
    this.keyEnd = keyEnd;
    this.flags = 0;
    this.exptimeSeconds = 0;
    this.valueStart = 0;
    this.valueEnd = 0;
    this.argHigh = 0;
    this.argLow = 0;
    this.session = null;
    this.requestBlock = null;
    return this;
  }

  /** Sets the fields of a storage command: flags, expiration time and value. */
  setStorageFields(flags: number, exptimeSeconds: number, valueStart: number, valueEnd: number): this {
    this.flags = flags;
    this.exptimeSeconds = exptimeSeconds;
    this.valueStart = valueStart;
    this.valueEnd = valueEnd;
    return this;
  }

  setArg(high: number, low: number): this {
    this.argHigh = high;
    this.argLow = low;
    return this;
  }
}
