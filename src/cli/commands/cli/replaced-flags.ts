import type { RaftkvClient } from '../../../client/api.ts';
import { printWarning } from '../../terminal/command.ts';

/** The warning is optional, so an outage must not delay the write's own error for long. */
const READ_TIMEOUT_MS = 500;

/**
 * Warns if a write without `--flags` is about to reset an item's flags. The read is not part of any open transaction,
 * where it could cause a conflict.
 * @param unique for `cas`, which replaces no other version
 */
export async function warnOfReplacedFlags(client: RaftkvClient, key: string, unique?: string): Promise<void> {
  const item = await client.getItem(key, { signal: AbortSignal.timeout(READ_TIMEOUT_MS) }).catch(() => null);
  if (!item?.flags || (unique ?? item.unique) !== item.unique) return;
  printWarning(
    `the old value has flags ${item.flags}, which tell a client library its type or compression. The new value gets ` +
      `flags 0, for plain text. If it is encoded like the old one, store it with --flags ${item.flags}.`,
  );
}
