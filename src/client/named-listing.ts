/** Reads keys of any text from one moment. A multi-key `get` has no base64 form, so this names them in a `list`. */
import { decodeListedKey, LIST_LAST_LINE_PATTERN, PAGE_ITEMS_MAX, parseListedItem, toBase64 } from './listing.ts';
import type { ResponseShape } from './nodes/call.ts';
import type { Send } from './nodes/failover.ts';
import type { Reply } from './nodes/reply-reader.ts';

/** A 2.0.0 node closes the connection after a longer `list`, instead of refusing the flag `K`. */
const REFUSABLE_LINE_BYTES_MAX = 2048;

/** What one client has learned about its nodes. A rollback or a failover can outdate it at any time. */
export interface NamedListingSupport {
  isConfirmed: boolean;
}

/**
 * Returns the values by key. Only the first request waits for earlier calls, so the caller must hold back later ones.
 * @param keys with the key prefix
 * @throws RaftkvError REQUEST_REFUSED from a 2.0.0 node
 */
export async function listNamedKeys(
  send: Send,
  keys: readonly string[],
  support: NamedListingSupport,
): Promise<Map<string, Buffer>> {
  const found = new Map<string, Buffer>();
  let orderedKeys = keys;
  const list = (request: Buffer, shape?: ResponseShape): Promise<Reply> => {
    const reply = send(orderedKeys, request, 'read', { ...shape, lastLine: LIST_LAST_LINE_PATTERN });
    orderedKeys = [];
    return reply;
  };
  /** Resending a long line to a 2.0.0 node would close connections until the timeout, so a probe takes its place. */
  const listLong = async (request: Buffer): Promise<Reply> => {
    const probe = encodeRequest(keys.slice(0, 1), 'b');
    if (!support.isConfirmed) await list(probe);
    let isReplaced = false;
    const replaceOnResend = () => {
      isReplaced = true;
      support.isConfirmed = false;
      return probe;
    };
    const reply = await list(request, { replaceOnResend });
    support.isConfirmed = true;
    return isReplaced ? list(request) : reply;
  };
  for (let start = 0; start < keys.length; ) {
    const batch = keys.slice(start, start + PAGE_ITEMS_MAX);
    const request = encodeRequest(batch, 'v b');
    const { line, before = [] } = await (request.length > REFUSABLE_LINE_BYTES_MAX ? listLong(request) : list(request));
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
