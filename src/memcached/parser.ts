import { VALUE_DIGEST_PATTERN } from '../base/value-digest.ts';
import { isBound } from '../kv/operations/bound.ts';
import type { SessionRequest, WaitRequest } from '../requests/arguments.ts';
import { Command, commandSpecOf } from '../requests/commands.ts';
import type { Request } from '../requests/request.ts';
import { parseWait, WAITING_VALUE_BYTES_MAX, waitOf } from '../requests/wait.ts';
import { HELP } from './help.ts';
import { readListing, readSubscriptionId, readUnfollow } from './listings.ts';
import { readMetaArithmetic, readMetaDebug, readMetaDelete, readMetaGet, readMetaSet } from './meta-lines.ts';
import {
  BAD_CACHE_DUMP,
  BAD_DELETE,
  BAD_DELTA,
  BAD_EXPTIME,
  BAD_LINE,
  BAD_SLAB_CLASS,
  BAD_WAIT,
  CANNOT_BE_NUMBERED,
  END,
  ERROR,
  ILLEGAL_SLAB,
  META_NOOP,
  NO_SPARE_PAGES,
  OBJECT_TOO_LARGE,
  OK,
  SHUTDOWN_REFUSED,
  TOO_LARGE_TO_WAIT,
  VERSION,
} from './replies.ts';
import { statsCommandOf } from './stats-subject.ts';
import { TextRequest } from './text-request.ts';
import { hasNewline, readCount, readSeconds, readUint32, skipPlus, skipSpaces, startsWith } from './tokens.ts';

/**
 * The wire formats of memcached's text and binary protocols.
 *
 *   socket bytes ──▶ RequestParser.parse ──▶ fields of one request (ranges into the same bytes) ──▶ the server
 *                         └ incomplete ──▶ `needBytes`                                              │
 *   socket bytes ◀── Output ◀── replies.ts, items.ts ◀──────────────────────── results ─────────────┘
 *
 * This folder guarantees that common requests are parsed without copying or allocating, that no input makes a parser
 * throw or stall, and that the result does not depend on how the bytes are split into chunks. A parser decides
 * everything that depends only on the request, including syntax errors. The server does whatever needs the store.
 */

/** memcached's limit on the length of a line, except for reads of many keys. A longer one closes the connection. */
export const LINE_BYTES_MAX = 2048;
const MULTI_KEY_LINE_STARTS = ['get ', 'gets ', 'list * '];

/** The streams of `watch` in memcached. Most of them have nothing to report here. */
const WATCH_STREAMS: readonly string[] = [
  'rawcmds',
  'evictions',
  'fetchers',
  'mutations',
  'sysevents',
  'connevents',
  'proxyreqs',
  'proxyevents',
  'proxyuser',
  'deletions',
];
/** The only slab class, which has all items. */
const ONLY_SLAB_CLASS_ID = '1';
/** memcached's limit on the number of slab classes. */
const SLAB_CLASSES = 64;
/** The highest level of `slabs automove`. */
const SLAB_AUTOMOVE_LEVEL_MAX = 2;

const ASCII_ZERO = 0x30;

/** The parser alone decides what these do, so a sequence number makes no difference. */
const IGNORES_NUMBER: ReadonlySet<Command> = new Set([
  Command.reply,
  Command.lastReply,
  Command.hangUp,
  Command.noop,
  Command.notice,
]);

/** The parser of the text protocol. */
export class RequestParser extends TextRequest {
  parse(buffer: Buffer, start: number, end: number, scanned: number): number {
    this.needBytes = 0;
    this.scannedBytes = 0;
    if (scanned > 0 && !hasNewline(buffer, start + scanned, end)) return this.#handleIncompleteLine(buffer, start, end);
    const next = this.tokens.split(buffer, start, end);
    if (next === -1) return this.#handleIncompleteLine(buffer, start, end);
    if (next - 1 - start > LINE_BYTES_MAX && this.#isTooLong(buffer, start, next - 1))
      return this.#closeConnection(end - start);
    this.noreply = false;
    this.skipBytes = -1;
    this.decodedKey = null;
    this.number = 0;
    return this.isNumberedLine(buffer)
      ? this.#parseNumberedWrite(buffer, start, next, end)
      : this.#parseCommand(buffer, start, next, end);
  }

  /** Parses a write that is prefixed with its sequence number in a session. */
  #parseNumberedWrite(buffer: Buffer, start: number, next: number, end: number): number {
    const number = readCount(buffer, this.tokens.start(0), this.tokens.end(0));
    if (number < 0 || buffer[this.tokens.start(0)] === ASCII_ZERO)
      return this.#rejectUnknownCommand(buffer, next - start);
    this.tokens.dropFirst();
    const consumed = this.#parseCommand(buffer, start, next, end);
    if (consumed === 0 || IGNORES_NUMBER.has(this.command)) return consumed;
    this.number = number;
    // A write that waits would hold up its session.
    if (canBeNumbered(this) && waitOf(this) === null) return consumed;
    this.noreply = false;
    return this.replyWith(CANNOT_BE_NUMBERED, consumed);
  }

