import type { Item } from '../../../client/api.ts';
import { checkPrefix } from '../../../client/arguments.ts';
import { itemFromMetaFlags, parseMetaFlags } from '../../../client/items.ts';
import type { Sender } from '../../../client/nodes/failover.ts';
import { listInCluster } from '../../admin/listing-pages.ts';

/** Lists items for the `list` command. The client library would omit those whose keys are not UTF-8. */

export type ItemPage = readonly { readonly key: Buffer; readonly item: Item }[];

/** @throws RaftkvError see `listInCluster` */
export async function* listItems(sender: Sender, prefix: string): AsyncGenerator<ItemPage> {
  const query = { prefix: Buffer.from(checkPrefix(prefix, '')).toString('latin1'), flags: 'v f t' };
  for await (const { entries } of listInCluster(sender, query))
    yield entries.map(({ key, line, value }) => ({
      key: Buffer.from(key, 'latin1'),
      item: itemFromMetaFlags(parseMetaFlags(line), value),
    }));
}
