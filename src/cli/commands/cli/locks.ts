import { lockValueOf } from '../../../base/lock-id.ts';
import { parseMetaFlags } from '../../../client/items.ts';
import { replyError, withAnyNode } from '../../admin/any-node.ts';
import { listPage, MORE_PAGES, parsePrefix } from '../../admin/listing.ts';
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
  for (let last = MORE_PAGES; last === MORE_PAGES; ) {
    last = await listPage(server, prefix, locks.at(-1)?.key ?? '', LIST_FLAGS, ({ key, cas }, line, value) => {
      const flags = parseMetaFlags(line);
      const label = lockValueOf(value?.toString('latin1') ?? '');
      locks.push({ key, label, token: cas, ttl: Number(flags.get('t')), waiters: Number(flags.get('w')) });
    });
    if (!last.startsWith('EN')) throw replyError(last, DENIED_REMEDY);
  }
  return locks;
}