  #handleIncompleteLine(buffer: Buffer, start: number, end: number): number {
    if (end - start > LINE_BYTES_MAX && this.#isTooLong(buffer, start, end)) return this.#closeConnection(end - start);
    this.scannedBytes = end - start;
    return 0;
  }

  #isTooLong(buffer: Buffer, start: number, end: number): boolean {
    const first = skipSpaces(buffer, start, end);
    const multiGet = MULTI_KEY_LINE_STARTS.some((text) => startsWith(buffer, first, end, text));
    return !multiGet || end - start > this.limits.multiGetLineBytesMax;
  }

  #closeConnection(consumed: number): number {
    this.command = Command.hangUp;
    this.skipBytes = -1;
    return consumed;
  }

  /** @param next the position after the line */
  #parseCommand(buffer: Buffer, start: number, next: number, end: number): number {
    const tokens = this.tokens;
    const consumed = next - start;
    switch (tokens.count === 0 ? 0 : tokens.length(0)) {
      case 2:
        if (tokens.is(0, buffer, 'mg')) return readMetaGet(this, buffer, consumed);
        if (tokens.is(0, buffer, 'ms')) return readMetaSet(this, buffer, start, next, end);
        if (tokens.is(0, buffer, 'md')) return readMetaDelete(this, buffer, consumed);
        if (tokens.is(0, buffer, 'ma')) return readMetaArithmetic(this, buffer, consumed);
        if (tokens.is(0, buffer, 'me')) return readMetaDebug(this, buffer, consumed);
        if (tokens.is(0, buffer, 'mn')) {
          const asksNotice = tokens.count >= 2 && tokens.is(1, buffer, 'notice');
          const asksCluster = asksNotice && tokens.count >= 3 && tokens.is(2, buffer, 'cluster');
          this.reply = META_NOOP;
          return this.complete(
            asksNotice ? Command.notice : Command.noop,
            consumed,
            asksCluster ? { kind: 'clusterNotices' } : readSubscriptionId(this, 'I', buffer),
          );
        }
        break;
      case 3:
        if (tokens.is(0, buffer, 'get')) return this.#parseGet(Command.get, buffer, consumed);
        if (tokens.is(0, buffer, 'set')) return this.#parseStorageCommand(Command.set, buffer, start, next, end);
        if (tokens.is(0, buffer, 'add')) return this.#parseStorageCommand(Command.add, buffer, start, next, end);
        if (tokens.is(0, buffer, 'cas')) return this.#parseStorageCommand(Command.cas, buffer, start, next, end);
        if (tokens.is(0, buffer, 'gat')) return this.#parseGetAndTouch(Command.gat, buffer, consumed);
        break;
      case 4:
        if (tokens.is(0, buffer, 'gets')) return this.#parseGet(Command.gets, buffer, consumed);
        if (tokens.is(0, buffer, 'incr')) return this.#parseArithmetic(Command.incr, buffer, consumed);
        if (tokens.is(0, buffer, 'decr')) return this.#parseArithmetic(Command.decr, buffer, consumed);
        if (tokens.is(0, buffer, 'list')) return readListing(this, Command.list, 'A', buffer, consumed);
        if (tokens.is(0, buffer, 'gats')) return this.#parseGetAndTouch(Command.gats, buffer, consumed);
        if (tokens.is(0, buffer, 'quit')) return this.complete(Command.quit, consumed);
        if (tokens.is(0, buffer, 'help') && !this.isHttpLine(buffer)) return this.replyWith(HELP, consumed);
        break;
      case 5:
        if (tokens.is(0, buffer, 'touch')) return this.#parseTouch(buffer, consumed);
        if (tokens.is(0, buffer, 'stats')) return this.#parseStats(buffer, consumed);
        if (tokens.is(0, buffer, 'watch')) return this.#parseWatch(buffer, consumed);
        if (tokens.is(0, buffer, 'begin')) return this.#parseWithoutArguments(Command.begin, consumed);
        if (tokens.is(0, buffer, 'check')) return this.#parseCheck(buffer, consumed);
        if (tokens.is(0, buffer, 'guard')) return this.#parseGuard(buffer, consumed);
        if (tokens.is(0, buffer, 'sumup')) return this.#parseSum(Command.sumUp, Command.boundedSumUp, buffer, consumed);
        if (tokens.is(0, buffer, 'abort')) return this.#parseWithoutArguments(Command.abort, consumed);
        if (tokens.is(0, buffer, 'slabs')) return this.#parseSlabs(buffer, consumed);
        break;
      case 6:
        if (tokens.is(0, buffer, 'delete')) return this.#parseDelete(buffer, consumed);
        if (tokens.is(0, buffer, 'commit')) return this.#parseWithoutArguments(Command.commit, consumed);
        if (tokens.is(0, buffer, 'follow')) return readListing(this, Command.follow, 'P', buffer, consumed);
        if (tokens.is(0, buffer, 'append')) return this.#parseStorageCommand(Command.append, buffer, start, next, end);
        break;
      case 7:
        if (tokens.is(0, buffer, 'replace'))
          return this.#parseStorageCommand(Command.replace, buffer, start, next, end);
        if (tokens.is(0, buffer, 'prepend'))
          return this.#parseStorageCommand(Command.prepend, buffer, start, next, end);
        if (tokens.is(0, buffer, 'sumdown'))
          return this.#parseSum(Command.sumDown, Command.boundedSumDown, buffer, consumed);
        if (tokens.is(0, buffer, 'version')) return this.replyWith(VERSION, consumed);
        if (tokens.is(0, buffer, 'session')) return this.#parseSession(buffer, consumed);
        break;
      case 8:
        if (tokens.is(0, buffer, 'unfollow')) return readUnfollow(this, buffer, consumed);
        if (tokens.is(0, buffer, 'shutdown')) return this.replyWith(SHUTDOWN_REFUSED, consumed);
        break;
      case 9:
        if (tokens.is(0, buffer, 'flush_all')) return this.#parseFlushAll(buffer, consumed);
        if (tokens.is(0, buffer, 'verbosity')) return this.#parseVerbosity(buffer, consumed);
        break;
      case 11:
        if (tokens.is(0, buffer, 'lru_crawler')) return this.#parseLruCrawler(buffer, consumed);
        break;
    }
    return this.#rejectUnknownCommand(buffer, consumed);
  }

  #rejectUnknownCommand(buffer: Buffer, consumed: number): number {
    if (this.tokens.count === 0) return this.replyWith(BAD_LINE, consumed);
    return this.isHttpLine(buffer) ? this.#closeConnection(consumed) : this.rejectUnparsedLine(ERROR, buffer, consumed);
  }

  #parseGet(command: Command, buffer: Buffer, consumed: number): number {
    if (this.tokens.count < 2 || !this.readKeys(buffer, 1)) return this.replyWith(BAD_LINE, consumed);
    return this.complete(command, consumed);
  }

  #parseGetAndTouch(command: Command, buffer: Buffer, consumed: number): number {
    if (this.tokens.count < 3) return this.replyWith(BAD_LINE, consumed);
    if (!this.readExptime(buffer, 1)) return this.replyWith(BAD_EXPTIME, consumed);
    if (!this.readKeys(buffer, 2)) return this.replyWith(BAD_LINE, consumed);
    return this.complete(command, consumed);
  }

  #parseStorageCommand(command: Command, buffer: Buffer, start: number, next: number, end: number): number {
    const tokens = this.tokens;
    if (tokens.count < 5) return this.replyWith(BAD_LINE, next - start);
    this.readNoreply(buffer);
    const bytes = this.readValueLength(buffer, 4);
    if (bytes < 0) return this.rejectInvalidLength(BAD_LINE, next - start);
    const variant = this.#readStorageFields(command, buffer);
    if (variant === null) return this.rejectDataBlock(BAD_LINE, bytes, next - start);
    const wait = this.#readWait(command, buffer);
    if (wait === null) return this.rejectDataBlock(BAD_WAIT, bytes, next - start);
    if (wait && wait.limitMs > 0 && bytes > WAITING_VALUE_BYTES_MAX)
      return this.rejectDataBlock(TOO_LARGE_TO_WAIT, bytes, next - start);
    if (this.itemBytes(bytes) > this.limits.itemBytesMax) {
      const dropsOldValue = variant === Command.set;
      if (!dropsOldValue) return this.rejectDataBlock(OBJECT_TOO_LARGE, bytes, next - start);
      return this.completeAndSkipBlock(Command.setTooLarge, bytes, next - start);
    }
    const consumed = this.readDataBlock(variant, bytes, buffer, start, next, end);
    if (wait) this.argument = wait;
    return consumed;
  }

  /**
   * Returns undefined without the option, and null if it is malformed. Other unknown options are ignored, as in
   * memcached, but a `set` that ignored this one would overwrite the lock that it was meant to wait for.
   */
  #readWait(command: Command, buffer: Buffer): WaitRequest | null | undefined {
    const { tokens } = this;
    let index = 5;
    while (index < tokens.count && !startsWith(buffer, tokens.start(index), tokens.end(index), 'wait')) index++;
    if (index >= tokens.count) return undefined;
    if (command !== Command.add || tokens.count > (this.noreply ? 7 : 6)) return null;
    const word = buffer.toString('latin1', tokens.start(5), tokens.end(5));
    return word.startsWith('wait=') ? parseWait(word.slice('wait='.length)) : null;
  }

  /** Returns the command, or the variant of it that the line selects; null if a field is invalid. */
  #readStorageFields(command: Command, buffer: Buffer): Command | null {
    const tokens = this.tokens;
    if (!this.readKey()) return null;
    this.flags = readUint32(buffer, skipPlus(buffer, tokens.start(2)), tokens.end(2));
    this.exptimeSeconds = readSeconds(buffer, skipPlus(buffer, tokens.start(3)), tokens.end(3));
    const variant = command === Command.set || command === Command.cas ? this.#readKeepTtl(command, buffer) : command;
    if (this.flags < 0 || Number.isNaN(this.exptimeSeconds)) return null;
    if (command === Command.cas && !(tokens.count > 5 && this.readArg(buffer, 5))) return null;
    return variant;
  }

  #readKeepTtl(command: typeof Command.set | typeof Command.cas, buffer: Buffer): Command {
    const tokens = this.tokens;
    const isSet = command === Command.set;
    if (Number.isNaN(this.exptimeSeconds) && tokens.is(3, buffer, 'keep')) {
      this.exptimeSeconds = 0;
      return isSet ? Command.putKeepTtl : Command.casKeepTtl;
    }
    const option = isSet ? 5 : 6;
    if (tokens.count <= option) return command;
    if (tokens.is(option, buffer, 'keepttl')) return isSet ? Command.putKeepTtl : Command.casKeepTtl;
    // A rejected `cas` keeps the old value anyway.
    return isSet && tokens.is(option, buffer, 'keepold') ? Command.put : command;
  }

  /** `delete key [time] [noreply]`. Old clients send a time, which has no effect. */
  #parseDelete(buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    if (tokens.count < 2) return this.replyWith(BAD_LINE, consumed);
    if (tokens.count > 2) {
      this.readNoreply(buffer);
      const others = tokens.count - (this.noreply ? 3 : 2);
      const isTime = others === 1 && !Number.isNaN(readSeconds(buffer, tokens.start(2), tokens.end(2)));
      if (others > 0 && !isTime) return this.replyWith(BAD_DELETE, consumed);
    }
    if (!this.readKey()) return this.replyWith(BAD_LINE, consumed);
    return this.complete(Command.delete, consumed);
  }

  #parseArithmetic(command: Command, buffer: Buffer, consumed: number): number {
    if (this.tokens.count < 3) return this.replyWith(BAD_LINE, consumed);
    this.readNoreply(buffer);
    if (!this.readKey()) return this.replyWith(BAD_LINE, consumed);
    if (!this.readArg(buffer, 2)) return this.replyWith(BAD_DELTA, consumed);
    return this.complete(command, consumed);
  }

  #parseTouch(buffer: Buffer, consumed: number): number {
    if (this.tokens.count < 3) return this.replyWith(BAD_LINE, consumed);
    this.readNoreply(buffer);
    if (!this.readKey()) return this.replyWith(BAD_LINE, consumed);
    if (!this.readExptime(buffer, 2)) return this.replyWith(BAD_EXPTIME, consumed);
    return this.complete(Command.touch, consumed);
  }

  /** A command without arguments. */
  #parseWithoutArguments(command: Command, consumed: number): number {
    return this.tokens.count === 1 ? this.complete(command, consumed) : this.replyWith(BAD_LINE, consumed);
  }

  /** `sumup <key> <amount> <exptime> [<max>]`, and the same for `sumdown` with `<min>` */
  #parseSum(command: Command, bounded: Command, buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    const hasBound = tokens.count === 5;
    this.valueStart = hasBound ? tokens.start(4) : 0;
    this.valueEnd = hasBound ? tokens.end(4) : 0;
    const isComplete = hasBound ? isBound(buffer, this.valueStart, this.valueEnd) : tokens.count === 4;
    const isValid = isComplete && this.readKey() && this.readArg(buffer, 2) && this.readExptime(buffer, 3);
    return isValid ? this.complete(hasBound ? bounded : command, consumed) : this.replyWith(BAD_LINE, consumed);
  }

  /** `guard <key> [<flags> <digest>]` */
  #parseGuard(buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    const hasDigest = tokens.count === 4;
    this.valueStart = hasDigest ? tokens.start(3) : 0;
    this.valueEnd = hasDigest ? tokens.end(3) : 0;
    const digest = buffer.toString('latin1', this.valueStart, this.valueEnd);
    const isValid = hasDigest ? this.readArg(buffer, 2) && VALUE_DIGEST_PATTERN.test(digest) : tokens.count === 2;
    return isValid && this.readKey() ? this.complete(Command.guard, consumed) : this.replyWith(BAD_LINE, consumed);
  }

  /** `check <key> <unique>` */
  #parseCheck(buffer: Buffer, consumed: number): number {
    const isValid = this.tokens.count === 3 && this.readKey() && this.readArg(buffer, 2);
    return isValid ? this.complete(Command.check, consumed) : this.replyWith(BAD_LINE, consumed);
  }

  /** As in memcached, a delay of 0 or less means now. */
  #parseFlushAll(buffer: Buffer, consumed: number): number {
    const tokens = this.tokens;
    this.readNoreply(buffer);
    this.argHigh = 0;
    this.argLow = 0;
    this.exptimeSeconds = 0;
    if (tokens.count > (this.noreply ? 2 : 1)) {
      if (!this.readExptime(buffer, 1)) return this.replyWith(BAD_EXPTIME, consumed);
      if (this.exptimeSeconds > 0) this.readArg(buffer, 1);
    }
    return this.complete(Command.flushAll, consumed);
  }

  #parseVerbosity(buffer: Buffer, consumed: number): number {
    if (this.tokens.count < 2) return this.replyWith(BAD_LINE, consumed);
    this.readNoreply(buffer);
    const level = readUint32(buffer, this.tokens.start(1), this.tokens.end(1));
    return this.replyWith(level < 0 ? BAD_LINE : OK, consumed);
  }

  #parseStats(buffer: Buffer, consumed: number): number {
    if (this.tokens.count > 1 && this.tokens.is(1, buffer, 'cachedump')) return this.#parseCacheDump(buffer, consumed);
    const subject = this.#restOfLine(buffer);
    return this.complete(statsCommandOf(subject), consumed, { kind: 'stats', subject });
  }

  #parseSession(buffer: Buffer, consumed: number): number {
    return this.complete(Command.session, consumed, readSessionRequest(this.#restOfLine(buffer)));
  }

  /** As in memcached, the streams may be repeated, and `fetchers` is the default. */
  #parseWatch(buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    for (let i = 1; i < tokens.count; i++) {
      if (!WATCH_STREAMS.includes(buffer.toString('latin1', tokens.start(i), tokens.end(i)))) {
        return this.replyWith(ERROR, consumed);
      }
    }
    return this.complete(Command.watch, consumed, { kind: 'watch', topics: this.#restOfLine(buffer) });
  }

  /** Only the dumps do anything. Expired items are removed without a crawler, so the other actions are no-ops. */
  #parseLruCrawler(buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    const action = tokens.count < 2 ? '' : buffer.toString('latin1', tokens.start(1), tokens.end(1));
    if (tokens.count === 2) return this.replyWith(action === 'enable' || action === 'disable' ? OK : ERROR, consumed);
    if (tokens.count !== 3) return this.replyWith(ERROR, consumed);
    if (action === 'tocrawl' || action === 'sleep') {
      return this.replyWith(readUint32(buffer, tokens.start(2), tokens.end(2)) < 0 ? BAD_LINE : OK, consumed);
    }
    if (action !== 'metadump' && action !== 'mgdump' && action !== 'crawl') return this.replyWith(ERROR, consumed);
    const isClass =
      tokens.is(2, buffer, 'all') || tokens.is(2, buffer, 'hash') || tokens.is(2, buffer, ONLY_SLAB_CLASS_ID);
    if (!isClass) return this.replyWith(BAD_SLAB_CLASS, consumed);
    if (action === 'crawl') return this.replyWith(OK, consumed);
    const command = action === 'metadump' ? Command.listKeys : Command.listMetaGets;
    return this.complete(command, consumed, { kind: 'dump', itemsMax: Number.POSITIVE_INFINITY });
  }

  /** `stats cachedump <class> <limit>` */
  #parseCacheDump(buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    if (tokens.count < 4) return this.replyWith(BAD_CACHE_DUMP, consumed);
    const slabClass = readUint32(buffer, tokens.start(2), tokens.end(2));
    const limit = readUint32(buffer, tokens.start(3), tokens.end(3));
    if (slabClass < 0 || limit < 0) return this.replyWith(BAD_LINE, consumed);
    if (slabClass >= SLAB_CLASSES) return this.replyWith(ILLEGAL_SLAB, consumed);
    if (!tokens.is(2, buffer, ONLY_SLAB_CLASS_ID)) return this.replyWith(END, consumed);
    return this.complete(Command.listSizes, consumed, { kind: 'dump', itemsMax: limit || Number.POSITIVE_INFINITY });
  }

  /** Validates the line but changes nothing, because the only slab class has no pages to move. */
  #parseSlabs(buffer: Buffer, consumed: number): number {
    const { tokens } = this;
    const automoves = tokens.is(1, buffer, 'automove');
    if (tokens.count < (automoves ? 3 : 4) || !(automoves || tokens.is(1, buffer, 'reassign'))) {
      return this.replyWith(ERROR, consumed);
    }
    const first = readUint32(buffer, tokens.start(2), tokens.end(2));
    if (first < 0) return this.replyWith(BAD_LINE, consumed);
    if (automoves) return this.replyWith(first <= SLAB_AUTOMOVE_LEVEL_MAX ? OK : ERROR, consumed);
    const second = readUint32(buffer, tokens.start(3), tokens.end(3));
    return this.replyWith(second < 0 ? BAD_LINE : NO_SPARE_PAGES, consumed);
  }

  /** Returns the line without its command name. */
  #restOfLine(buffer: Buffer): string {
    const { tokens } = this;
    return tokens.count === 1 ? '' : buffer.toString('latin1', tokens.start(1), tokens.end(tokens.count - 1));
  }
}

/** Parses the rest of `session`, `session ID NEXT` or `session end`. */
function readSessionRequest(words: string): SessionRequest {
  if (words === '') return { kind: 'session', action: 'open' };
  if (words === 'end') return { kind: 'session', action: 'end' };
  const [, clusterTag, id, next] = /^([0-9a-f]+)-([1-9]\d{0,15}) ([1-9]\d{0,15})$/.exec(words) ?? [];
  if (clusterTag === undefined) return { kind: 'session', action: 'malformed' };
  return { kind: 'session', action: 'resume', clusterTag, sessionId: Number(id), next: Number(next) };
}

/** A numbered write must have a reply, and one that can be rebuilt from the remembered result after a retry. */
function canBeNumbered({ command, noreply, meta }: Request): boolean {
  const spec = commandSpecOf(command);
  if (!spec.canBeNumbered) return false;
  return spec.isMeta ? !['q', 'c', 'f', 's', 't', 'h', 'l'].some((flag) => meta.has(flag)) : !noreply;
}
