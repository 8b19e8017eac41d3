import { isUtf8 } from 'node:buffer';
import type { KeyPattern } from '../../../base/key-pattern.ts';
import { checkPrefix } from '../../../client/arguments.ts';
import { replyError, withAnyNode } from '../../admin/any-node.ts';
import { listPage, MORE_PAGES } from '../../admin/listing.ts';
import type { ServerAccess, TextConnection } from '../../admin/text-connection.ts';
import { quoteWordIfNeeded } from './words.ts';

/** Lists keys for the shell's `keys` command and for tab completion. */

export const DENIED_REMEDY = 'Pass a prefix that this user may read, or connect as another user.';

/**
 * Returns the keys that start with `prefix`, sorted and quoted for the shell, from the first node that can list them.
 * The listing may stop early once it has more than `countMax` keys.
 * @param pattern applied here, because the client port cannot filter, and the HTTP port may be off
 * @throws RaftkvError see `withAnyNode` and `replyError`
 */
export async function listKeys(
  nodes: readonly ServerAccess[],
  prefix: string,
  countMax = Number.POSITIVE_INFINITY,
  pattern?: KeyPattern,
): Promise<string[]> {
  const start = Buffer.from(checkPrefix(prefix, '')).toString('latin1');
  const matches = (key: string) => pattern?.matches(Buffer.from(key, 'latin1')) ?? true;
  const keys = await withAnyNode(nodes, (server) => listPages(server, start, countMax, matches));
  return keys.sort().map(formatKey);
}

async function listPages(
  server: TextConnection,
  prefix: string,
  countMax: number,
  matches: (key: string) => boolean,
): Promise<string[]> {
  const keys: string[] = [];
  let lastKey = '';
  for (let last = MORE_PAGES; last === MORE_PAGES && keys.length <= countMax; ) {
    last = await listPage(server, prefix, lastKey, '', ({ key }) => {
      lastKey = key;
      if (matches(key)) keys.push(key);
    });
    if (!last.startsWith('EN')) throw replyError(last, DENIED_REMEDY);
  }
  return keys;
}

/** Quotes a key for display. Keys are arbitrary bytes, so those that are not valid UTF-8 are shown in base64. */
export function formatKey(key: string): string {
  const bytes = Buffer.from(key, 'latin1');
  return isUtf8(bytes) ? quoteWordIfNeeded(bytes.toString()) : `(not text, in base64: ${bytes.toString('base64')})`;
}
