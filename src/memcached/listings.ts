import { ASCENDING, DESCENDING } from '../kv/items/direction.ts';
import { KEY_BYTES_MAX } from '../kv/operations/batch.ts';
import { TRANSACTION_COMMANDS_MAX } from '../kv/operations/command-list.ts';
import type { Argument, WaitRequest } from '../requests/arguments.ts';
import { Command } from '../requests/commands.ts';
import type { Output, ReplyItem } from '../requests/output.ts';
import { parseWait } from '../requests/wait.ts';
import { encodedKey, writeTimeToLive } from './items.ts';
import { decodeKey } from './meta-flags.ts';
import { BAD_KEY_ENCODING, BAD_LINE, DUPLICATE_FLAG, INVALID_FLAG } from './replies.ts';
import type { TextRequest } from './text-request.ts';

/** The commands `list`, `follow` and `unfollow`, which memcached does not have, and the lines of their replies. */

/** As in `mg`, k and c may be asked for, but they are always shown. */
const LISTING_FLAG_LETTERS = 'vfstebkco';
/** Flags that apply to a range of keys, and so neither to `follow` nor to named keys. */
const RANGE_FLAGS = ['l', 'r'];
/** Up to 15 digits, which a number holds exactly. */
const NUMBER_PATTERN = /^\d{1,15}$/;
const ALL_KEYS_WILDCARD = '*';
const EMPTY_KEY = Buffer.alloc(0);

/**
 * Reads `<command> <prefix> <flags>*`. The flag `argument` has a value, and so have the I and W of `follow` and the L
 * and K of `list`. Returns what `RequestParser.parse` does.
 */
export function readListing(
  request: TextRequest,
  command: Command,
  argument: 'A' | 'P',
  buffer: Buffer,
  consumed: number,
): number {
  const { tokens } = request;
  if (tokens.count < 2) return request.replyWith(BAD_LINE, consumed);
  const prefix = buffer.toString('latin1', tokens.start(1), tokens.end(1));
  let shown = '';
  let value: string | null = null;
  /** The I of `follow`, or the L of `list`. */
  let number: number | null = null;
  let turn: WaitRequest | null | undefined;
  const names: string[] = [];
  const numberFlag = command === Command.follow ? 'I' : 'L';
  for (let i = 2; i < tokens.count; i++) {
    const flag = buffer.toString('latin1', tokens.start(i), tokens.end(i));
    const letter = flag.charAt(0);
    if (
      shown.includes(letter) ||
      (letter === 'W' && turn !== undefined) ||
      (letter === argument && value !== null) ||
      (letter === numberFlag && number !== null)
    ) {
      return request.replyWith(DUPLICATE_FLAG, consumed);
    }
    if (letter === argument) value = flag.slice(1);
    else if (letter === numberFlag && NUMBER_PATTERN.test(flag.slice(1))) number = Number(flag.slice(1));
    else if (letter === 'W' && command === Command.follow) turn = parseWait(flag.slice(1));
    else if (letter === 'K' && command === Command.list) names.push(flag.slice(1));
    else if (RANGE_FLAGS.includes(flag) && command === Command.list) shown += letter;
    else if (flag.length === 1 && LISTING_FLAG_LETTERS.includes(letter)) shown += letter;
    else return request.replyWith(INVALID_FLAG, consumed);
  }
  if (numberFlag === 'L' && number === 0) return request.replyWith(INVALID_FLAG, consumed);
  const isExact = shown.includes('o');
  if (turn === null || (turn && (number === null || !isExact))) return request.replyWith(INVALID_FLAG, consumed);
  const isEncoded = shown.includes('b');
  const key = prefix === ALL_KEYS_WILDCARD && !isExact ? EMPTY_KEY : parseKeyArgument(prefix, isEncoded);
  const after = argument === 'A' && value !== null ? parseKeyArgument(value, isEncoded) : EMPTY_KEY;
  if (key === null || after === null) return request.replyWith(BAD_KEY_ENCODING, consumed);
  if (Math.max(key.length, after.length) > KEY_BYTES_MAX) return request.replyWith(BAD_LINE, consumed);
  const namedKeys = [...new Set(names)].map((name) => parseKeyArgument(name, isEncoded) ?? EMPTY_KEY);
  const [firstKey] = namedKeys;
  // `Tokens` drops the fields of a line that has many more.
  const isNamingValid =
    names.length <= TRANSACTION_COMMANDS_MAX &&
    key.length === 0 &&
    value === null &&
    !RANGE_FLAGS.some((flag) => shown.includes(flag));
  if (firstKey && !(isNamingValid && namedKeys.every(({ length }) => length > 0 && length <= KEY_BYTES_MAX)))
    return request.replyWith(BAD_LINE, consumed);
  const direction = shown.includes('r') ? DESCENDING : ASCENDING;
  const from = after.length === 0 ? direction.firstKeyWith(EMPTY_KEY) : direction.keyAfter(after);
  request.listingFlags = shown;
  const position = argument === 'P' ? value : null;
  return request.complete(command, consumed, {
    kind: 'listing',
    key,
    isExact,
    direction,
    from,
    position,
    ...(firstKey && { key: firstKey, isExact: true, namedKeys }),
    ...(turn && { turn }),
    ...(shown.includes('l') && { isLocksOnly: true }),
    ...(number !== null && (numberFlag === 'I' ? { id: number } : { itemsMax: number })),
  });
}

