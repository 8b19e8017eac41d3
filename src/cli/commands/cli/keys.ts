import type { KeyPattern } from '../../../base/key-pattern.ts';
import { checkPrefix } from '../../../client/arguments.ts';
import { withAnyNode } from '../../admin/any-node.ts';
import { listOnNode } from '../../admin/listing-pages.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { formatKey } from './words.ts';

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
  return withAnyNode(nodes, async (server) => {
    const keys: string[] = [];
    for await (const entries of listOnNode(server, { prefix: start }, DENIED_REMEDY)) {
      for (const { key } of entries) if (matches(key)) keys.push(key);
      if (keys.length > countMax) break;
    }
    return keys.sort().map(formatKey);
  });
}
