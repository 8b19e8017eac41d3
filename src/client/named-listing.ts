/** Reads keys of any text from one moment. A multi-key `get` has no base64 form, so this names them in a `list`. */
import { decodeListedKey, LIST_LAST_LINE_PATTERN, PAGE_ITEMS_MAX, parseListedItem, toBase64 } from './listing.ts';
import type { Send } from './nodes/failover.ts';
import type { Reply } from './nodes/reply-reader.ts';

/** A 2.0.0 node closes the connection after a longer `list`, instead of refusing the flag `K`. */
const REFUSABLE_LINE_BYTES_MAX = 2048;

/**
 * Returns the values by key. Only the first request waits for earlier calls, so the caller must hold back later ones.
 * @param keys with the key prefix
 * @throws RaftkvError REQUEST_REFUSED from a 2.0.0 node
 */
export async function listNamedKeys(send: Send, keys: readonly string[]): Promise<Map<string, Buffer>> {
  const found = new Map<string, Buffer>();
  let orderedKeys = keys;
  const list = (request: Buffer): Promise<Reply> => {
    const reply = send(orderedKeys, request, 'read', { lastLine: LIST_LAST_LINE_PATTERN });
    orderedKeys = [];
    return reply;
  };
  for (let start = 0; start < keys.length; ) {
    const batch = keys.slice(start, start + PAGE_ITEMS_MAX);
    const request = encodeRequest(batch, 'v b');
    if (request.length > REFUSABLE_LINE_BYTES_MAX) await list(encodeRequest(batch.slice(0, 1), 'b'));
    const { line, before = [] } = await list(request);
    let lastKey = '';
    for (const { key, value } of before.map(parseListedItem)) {
      lastKey = decodeListedKey(key) ?? '';
      found.set(lastKey, value);
    }
    start += line === 'EN m' ? batch.indexOf(lastKey) + 1 : batch.length;
  }
  return found;
}

function encodeRequest(keys: readonly string[], flags: string): Buffer {
  return Buffer.from(`list * ${flags} ${keys.map((key) => `K${toBase64(key)}`).join(' ')}\r\n`);
}
