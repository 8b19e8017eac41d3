import type { Argument } from './arguments.ts';
import { Command } from './commands.ts';
import { KeyList } from './key-list.ts';
import { MetaFlags } from './meta-flags.ts';

/** The empty reply. It is compared by identity. */
export const EMPTY_REPLY = Buffer.alloc(0);

/**
 * The per-item overhead in memcached's size accounting: item header (48), CAS value (8), key terminator (1) and line
 * ending (2).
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

/**
 * What a request of an anonymous client means for its login.
 *
 * - `login`: the request starts a login, and must not be executed.
 * - `request`: an ordinary request. The client may still log in later.
 * - `staysAnonymous`: an ordinary request, after which no request counts as a login.
 */
export type AnonymousRequestKind = 'login' | 'request' | 'staysAnonymous';

export interface RequestId {
  readonly id: string;
  /** The Authorization header, which names the user whose id it is. */
  readonly authorization: string | undefined;
}

/** What all copies of a write with a request ID have in common. */
export interface RequestIdentity extends RequestId {
  /** The parts of the request that decide its effect, as the client sent them. `body` refers to the input. */
  readonly head: readonly (string | undefined)[];
  readonly body: Buffer;
  /** Whether no item can meet its condition. The failure must still be recorded, so that the ID is used up. */
  neverMatches: boolean;
}

/** The line ending of a skipped data block is CRLF or a bare newline, whichever arrives. */
export const SKIP_CRLF_OR_LF = -1;

/**
 * The fields of one request, the same for all protocols. Each protocol's parser extends this class and refills the one
 * object for every request, so parsing allocates nothing. Keys and values are ranges of the input.
 */
export abstract class Request {
  command: Command = Command.reply;
  /** For Command.reply: the reply; empty if noreply suppressed it. */
  reply: Buffer = EMPTY_REPLY;
  noreply = false;
  /** The sequence number of a write in a client session; 0 for any other request. */
  number = 0;
  keyStart = 0;
  keyEnd = 0;
  flags = 0;
  exptimeSeconds = 0;
  valueStart = 0;
  valueEnd = 0;
  /** A CAS value, a delta or the delay of `flush_all`, as two 32-bit halves. */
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
  /** Read it with `argumentOf`. */
  argument: Argument | null = null;
  /** Null unless the request is a write with a request ID. */
  identity: RequestIdentity | null = null;
  /** The length of the data block, without its line end, that must be skipped after this request; -1 for none. */
  skipBytes = -1;
  /** The length of the line ending after the skipped block, or SKIP_CRLF_OR_LF. */
  skipEndBytes = 0;
  /** After `parse` returned 0: the length of the whole request, or 0 if its line is incomplete. */
  needBytes = 0;
  /** After `parse` returned 0: the number of bytes that contain no line end; 0 if the line is complete. */
  scannedBytes = 0;

  /** The buffer that the ranges refer to, if it is not the one that was parsed. */
  source: Buffer | null = null;
  /** After `parse` returned 0: a reply that the client awaits before it sends the rest; otherwise empty. */
  interimReply: Buffer = EMPTY_REPLY;

  readonly limits: ParserLimits;

  constructor(limits: ParserLimits) {
    this.limits = limits;
  }

  /**
   * Parses the request that begins at `start`. Its fields describe this request until the next call.
   * @param end where the received bytes end
   * @param scanned `scannedBytes` after the last attempt to parse this request; 0 at the first attempt
   * @returns the length of the request, without a block to be skipped (`skipBytes`); 0 if it is incomplete
   */
  abstract parse(buffer: Buffer, start: number, end: number, scanned: number): number;

  /** Returns how many bytes at `start` belong to no request. `parse` consumes them with the next one. */
  paddingBytes(_buffer: Buffer, _start: number, _end: number): number {
    return 0;
  }

  /** Returns the request ID, if any, of a request whose head `parse` has accepted. Its body may be incomplete. */
  peekRequestId(_buffer: Buffer, _start: number, _end: number): RequestId | null {
    return null;
  }

  /** Whether the connection reads no further request after this one. */
  get isLastOnConnection(): boolean {
    return this.command === Command.lastReply;
  }

  /** Returns the only key, or the first one, decoded and with one character per byte. */
  key(input: Buffer): string {
    return (this.decodedKey ?? input).toString('latin1', this.keyStart, this.keyEnd);
  }

  /**
   * Returns the keys of a multi-get. They are copied, unless they fill at least half of the memory underlying `buffer`,
   * which then must not be modified afterward.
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
  complete(command: Command, consumed: number, argument: Argument | null = null): number {
    this.command = command;
    this.argument = argument;
    return consumed;
  }

  /** Ends a request to which the parser itself replies. */
  replyWith(reply: Buffer, consumed: number): number {
    this.command = Command.reply;
    this.identity = null;
    this.reply = this.noreply ? EMPTY_REPLY : reply;
    return consumed;
  }

  itemBytes(valueBytes: number): number {
    return this.keyEnd - this.keyStart + valueBytes + ITEM_OVERHEAD_BYTES;
  }
}
