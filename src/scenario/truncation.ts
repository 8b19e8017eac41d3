import type { CoreSummary } from '../raft/invariants.ts';
import type { Effects } from '../raft/state/types.ts';

/** The index at which a step truncated the log in order to append conflicting entries; 0 if it did not truncate. */
export function findTruncationIndex(
  before: Pick<CoreSummary, 'lastIndex'>,
  { append }: Pick<Effects, 'append'>,
): number {
  const first = append[0]?.index ?? 0;
  return first <= before.lastIndex ? first : 0;
}