/** Reads `unfollow <id>`. */
export function readUnfollow(request: TextRequest, buffer: Buffer, consumed: number): number {
  const argument = readSubscriptionId(request, '', buffer);
  return argument === null
    ? request.replyWith(BAD_LINE, consumed)
    : request.complete(Command.unfollow, consumed, argument);
}

/** Returns null unless the command's only argument is `flag`, followed by an id. */
export function readSubscriptionId({ tokens }: TextRequest, flag: string, buffer: Buffer): Argument | null {
  if (tokens.count !== 2) return null;
  const word = buffer.toString('latin1', tokens.start(1), tokens.end(1));
  const id = word.slice(flag.length);
  return word.startsWith(flag) && NUMBER_PATTERN.test(id) ? { kind: 'subscription', id: Number(id) } : null;
}

function parseKeyArgument(text: string, isEncoded: boolean): Buffer | null {
  return isEncoded ? decodeKey(text) : Buffer.from(text, 'latin1');
}

/** Characters that would end a key in a line, or that a terminal does not show. */
const KEY_NEEDS_BASE64_PATTERN = /[\0- \x7f]/;

interface ItemWithKey extends ReplyItem {
  readonly key: string;
}

/** Writes the line of an item, without its end. The value has to follow if `shown` has a v. */
export function writeListedItem(output: Output, shown: string, item: ItemWithKey, nowMs: number): void {
  output.latin1(shown.includes('v') ? 'VA' : 'HD');
  if (shown.includes('v')) output.writeSpaceAndNumber(item.valueLength);
  const isEncoded = writeKey(output, shown, item.key);
  output.writeFlagAndNumber('c', item.cas);
  if (isEncoded) output.latin1(' b');
  for (const letter of shown) {
    if (letter === 'f') output.writeFlagAndNumber('f', item.flags);
    else if (letter === 's') output.writeFlagAndNumber('s', item.valueLength);
    else if (letter === 't') writeTimeToLive(output, item.expiresAtMs, nowMs);
    else if (letter === 'e') output.latin1(Number.isFinite(item.expiresAtMs) ? ` e${item.expiresAtMs}` : ' e-1');
  }
}

/** Writes the line for a deleted item. */
export function writeDeletedItem(output: Output, shown: string, key: string): void {
  output.latin1('NF');
  output.latin1(writeKey(output, shown, key) ? ' b\r\n' : '\r\n');
}

/** Writes ` k<key>`. Returns whether it had to be encoded. */
function writeKey(output: Output, shown: string, key: string): boolean {
  const isEncoded = shown.includes('b') || KEY_NEEDS_BASE64_PATTERN.test(key);
  output.latin1(' k');
  output.latin1(isEncoded ? encodedKey(key) : key);
  return isEncoded;
}
