/** Reads keys of any text from one moment. A multi-key `get` has no base64 form, so this names them in a `list`. */
import { decodeListedKey, LIST_LAST_LINE_PATTERN, PAGE_ITEMS_MAX, parseListedItem, toBase64 } from './listing.ts';
import type { Send } from './nodes/failover.ts';

/**
 * Returns the values by key. Only the first request waits for earlier calls, so the caller must hold back later ones.
 * @param keys with the key prefix
 */
export async function listNamedKeys(send: Send, keys: readonly string[]): Promise<Map<string, Buffer>> {
  const found = new Map<string, Buffer>();
  for (let start = 0; start < keys.length; ) {
    const batch = keys.slice(start, start + PAGE_ITEMS_MAX);
    const request = Buffer.from(`list * v b ${batch.map((key) => `K${toBase64(key)}`).join(' ')}\r\n`);
    const orderedKeys = start === 0 ? keys : [];
    const { line, before = [] } = await send(orderedKeys, request, 'read', { lastLine: LIST_LAST_LINE_PATTERN });
    let lastKey = '';
    for (const { key, value } of before.map(parseListedItem)) {
      lastKey = decodeListedKey(key) ?? '';
      found.set(lastKey, value);
    }
    start += line === 'EN m' ? batch.indexOf(lastKey) + 1 : batch.length;
  }
  return found;
}
