import { INCARNATIONS } from '../../kv/operations/batch.ts';
import type { ClusterId } from '../../raft/state/types.ts';

/** Ids that are drawn, because nobody can hand them out. */

/** Directories are told apart by a random number below this, never 0. */
const DIRECTORY_ID_LIMIT = 2 ** 48;

/** The id of a data directory that is made now or has lost something. `random` is uniform in [0, 1). */
export function newDirectoryId(random: () => number): number {
  return 1 + Math.floor(random() * (DIRECTORY_ID_LIMIT - 2));
}

/** The incarnation of a node that starts now. */
export function newIncarnation(random: () => number): number {
  return 1 + Math.floor(random() * (INCARNATIONS - 1));
}

/** The id of a history that begins now. */
export function newClusterId(random: () => number): ClusterId {
  const word = () =>
    Math.floor(random() * 2 ** 32)
      .toString(16)
      .padStart(8, '0');
  return word() + word() + word() + word();
}
