// Counts the nodes' votes on logins and grants (docs/internals/design/access.md).

import type { NodeId } from '../raft/state/types.ts';

/**
 * What a node's files allow. The server layer defines the strings. Here it only matters that a right includes every
 * right that starts with it, as a key prefix does. The list is sorted, and no right in it includes another.
 */
export type Rights = readonly string[];

/** The rights of a node that needs no login. */
export const ALL_RIGHTS: Rights = [''];

export function toRights(rights: Iterable<string>): Rights {
  const kept: string[] = [];
  for (const right of [...rights].sort()) {
    const previous = kept.at(-1);
    if (previous === undefined || !right.startsWith(previous)) kept.push(right);
  }
  return kept;
}

export function includesRight(rights: Rights, right: string): boolean {
  // Only the last one that does not sort after it can include it.
  const candidate = rights[countUpTo(rights, right) - 1];
  return candidate !== undefined && right.startsWith(candidate);
}

/** Returns the part of `rights` that `scope` includes. */
export function rightsWithin(rights: Rights, scope: string): Rights {
  if (includesRight(rights, scope)) return [scope];
  const start = countUpTo(rights, scope);
  let end = start;
  while (rights[end]?.startsWith(scope)) end++;
  return rights.slice(start, end);
}

/** Counts the rights that do not sort after `right`. */
function countUpTo(rights: Rights, right: string): number {
  let low = 0;
  let high = rights.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((rights[middle] ?? '') <= right) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function areSameRights(a: Rights, b: Rights): boolean {
  return a.length === b.length && a.every((right, index) => right === b[index]);
}

export function commonRights(a: Rights, b: Rights): Rights {
  return toRights([...a.filter((right) => includesRight(b, right)), ...b.filter((right) => includesRight(a, right))]);
}

/**
 * Returns the rights that no majority has withdrawn.
 * @param votes the rights of the voters that are present, who must be a majority
 * @param referenceNodes decide on a right that has no majority for or against it
 */
export function agreeOnRights(
  votes: ReadonlyMap<NodeId, Rights>,
  voterCount: number,
  referenceNodes: readonly NodeId[],
): Rights {
  const absentCount = voterCount - votes.size;
  const present = [...votes.values()];
  const references = [...votes].filter(([id]) => referenceNodes.includes(id)).map(([, rights]) => rights);
  const isAgreed = (right: string) => {
    const count = present.filter((rights) => includesRight(rights, right)).length;
    if (2 * count > voterCount) return true;
    if (2 * (count + absentCount) < voterCount || references.length === 0) return false;
    return references.every((rights) => includesRight(rights, right));
  };
  return toRights([...new Set(present.flat())].filter(isAgreed));
}
