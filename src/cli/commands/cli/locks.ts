import { RaftkvError } from '../../../base/errors.ts';
import { lockValueOf } from '../../../base/lock-id.ts';
import { parseMetaFlags } from '../../../client/items.ts';
import { replyError, withAnyNode } from '../../admin/any-node.ts';
import { FLAG_UNSUPPORTED, listPage, MORE_PAGES, parsePrefix } from '../../admin/listing.ts';
import type { ServerAccess, TextConnection } from '../../admin/text-connection.ts';
import { bytesField, formatTable, keyText } from '../../terminal/output.ts';
import { DENIED_REMEDY, formatKey } from './keys.ts';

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
  const locks = await listLocks(nodes, parsePrefix(prefix));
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

/** Skips older nodes, so that one upgraded node is enough. */
async function listLocks(nodes: readonly ServerAccess[], prefix: string): Promise<HeldLock[]> {
  const message = 'listing locks needs raftkv 1.2.0 or later';
  let olderNodeCount = 0;
  try {
    return await withAnyNode(nodes, async (server) => {
      const locks = await listPages(server, prefix);
      if (locks !== null) return locks;
      olderNodeCount++;
      throw new RaftkvError('PEER_UNREACHABLE', message);
    });
  } catch (error) {
    if (olderNodeCount < nodes.length) throw error;
    const remedy = 'Upgrade the nodes. Until then, `raftkv cli list PREFIX` shows the locks among the other items.';
    throw new RaftkvError('REQUEST_REFUSED', message, remedy);
  }
}

/** Returns null if the node's version cannot list locks. */
async function listPages(server: TextConnection, prefix: string): Promise<HeldLock[] | null> {
  const locks: HeldLock[] = [];
  for (let last = MORE_PAGES; last === MORE_PAGES; ) {
    last = await listPage(server, prefix, locks.at(-1)?.key ?? '', LIST_FLAGS, ({ key, cas }, line, value) => {
      const flags = parseMetaFlags(line);
      const label = lockValueOf(value?.toString('latin1') ?? '');
      locks.push({ key, label, token: cas, ttl: Number(flags.get('t')), waiters: Number(flags.get('w')) });
    });
    if (last.startsWith(FLAG_UNSUPPORTED) || last === 'ERROR') return null;
    if (!last.startsWith('EN')) throw replyError(last, DENIED_REMEDY);
  }
  return locks;
}
