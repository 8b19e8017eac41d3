import { MetaFlags } from './meta-flags.ts';
import { BAD_DATA_CHUNK, NOTHING } from './replies.ts';
import { fieldsFit, KeyList, readSeconds, Tokens, Uint64Field } from './tokens.ts';

/** The kind of a request, after the parser has decided everything that depends on its text alone. */
export const Command = {
  /** The request needs no store: `RequestParser.reply` is the whole reply (errors, VERSION, MN, …). */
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
  /**
   * A `set` of an item that is too large: as in memcached, the old item must be deleted, and the reply is
   * OBJECT_TOO_LARGE.
   */
  setTooLarge: 16,
  /** `RequestParser.subject` says which statistics. */
  stats: 17,
  /** `lru_crawler metadump` */
  listKeys: 18,
  /** Close the connection after the earlier replies. */
  quit: 19,
  /** The client doesn't speak this protocol: close the connection without a reply to this request. */
  hangUp: 20,
  /**
   * mg without T. It may still have to write, for example to make an item. `RequestParser.meta` has the flags of meta
   * commands.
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
  /**
   * From now on the connection receives the changes that the node applies, and its requests are not read any more.
   * `RequestParser.subject` names the streams.
   */
  watch: 28,
  /** Like `reply`; the connection is closed after it. */
  lastReply: 29,
  /** `lru_crawler mgdump` */
  listMetaGets: 30,
  /** `stats cachedump`. `RequestParser.subject` is the largest number of items, or 0 for all. */
  listSizes: 31,
  /** On the session of the client. `RequestParser.subject` is the rest of the line. */
  session: 32,
  /** Items in the order of their keys. `RequestParser.listing` says which. */
  list: 33,
  /** A transaction begins: the commands that follow wait for `commit`. */
  begin: 34,
  commit: 35,
  abort: 36,
  /** Within a transaction: compares a cas unique. */
  check: 37,
  /** From now on the connection receives the items that `RequestParser.listing` names, and each change of them. */
  follow: 38,
  /** A client that follows wants to know when it has all that was written before. */
  current: 39,
  /**
   * A whole transaction in one request. `RequestParser.subject` has the `Command` of each of its writes, one character.
   */
  transact: 40,
} as const;
export type Command = (typeof Command)[keyof typeof Command];

/** Whether the command means something only together with a transaction. */
export function isOfTransaction(command: Command): boolean {
  return command >= Command.begin && command <= Command.check;
}

/**
 * What a `set` or `cas` preserves of the existing item (docs/protocol.md, "Keeping the old value or the TTL").
 *
 * - `oldValue`: the whole item, if the write is rejected. memcached's own `set` removes it.
 * - `ttl`: that, and the expiration time if the write succeeds. Falls back to the exptime below cluster level 6.
 * - `ttlOrFail`: the same, but the write is rejected below cluster level 6.
 */
export type Keep = 'nothing' | 'oldValue' | 'ttl' | 'ttlOrFail';

/** The length of the longest key: memcached's limit. */
export const KEY_BYTES_MAX = 250;
/**
 * The largest value length that memcached accepts in a command line: with its line end it fits a signed 32-bit number.
 */
export const VALUE_LENGTH_MAX = 2_147_483_645;
/**
 * The bytes that are added to key and value for the size of an item. memcached counts its item header (48), cas unique
 * (8), key terminator (1) and line end (2).
 */
export const ITEM_OVERHEAD_BYTES = 59;
const NEWLINE = 0x0a;
const RETURN = 0x0d;

export interface ParserLimits {
  /** The size of the largest item: key, value and ITEM_OVERHEAD_BYTES. */
  readonly itemBytesMax: number;
  /**
   * The length of the longest `get` or `gets` line. memcached has no limit, but a line is in memory until it is
   * complete.
   */
  readonly multiGetLineBytesMax: number;
}

/** What a `list` or a `follow` asks for. */
export interface ListingRequest {
  /**
   * How a reply shows items: as the lines of `list` and `follow`, or for HTTP as one JSON text or as a stream of
   * events.
   */
  readonly form: 'lines' | 'json' | 'events';
  /** The beginning of the keys, or the only key. */
  readonly key: Buffer;
  readonly isExact: boolean;
  /** The letters of the flags that say what the lines show. For events: `CHUNKED` (`http/events.ts`) or empty. */
  readonly shown: string;
  /** Only the items from this key on; empty for all. */
  readonly from: Buffer;
  /** P: the client has a copy as of this position; null if it has none. */
  readonly position: string | null;
}

