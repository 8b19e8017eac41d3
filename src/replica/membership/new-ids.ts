import { INCARNATION_LIMIT } from '../../kv/operations/batch.ts';
import type { ClusterId } from '../../raft/state/types.ts';

/** Generates the ids that must be random because no central authority exists to assign them. */

/** Exclusive upper bound for directory ids. An id is never 0. */
const DIRECTORY_ID_LIMIT = 2 ** 48;

/** Generates an id for a data directory that is new or has lost data. `random` must be uniform in [0, 1). */
export function newDirectoryId(random: () => number): number {
  return 1 + Math.floor(random() * (DIRECTORY_ID_LIMIT - 2));
}

/** Generates the incarnation number that identifies this run of the process. */
export function newIncarnation(random: () => number): number {
  return 1 + Math.floor(random() * (INCARNATION_LIMIT - 1));
}

/** Generates the id of a new cluster: 32 hexadecimal digits. */
export function newClusterId(random: () => number): ClusterId {
  const word = () =>
    Math.floor(random() * 2 ** 32)
      .toString(16)
      .padStart(8, '0');
  return word() + word() + word() + word();
}
