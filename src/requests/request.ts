import { Command } from './commands.ts';
import { KeyList } from './key-list.ts';
import { MetaFlags } from './meta-flags.ts';

/** The empty reply. It is compared by identity. */
export const NOTHING = Buffer.alloc(0);

/**
 * The bytes that are added to key and value for the size of an item. memcached counts its item header (48), cas unique
 * (8), key terminator (1) and line end (2).
 */
export const ITEM_OVERHEAD_BYTES = 59;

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
  /** The beginning of the keys, or the only key. */
  readonly key: Buffer;
  readonly isExact: boolean;
  /** Only the items from this key on; empty for all. */
  readonly from: Buffer;
  /** P: the client has a copy as of this position; null if it has none. */
  readonly position: string | null;
}

/** The argument of `session`. */
export type SessionRequest =
  | { readonly action: 'open' | 'end' | 'malformed' }
  /** `next` is the sequence number of the first write that the client will send or retry. */
  | { readonly action: 'resume'; readonly clusterTag: string; readonly sessionId: number; readonly next: number };

/** The line end behind a data block that must be skipped: two bytes, or one if that is a newline. */
export const ANY_LINE_END = -1;

/**
 * The fields of one request, the same for all protocols. Each protocol's parser extends this class and refills the one
 * object for every request, so parsing allocates nothing. Keys and values are ranges of the input.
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
  valueStart = 0;
  valueEnd = 0;
  /** A cas unique, a delta or the delay of flush_all. */
  argHigh = 0;
  argLow = 0;
  /** For get, gets, gat and gats: the range is that of the first key, and `keyList` has all. */
  hasMoreKeys = false;
  /** Where the last of those keys ends. */
  keysEnd = 0;
  /** For meta commands: their flags. */
  readonly meta = new MetaFlags();
  /**
   * For meta commands with an encoded key: the decoded key, which `keyStart` and `keyEnd` then refer to. Otherwise
   * null.
   */
  decodedKey: Buffer | null = null;
  /** For stats and watch: the rest of the line, for example `detail on`. For listings: the most items, or empty. */
  subject = '';
  session: SessionRequest = { action: 'malformed' };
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

  /** For protocols without a separate login: whether the request has passed the access checks. */
  isAuthenticated = false;
  /** What the ranges refer to, if that is not the buffer that was parsed. */
  source: Buffer | null = null;
  /** After `parse` returned 0: the client waits for this before it sends the rest; empty if it does not wait. */
  interim: Buffer = NOTHING;

  readonly limits: ParserLimits;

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

  /** Whether the connection reads no further request after this one. */
  get isLast(): boolean {
    return this.command === Command.lastReply;
  }

  /** Returns the only key, or the first one, decoded and with one character per byte. */
  key(input: Buffer): string {
    return (this.decodedKey ?? input).toString('latin1', this.keyStart, this.keyEnd);
  }

  /**
   * Returns the keys of get, gets, gat and gats. They are copied, unless they fill at least half of the memory that
   * `buffer` is in. It must not change then any more.
   */
  keyList(buffer: Buffer): KeyList {
    const start = this.keyStart;
    const end = this.keysEnd;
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
  replyWith(reply: Buffer, consumed: number): number {
    this.command = Command.reply;
    this.reply = this.noreply ? NOTHING : reply;
    return consumed;
  }

  itemBytes(valueBytes: number): number {
    return this.keyEnd - this.keyStart + valueBytes + ITEM_OVERHEAD_BYTES;
  }
}