/** What the response of HTTP has to know of its request. */
export interface HttpForm {
  /** The response has no body. */
  readonly isHead: boolean;
  /** The connection ends behind the response. */
  readonly closes: boolean;
  /** The client waits for a stream of events. */
  readonly isStream: boolean;
  /** The web page that may read the response; empty if no page has asked. */
  readonly origin: string;
  /** The conditions `If-Match` and `If-None-Match`; empty if there is none. */
  readonly ifMatch: string;
  readonly ifNoneMatch: string;
  /** The memory that the conditions use: they are parts of the whole head. */
  readonly heldBytes: number;
}

/** The line end behind a data block that must be skipped: two bytes, or one if that is a newline. */
export const ANY_LINE_END = -1;

/**
 * The fields of one request, the same for all protocols, and the parsing steps that several commands share. A step that
 * completes the request returns the number of bytes of the request.
 */
export abstract class Request {
  command: Command = Command.reply;
  /** For Command.reply: the reply; empty if noreply suppressed it. */
  reply: Buffer = NOTHING;
  noreply = false;
  /** For a write in the session of the client: which of its writes; 0 for any other request. */
  number = 0;
  keyStart = 0;
  keyEnd = 0;
  flags = 0;
  exptimeSeconds = 0;
  /** For set and cas in the text protocol. */
  keep: Keep = 'nothing';
  valueStart = 0;
  valueEnd = 0;
  /** A cas unique, a delta or the delay of flush_all. */
  argHigh = 0;
  argLow = 0;
  /** For get, gets, gat and gats: the range is that of the first key, and `keyList` has all. */
  hasMoreKeys = false;
  /** For meta commands: their flags. */
  readonly meta = new MetaFlags();
  /**
   * For meta commands with an encoded key: the decoded key, which `keyStart` and `keyEnd` then refer to. Otherwise
   * null.
   */
  decodedKey: Buffer | null = null;
  /** For stats and watch: the rest of the line, for example `detail on`. For listings: the most items, or empty. */
  subject = '';
  /** For list and follow. */
  listing: ListingRequest | null = null;
  /** The length of the data block, without its line end, that must be skipped after this request; -1 for none. */
  swallowBytes = -1;
  /** The length of the line end behind the block to be skipped, or ANY_LINE_END. */
  swallowEndBytes = 0;
  /** After `parse` returned 0: the length of the whole request, or 0 if its line is incomplete. */
  needBytes = 0;
  /** After `parse` returned 0: the number of bytes that contain no line end; 0 if the line is complete. */
  scannedBytes = 0;

  /** For the binary protocol: what the response repeats of the request. */
  opcode = 0;
  opaque = 0;

  /** Null for any other protocol than HTTP. */
  http: HttpForm | null = null;
  /** What the ranges refer to, if that is not the buffer that was parsed. */
  source: Buffer | null = null;
  /** After `parse` returned 0: the client waits for this before it sends the rest; empty if it does not wait. */
  interim: Buffer = NOTHING;

  readonly tokens = new Tokens();
  readonly limits: ParserLimits;
  readonly #arg = new Uint64Field();

  constructor(limits: ParserLimits) {
    this.limits = limits;
  }

  /**
   * Parses the request that begins at `start`. Its fields describe this request until the next call.
   * @param end where the received bytes end
   * @param scanned `scannedBytes` after the last attempt to parse this request; 0 at the first attempt
   * @returns the length of the request, without a block to be skipped (`swallowBytes`); 0 if it is incomplete
   */
  abstract parse(buffer: Buffer, start: number, end: number, scanned: number): number;

  /**
   * Returns the keys of get, gets, gat and gats. They are copied, unless they fill at least half of the memory that
   * `buffer` is in. It must not change then any more.
   */
  keyList(buffer: Buffer): KeyList {
    const start = this.keyStart;
    const end = this.tokens.lastEnd;
    if ((end - start) * 2 >= buffer.buffer.byteLength) return new KeyList(buffer.subarray(start, end));
    const bytes = Buffer.allocUnsafe(end - start);
    buffer.copy(bytes, 0, start, end);
    return new KeyList(bytes);
  }

  /** Ends a request that the server must execute. */
  complete(command: Command, consumed: number): number {
    this.command = command;
    return consumed;
  }

