import type { Item } from '../../../client/api.ts';
import { checkPrefix } from '../../../client/arguments.ts';
import { itemFromMetaFlags, parseMetaFlags } from '../../../client/items.ts';
import { connectForReads } from '../../admin/bulk-write.ts';
import { listInCluster } from '../../admin/listing-pages.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';

/** Lists items for the `list` command. The client library would omit those whose keys are not UTF-8. */

export type ItemPage = readonly { readonly key: Buffer; readonly item: Item }[];

/** @throws RaftkvError see `listInCluster` */
export async function* listItems(
  nodes: readonly ServerAccess[],
  prefix: string,
  timeoutMs: number,
): AsyncGenerator<ItemPage> {
  const query = { prefix: Buffer.from(checkPrefix(prefix, '')).toString('latin1'), flags: 'v f t' };
  const sender = connectForReads(nodes, timeoutMs);
  try {
    for await (const { entries } of listInCluster(sender, query))
      yield entries.map(({ key, line, value }) => ({
        key: Buffer.from(key, 'latin1'),
        item: itemFromMetaFlags(parseMetaFlags(line), value),
      }));
  } finally {
    await sender.close();
  }
}
