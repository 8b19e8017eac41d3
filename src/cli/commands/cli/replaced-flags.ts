import type { AssembledClient } from '../../../client/client.ts';

/** The warning is optional, so an outage must not delay the write's own error for long. */
const READ_TIMEOUT_MS = 500;

/**
 * Returns a warning if a write without `--flags` is about to reset an item's flags. The read is not part of any open
 * transaction, where it could cause a conflict. It leaves out the value, because the write would queue behind that.
 * @param unique for `cas`, which replaces no other version
 */
export async function describeReplacedFlags(
  getFlags: AssembledClient['getFlags'],
  key: string,
  unique?: string,
): Promise<string | null> {
  const item = await getFlags(key, AbortSignal.timeout(READ_TIMEOUT_MS)).catch(() => null);
  if (!item?.flags || (unique ?? item.unique) !== item.unique) return null;
  return (
    `the old value had flags ${item.flags}, which tell a client library its type or compression. The new value has ` +
    `flags 0, for plain text. If it is encoded like the old one, store it again with --flags ${item.flags}.`
  );
}