  /** Ends a request to which the parser itself replies. */
  answer(reply: Buffer, consumed: number): number {
    this.command = Command.reply;
    this.reply = this.noreply ? NOTHING : reply;
    return consumed;
  }

  /** Reads the keys that begin at field `first`. False if one of them is too long. */
  readKeys(buffer: Buffer, first: number): boolean {
    const { tokens } = this;
    this.keyStart = tokens.start(first);
    this.keyEnd = tokens.end(first);
    this.hasMoreKeys = tokens.count > first + 1;
    return fieldsFit(buffer, this.keyStart - 1, tokens.lastEnd, KEY_BYTES_MAX);
  }

  readKey(): boolean {
    this.keyStart = this.tokens.start(1);
    this.keyEnd = this.tokens.end(1);
    return this.keyEnd - this.keyStart <= KEY_BYTES_MAX;
  }

  readExptime(buffer: Buffer, index: number): boolean {
    this.exptimeSeconds = readSeconds(buffer, this.tokens.start(index), this.tokens.end(index));
    return !Number.isNaN(this.exptimeSeconds);
  }

  readArg(buffer: Buffer, index: number): boolean {
    const valid = this.#arg.read(buffer, this.tokens.start(index), this.tokens.end(index));
    this.argHigh = this.#arg.high;
    this.argLow = this.#arg.low;
    return valid;
  }

  readNoreply(buffer: Buffer): void {
    this.noreply = this.tokens.is(this.tokens.count - 1, buffer, 'noreply');
  }

  /**
   * Reads the data block of a request. It ends in `\r\n`, or in a bare `\n` if the command line did.
   * @param bytes the length of the value
   * @param start where the request begins
   * @param next where the block begins
   * @param end where the received bytes end
   * @returns the length of the request, or 0 if it is incomplete
   */
  readBlock(command: Command, bytes: number, buffer: Buffer, start: number, next: number, end: number): number {
    const bare = !this.tokens.endsInReturn;
    const valueEnd = next + bytes;
    const shortEnd = bare && buffer[valueEnd] === NEWLINE && valueEnd < end;
    const blockEnd = valueEnd + (shortEnd ? 1 : 2);
    if (blockEnd > end) {
      this.needBytes = (bare && valueEnd >= end ? valueEnd + 1 : blockEnd) - start;
      return 0;
    }
    if (!shortEnd && (buffer[valueEnd] !== RETURN || buffer[valueEnd + 1] !== NEWLINE)) {
      return this.answer(BAD_DATA_CHUNK, blockEnd - start);
    }
    this.valueStart = next;
    this.valueEnd = valueEnd;
    return this.complete(command, blockEnd - start);
  }

  /** Ends a request whose data block of `bytes` must be skipped. */
  swallow(command: Command, bytes: number, consumed: number): number {
    this.swallowBytes = bytes;
    this.swallowEndBytes = this.tokens.endsInReturn ? 2 : ANY_LINE_END;
    return this.complete(command, consumed);
  }

  /** Ends a request with an error reply; its data block of `bytes` must be skipped. */
  refuseBlock(reply: Buffer, bytes: number, consumed: number): number {
    this.reply = this.noreply ? NOTHING : reply;
    return this.swallow(Command.reply, bytes, consumed);
  }

  itemBytes(valueBytes: number): number {
    return this.keyEnd - this.keyStart + valueBytes + ITEM_OVERHEAD_BYTES;
  }
}

/**
 * Skips the data block of a refused request without keeping it in memory. Otherwise the block would be parsed as
 * further requests, each with a reply of its own.
 */
export class SwallowedBlock {
  /** The number of bytes of the value that are still to come. */
  #bytes: number;
  /** The number of bytes of the line end that are still to come, or ANY_LINE_END. */
  #endBytes: number;

  constructor(bytes: number, endBytes: number) {
    this.#bytes = bytes;
    this.#endBytes = endBytes;
  }

  get done(): boolean {
    return this.#bytes === 0 && this.#endBytes === 0;
  }

  /** Skips bytes of the block. Returns how many of the range belong to it. */
  take(buffer: Buffer, start: number, end: number): number {
    let position = start + Math.min(this.#bytes, end - start);
    this.#bytes -= position - start;
    if (this.#bytes > 0 || position === end) return position - start;
    if (this.#endBytes === ANY_LINE_END) this.#endBytes = buffer[position] === NEWLINE ? 1 : 2;
    const taken = Math.min(this.#endBytes, end - position);
    this.#endBytes -= taken;
    position += taken;
    return position - start;
  }
}
