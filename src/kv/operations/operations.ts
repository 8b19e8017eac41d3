import { FIRST_LEVEL } from '../../base/versions.ts';

/** The types of what the state machine takes and returns: operations, items and results. */

/**
 * The operation of a command, as one byte in a batch. The numbers are part of the log format and never change their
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
} as const;
export type Op = (typeof Op)[keyof typeof Op];
/** Those of the meta commands, which have a block of arguments (meta.ts). */
export type MetaOp = typeof Op.metaGet | typeof Op.metaSet | typeof Op.metaDelete | typeof Op.metaArithmetic;
/** `inSession` stands before the operation of a write that belongs to a session (batch.ts). */
export type AppliedOp = Exclude<Op, typeof Op.inSession>;
/** Those on the sessions of clients. */
export type SessionOp = typeof Op.beginSession | typeof Op.resumeSession | typeof Op.endSession;
/** All others on one item. */
export type ClassicOp = Exclude<
  AppliedOp,
  MetaOp | SessionOp | typeof Op.flushAll | typeof Op.transaction | typeof Op.part
>;

/**
 * The traits of an operation. A new operation needs a number in `Op`, a row in `TRAITS`, and a handler in the state
 * machine.
 */
export interface OpTraits {
  readonly hasKey: boolean;
  /** The value of the command is (part of) the item's new value, so the command has flags and an expiration time. */
  readonly stores: boolean;
  readonly hasExptime: boolean;
  /** The value of the command begins with a block of further arguments (meta.ts). */
  readonly hasMetaBlock: boolean;
  /** Where it may stand: alone in a batch, in a transaction (transactions.ts), or in both. */
  readonly isAllowedStandalone: boolean;
  readonly isInTransaction: boolean;
  /** The level of the cluster from which on the operation may be in the log (docs/versions.md). */
  readonly level: number;
}

const STORES: OpTraits = {
  hasKey: true,
  stores: true,
  hasExptime: true,
  hasMetaBlock: false,
  isAllowedStandalone: true,
  isInTransaction: true,
  level: FIRST_LEVEL,
};
/** A thousand of them on one large value would stop every node for seconds. */
const CONCATENATES: OpTraits = { ...STORES, isInTransaction: false };
const KEY_ONLY: OpTraits = { ...STORES, stores: false, hasExptime: false };
const SETS_EXPIRY: OpTraits = { ...STORES, stores: false };
const READS: OpTraits = { ...KEY_ONLY, isInTransaction: false };
const NO_KEY: OpTraits = { ...READS, hasKey: false };
const META: OpTraits = { ...SETS_EXPIRY, hasMetaBlock: true, isInTransaction: false };
const SESSION: OpTraits = { ...NO_KEY, level: 5 };

const TRAITS: Readonly<Record<Op, OpTraits>> = {
  [Op.set]: STORES,
  [Op.add]: STORES,
  [Op.replace]: STORES,
  [Op.append]: CONCATENATES,
  [Op.prepend]: CONCATENATES,
  [Op.cas]: STORES,
  [Op.delete]: KEY_ONLY,
  [Op.incr]: KEY_ONLY,
  [Op.decr]: KEY_ONLY,
  [Op.touch]: SETS_EXPIRY,
  [Op.getAndTouch]: { ...SETS_EXPIRY, isInTransaction: false },
  [Op.flushAll]: NO_KEY,
  [Op.metaGet]: META,
  [Op.metaSet]: META,
  [Op.metaDelete]: META,
  [Op.metaArithmetic]: META,
  [Op.get]: { ...READS, level: 5 },
  [Op.beginSession]: SESSION,
  [Op.resumeSession]: SESSION,
  [Op.endSession]: SESSION,
  [Op.inSession]: SESSION,
  [Op.transaction]: { ...NO_KEY, level: 5 },
  [Op.check]: { ...KEY_ONLY, isAllowedStandalone: false, level: 5 },
  [Op.part]: { ...NO_KEY, level: 5 },
  [Op.put]: { ...STORES, level: 6 },
  [Op.putKeepTtl]: { ...STORES, level: 6 },
  [Op.casKeepTtl]: { ...STORES, level: 6 },
};

