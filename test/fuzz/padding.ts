import type { Dialect } from './generator.ts';

/**
 * memcached pads a number that gets shorter with spaces, and raftkv does not. A rule in differences.ts cannot allow for
 * that: it would also hide the loss of spaces that a client has stored, and an `append` moves the padding into the value.
 */

/** Sends a request to memcached, adds it to the stream that raftkv gets afterward, and returns memcached's reply. */
export type Send = (request: string) => Promise<string>;

const PADDED_ITEM = /^VA \d+ (?<fields>c\d+ f(?<flags>\d+) t(?<ttl>-1|\d+).*)\r\n(?<digits>\d+) +\r\n/;

const casIn = (reply: string) => /^VA \d+ c(\d+)/.exec(reply)?.[1];

/**
 * Sends a request, and returns the replies to expect from raftkv. A counter is read before and after arithmetic. Only
 * if memcached has just padded it is raftkv expected to return the bare digits, which both servers then store.
 */
export async function sendWithoutPadding(send: Send, request: string, dialect: Dialect): Promise<string> {
  const [, key = ''] = /^(?:incr|decr|ma) +(\S+)/.exec(request) ?? [];
  const isEncoded = dialect.encodedKeys.includes(key);
  if (!isEncoded && !dialect.numberKeys.includes(key)) return send(request);
  const encoding = isEncoded ? ' b' : '';
  const read = () => send(`mg ${key} c f t v${encoding}\r\n`);
  const [before, reply, after] = [await read(), await send(request), await read()];
  const padded = PADDED_ITEM.exec(after)?.groups;
  if (padded === undefined || casIn(after) === casIn(before)) return before + reply + after;
  const { fields, flags, ttl, digits = '' } = padded;
  const unpadded = after.replace(PADDED_ITEM, `VA ${digits.length} ${fields}\r\n${digits}\r\n`);
  const stored = await send(
    `ms ${key} ${digits.length} F${flags} T${ttl === '-1' ? 0 : ttl}${encoding}\r\n${digits}\r\n`,
  );
  return before + reply + unpadded + stored;
}
