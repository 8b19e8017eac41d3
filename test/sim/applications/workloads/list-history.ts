import type { Stage } from '../stage.ts';

/** Reads some lists, and appends its id to some of them, atomically. */
export interface ListOperation {
  readonly id: number;
  readonly name: string;
  readonly writes: readonly string[];
  /** Complete only if it is `done`. */
  reads: Map<string, readonly number[]>;
  status: 'done' | 'failed' | 'unknown';
  readonly call: number;
  return?: number;
}

/**
 * Checks that a history is strictly serializable. The final lists give the order of all writes, so no search is
 * needed: the operations must form no cycle of "wrote what the other read", "read before the other wrote" and "returned
 * before the other was called".
 */
export function checkListHistory(
  stage: Stage,
  history: readonly ListOperation[],
  lists: ReadonlyMap<string, readonly number[]>,
): void {
  const successors = history.map(() => new Set<number>());
  const order = (before: number | undefined, after: number | undefined) => {
    if (before !== undefined && after !== undefined && before !== after) successors[before]?.add(after);
  };
  for (const list of lists.values()) for (const [index, id] of list.entries()) order(id, list[index + 1]);
  for (const { id, name, writes, reads, status, return: returned = Number.POSITIVE_INFINITY } of history) {
    const times = writes.map((key) => lists.get(key)?.filter((each) => each === id).length ?? 0);
    const expected = { done: 1, failed: 0, unknown: Math.min(times[0] ?? 0, 1) }[status];
    const isOnce = times.every((count) => count === expected);
    stage.check('once', isOnce, () => `${name} #${id} is ${status}, and was applied to its keys ${times} times`);
    if (status !== 'done') continue;
    for (const [key, read] of reads) {
      const list = lists.get(key) ?? [];
      const isPrefix = read.every((each, index) => list[index] === each);
      stage.check('isolation', isPrefix, () => `${name} #${id} read [${read}] from ${key}, which became [${list}]`);
      order(read.at(-1), id);
      order(id, list[read.length]);
    }
    for (const later of history) if (later.call > returned) order(id, later.id);
  }
  const cycle = findCycle(successors)?.map((id) => `${history[id]?.name} #${id}`);
  const property = cycle?.some((name) => name.startsWith('current')) ? 'mirrors' : 'isolation';
  stage.check(property, cycle === undefined, () => `each must come before the next: ${cycle?.join(', ')}`);
}

function findCycle(successors: readonly ReadonlySet<number>[]): number[] | undefined {
  const finished = new Set<number>();
  const visit = (id: number, path: readonly number[]): number[] | undefined => {
    if (path.includes(id)) return [...path.slice(path.indexOf(id)), id];
    if (finished.has(id)) return undefined;
    const longer = [...path, id];
    for (const next of successors[id] ?? []) {
      const cycle = finished.has(next) ? undefined : visit(next, longer);
      if (cycle !== undefined) return cycle;
    }
    finished.add(id);
    return undefined;
  };
  return successors.reduce<number[] | undefined>((cycle, _, id) => cycle ?? visit(id, []), undefined);
}