export function opTraits(op: Op): OpTraits {
  return TRAITS[op];
}

export function isMetaOp(op: Op): op is MetaOp {
  return TRAITS[op].hasMetaBlock;
}

export function isSessionOp(op: Op): op is SessionOp {
  return op === Op.beginSession || op === Op.resumeSession || op === Op.endSession;
}

/** Undefined for an unknown number, which a peer or a file may contain. */
export function traitsOfNumber(op: number): OpTraits | undefined {
  return TRAITS[op as Op];
}

export type ResultCode =
  /** `item` is the item, unless it expired at once. */
  | 'stored'
  | 'notStored'
  | 'exists'
  | 'notFound'
  | 'deleted'
  | 'touched'
  /** Also of a part that did not complete its command. */
  | 'ok'
  /** `item` is the item, and `text` is the new number. Also of a session that was opened or resumed. */
  | 'number'
  | 'nonNumeric'
  /** getAndTouch, metaGet, get: `item` is the item. */
  | 'value'
  | 'tooLarge'
  | 'outOfMemory'
  /** Of a transaction; see `CommitDetail`. */
  | 'committed'
  /** Of a transaction that changed nothing; see `RefusalDetail`. */
  | 'notCommitted'
  /** Only as the reason for `notCommitted`: an earlier command of the transaction writes the same item. */
  | 'writtenTwice'
  /** Of a write in the session of a client, or of an operation on the session itself. Nothing was changed. */
  | SessionRefusal;

export type SessionRefusal =
  /** There is no such session, or it has ended. */
  | 'sessionEnded'
  /** The client has gone on over another connection. */
  | 'sessionMoved'
  /** An earlier write of the session was not applied. */
  | 'outOfOrder'
  | 'tooManySessions';

/**
 * A cas unique: 64 bits. It is a number below 2^53 and a bigint from there on, so that `===` compares correctly. The
 * counter of the state machine stays below 2^53; only a client can choose a larger one (flag E of the meta commands).
 */
export type Cas = number | bigint;

export interface Item {
  /** One character per byte. The store makes this string each time. */
  readonly value: string;
  readonly valueLength: number;
  /**
   * The value as it is now, also after the next command. A long one is
   * not copied: its bytes, which are the same `Buffer` each time.
   */
  readonly lastingValue: string | Buffer;
  /** Writes the value to `target` from `at` on, without making its string. */
  copyValue(target: Buffer, at: number): void;
  /** Unsigned 32 bits, opaque. */
  readonly flags: number;
  /** Cluster time in milliseconds; `Infinity` for never. */
  readonly expiresAtMs: number;
  /**
   * memcached's cas unique. Unless a client chose it, it is taken from a counter that rises with every write of any
   * item.
   */
  readonly cas: Cas;
  /** The bits STALE and WON of meta.ts. */
  readonly tokens: number;
  /**
   * The Unix time in seconds of the last fetch at this node. If this node has not fetched the item since its last
   * write, the negated time of that write. Not replicated: it differs between nodes and is not part of the hash of the
   * state.
   */
  accessedAtSeconds: number;
}

/** The part of a result that only some operations have. */
export type ResultDetail = MetaDetail | SessionDetail | CommitDetail | RejectionDetail;

/** Of a metaGet or metaArithmetic that found or created its item. */
export interface MetaDetail {
  readonly kind: 'meta';
  /** Whether this command won the token, or created the item. */
  readonly won: boolean;
  /** When the item would have expired, before the command changed that. */
  readonly beforeMs: number;
  /** When the item would have expired after the first of the flags N and T, if the command has both. */
  readonly betweenMs: number;
}

/** Of a session that was opened or resumed. The result's `text` is the session id. */
interface SessionDetail {
  readonly kind: 'session';
  readonly sessionId: number;
  /** Identifies the only connection that may write from now on. */
  readonly epoch: number;
  /** The last write that was applied or abandoned before. */
  readonly last: number;
}

