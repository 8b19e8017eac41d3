import { totalmem } from 'node:os';
import { LARGEST_ITEMS_PER_STORE_MIN } from '../config/problems.ts';
import type { Config } from '../config/schema.ts';
import { RECORDS_FRACTION_MAX } from '../kv/request-records.ts';

/**
 * Checks that a full store fits in this process's memory. All nodes hold the same data, so they would otherwise be
 * killed together, and again whenever they have loaded it (docs/guides/sizing.md, "Memory").
 */

const MIB = 1024 * 1024;
/** What a node needs besides its items: Node.js itself, the log cache, buffers and uncollected garbage. */
const RESERVED_MIB = 224;
/** A node that catches up from a snapshot receives the new store while it still holds the old one. */
const STORE_COPIES = 2;

/** Returns the memory limit of this process's container or systemd unit, or else the machine's memory. */
export function readMemoryBytesMax(): number {
  // Without a limit, Node.js reports 0 or a huge number.
  return Math.min(process.constrainedMemory() || Number.POSITIVE_INFINITY, totalmem());
}

/**
 * Returns an empty string if a full store fits.
 * @param hasHttp whether any node has an HTTP port, through which every node can get records of request IDs
 */
export function describeMemoryShortage(
  { storeBytesMax, itemBytesMax }: Pick<Config['limits'], 'storeBytesMax' | 'itemBytesMax'>,
  memoryBytesMax: number,
  hasHttp: boolean,
): string {
  const memoryMib = Math.floor(memoryBytesMax / MIB);
  const factor = STORE_COPIES * (hasHttp ? 1 + RECORDS_FRACTION_MAX : 1);
  const neededMib = Math.ceil((factor * storeBytesMax) / MIB) + RESERVED_MIB;
  if (neededMib <= memoryMib) return '';
  const shortage =
    `a full store needs at least ${neededMib} MiB of memory${hasHttp ? ', including HTTP request IDs' : ''}, ` +
    `but only ${memoryMib} MiB are available, so the node may be killed as the store fills up; add memory`;
  const fittingMib = Math.floor((memoryMib - RESERVED_MIB) / factor);
  const isValidLimit = fittingMib * MIB >= LARGEST_ITEMS_PER_STORE_MIN * itemBytesMax;
  return isValidLimit
    ? `${shortage}, or lower limits.storeBytesMax to ${fittingMib * MIB} (${fittingMib} MiB) on every node`
    : shortage;
}
