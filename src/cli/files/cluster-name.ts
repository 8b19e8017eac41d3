import { createHash, randomUUID } from 'node:crypto';
import { isLoopback } from '../../base/addresses.ts';

/**
 * The name of a new cluster whose user has chosen none. Projects get the same ports. With the same name too, a client
 * would take another project's cluster for a restore.
 */

const STEM = 'demo';
/** Short enough to type, and two projects still get the same name only once in 16 million. */
const SUFFIX_DIGITS = 6;

/** With `hosts`, every machine derives the same name. A single node on loopback has no other machine to agree with. */
export function generateClusterName(hosts: readonly string[] = []): string {
  const isShared = hosts.length > 1 || !hosts.every(isLoopback);
  const digits = isShared ? createHash('sha256').update(hosts.join().toLowerCase()).digest('hex') : randomUUID();
  return `${STEM}-${digits.slice(0, SUFFIX_DIGITS)}`;
}

/** Whether the name is a generated one, or that of the examples. */
export function isDefaultClusterName(name: string): boolean {
  return new RegExp(`^${STEM}(-[0-9a-f]{${SUFFIX_DIGITS}})?$`).test(name);
}