interface CommitDetail {
  readonly kind: 'commit';
  /** The new cas unique of every item that the transaction wrote. */
  readonly cas: number;
  /** One per command. Empty for a retry in a session, which does not remember them because their size is unbounded. */
  readonly results: readonly Result[];
}

export interface RejectionDetail {
  readonly kind: 'refusal';
  /** The first command of the transaction that was refused, counted from 1. */
  readonly position: number;
  readonly reason: ResultCode;
}

/** A result without its item. Writes to one item pass these fields as arguments instead, to avoid an allocation. */
export interface Result {
  readonly code: ResultCode;
  /** The decimal digits of a `number` result, which may need 64 bits; otherwise empty. */
  readonly text: string;
  readonly detail: ResultDetail | null;
}

/**
 * Receives the results of a batch, in the order of its commands, while the batch is applied. The next command may
 * change `item`, so use it before `result` returns.
 */
export interface ResultSink {
  result(position: number, code: ResultCode, item: Item | null, text: string, detail: ResultDetail | null): void;
}

/**
 * The outcome of applying a batch. `clock`: it only advanced the time. `checkpoint`: the same, and every replica is to
 * compute the digest of its state as it is now. `registered`: it began a session. `duplicate`, `gap`
 * and `staleSession`: it was skipped, because it is not the next batch of its proposer's session (sessions.ts).
 * `aboveLevel`: none of its commands was applied, because the log must not contain one of them yet. `paused`: some of
 * its commands are applied.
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

/** Says when to pause within a batch. */
export interface Pace {
  /** `isOver` is asked after each so many bytes of commands. */
  readonly stepBytes: number;
  isOver(): boolean;
}

/** An exptime of at most 30 days is relative to now; a larger one is a Unix time. This is memcached's rule. */
export const RELATIVE_EXPTIME_SECONDS_MAX = 30 * 24 * 60 * 60;

/**
 * Returns the cluster time in ms that a client's exptime means; `Infinity` for never. It is not after `nowMs` for a
 * negative exptime and for a Unix time that has passed: the item expires at once.
 */
export function expiryOf(exptimeSeconds: number, nowMs: number): number {
  if (exptimeSeconds === 0) return Number.POSITIVE_INFINITY;
  if (exptimeSeconds > RELATIVE_EXPTIME_SECONDS_MAX) return exptimeSeconds * 1000;
  return nowMs + exptimeSeconds * 1000;
}

/** Which write of which session a command is; see `ClientSessions`. */
export interface SessionPlace {
  readonly sessionId: number;
  readonly way: number;
  readonly number: number;
}

const NO_BYTES = Buffer.alloc(0);

/**
 * A command that is passed to `BatchBuilder.add`, which copies its key and value out of `source`. A caller reuses one
 * object for all requests, so the callee must not keep it after the call.
 */
export class WriteCommand {
  op: Op = Op.set;
  source: Buffer = NO_BYTES;
  keyStart = 0;
  keyEnd = 0;
  /** The item's flags: unsigned 32 bits. */
  flags = 0;
  /** A whole number, as the client gave it. */
  exptimeSeconds = 0;
  valueStart = 0;
  valueEnd = 0;
  /** A cas unique, a delta or a delay in seconds, depending on the op: 64 bits in two halves. */
  argHigh = 0;
  argLow = 0;
  /**
   * Its place in the session of a client; null for a write that may take effect more than once if the client repeats
   * it.
   */
  session: SessionPlace | null = null;

  /** Resets the object to a command that has only a key: no value, and all numbers 0. */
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
    return this;
  }

  /** Adds the fields of a storage command: a value, flags and an expiration time. */
  store(flags: number, exptimeSeconds: number, valueStart: number, valueEnd: number): this {
    this.flags = flags;
    this.exptimeSeconds = exptimeSeconds;
    this.valueStart = valueStart;
    this.valueEnd = valueEnd;
    return this;
  }

  arg(high: number, low: number): this {
    this.argHigh = high;
    this.argLow = low;
    return this;
  }
}
