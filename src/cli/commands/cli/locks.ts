import { lockValueOf } from '../../../base/lock-id.ts';
import { parseMetaFlags } from '../../../client/items.ts';
import { withAnyNode } from '../../admin/any-node.ts';
import { parsePrefix } from '../../admin/listing.ts';
import { listOnNode } from '../../admin/listing-pages.ts';
import type { ServerAccess, TextConnection } from '../../admin/text-connection.ts';
import { bytesField, formatTable, keyText } from '../../terminal/output.ts';
import { DENIED_REMEDY } from './keys.ts';
import { formatKey } from './words.ts';

/** `raftkv cli locks`. It uses the client port, because the HTTP port is optional. */

/** `key` and `label` are latin1 strings (one character per byte). */
interface HeldLock {
  readonly key: string;
  readonly label: string;
  readonly token: string;
  readonly ttl: number;
  readonly waiters: number;
}

/** Requests only locks, with their values and TTLs. */
const LIST_FLAGS = 'l v t';

/**
 * Returns the locks whose keys start with `prefix`, as a table and as JSON, or null if there are none.
 * @throws RaftkvError see `withAnyNode` and `replyError`
 */
export async function describeLocks(nodes: readonly ServerAccess[], prefix: string) {
  const start = parsePrefix(prefix);
  const locks = await withAnyNode(nodes, (server) => listLocks(server, start));
  if (locks.length === 0) return null;
  // The label comes last, because a long one would push the other columns off the screen.
  const rows = locks.map(({ key, label, token, ttl, waiters }) => [
    formatKey(key),
    token,
    `${ttl} s`,
    `${waiters}`,
    keyText(label),
  ]);
  return {
    text: formatTable([['key', 'token', 'ttl', 'waiters', 'label'], ...rows]),
    json: locks.map(({ key, label, ...rest }) => ({
      ...bytesField('key', key),
      ...bytesField('label', label),
      ...rest,
    })),
  };
}

async function listLocks(server: TextConnection, prefix: string): Promise<HeldLock[]> {
  const locks: HeldLock[] = [];
  for await (const entries of listOnNode(server, { prefix, flags: LIST_FLAGS }, DENIED_REMEDY)) {
    for (const { key, cas, line, value } of entries) {
      const flags = parseMetaFlags(line);
      const label = lockValueOf(value.toString('latin1'));
      locks.push({ key, label, token: cas, ttl: Number(flags.get('t')), waiters: Number(flags.get('w')) });
    }
  }
  return locks;
}
