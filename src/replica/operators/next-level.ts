import { listed } from '../../base/node-names.ts';
import { highestLevel, levelFor, thisProgram } from '../../base/versions.ts';
import type { NodeId } from '../../raft/state/types.ts';

/** The program of a member, as far as this node knows it. */
export interface MemberProgram {
  readonly id: NodeId;
  readonly isLinked: boolean;
  /** 0 if the member has never said. */
  readonly newestSpoken: number;
}

/** What can become of the level of a cluster. */
export interface Prospect {
  /** The highest level that all members know, or the present one if that is as high. */
  readonly to: number;
  /** Why the level can't rise, although some member knows a higher one; null if nothing is in the way. */
  readonly obstacle: string | null;
}

/** @param members all of them, this node included */
export function prospectOf(level: number, members: readonly MemberProgram[]): Prospect {
  const spoken = members.map(({ newestSpoken }) => newestSpoken);
  const to = Math.max(level, levelFor(Math.min(...spoken)));
  const newest = Math.max(...spoken);
  // Which levels a newer program knows, this one can't tell.
  const isAnyNewer = newest > thisProgram.newestSpoken;
  if (level >= highestLevel() && !isAnyNewer) return { to, obstacle: null };

  const away = idsOf(members.filter(({ isLinked }) => !isLinked));
  if (away.length > 0) return { to, obstacle: `${listed(away)} ${away.length > 1 ? 'are' : 'is'} not connected` };

  const isOlder = ({ newestSpoken }: MemberProgram) =>
    isAnyNewer ? newestSpoken < newest : levelFor(newestSpoken) < highestLevel();
  const older = idsOf(members.filter(isOlder));
  if (to > level || older.length === 0) return { to, obstacle: null };
  return { to, obstacle: `${listed(older)} ${older.length > 1 ? 'run' : 'runs'} an older program` };
}

function idsOf(members: readonly MemberProgram[]): NodeId[] {
  return members.map(({ id }) => id).sort((a, b) => a - b);
}
