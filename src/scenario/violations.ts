/**
 * How a transcript marks a failed check. `!!` is harm that the paper rules out: a property of Figure 3, or
 * linearizability (section 8). `!` is an invariant that only raftkv has.
 */
export type ViolationKind = 'safety' | 'linearizability' | 'progress' | 'invariant';

/** The checks of `ClusterChecks` for Figure 3, and those of a single node that amount to the same properties. */
const SAFETY =
  /^(election safety|leader append-only|log matching|leader completeness|state-machine safety):|sees one leader per term|never changes a committed entry|its log while it leads/;
const LINEARIZABILITY = /^(stale read|executed twice):/;
/** Raft is safe without these invariants. */
const PROGRESS = /starts its term with a no-op|needs after its snapshot/;

function kindOf(what: string): ViolationKind {
  if (SAFETY.test(what)) return 'safety';
  if (LINEARIZABILITY.test(what)) return 'linearizability';
  return PROGRESS.test(what) ? 'progress' : 'invariant';
}

export const isHarmful = (kind: ViolationKind): boolean => kind === 'safety' || kind === 'linearizability';

export function formatViolation(what: string): string {
  return `${isHarmful(kindOf(what)) ? '!!' : '!'} ${what}`;
}

/** Returns null if this line of a transcript reports no violation. */
export function parseViolation(line: string): { readonly kind: ViolationKind; readonly what: string } | null {
  const what = /^!!? (.*)/.exec(line)?.[1];
  return what === undefined ? null : { kind: kindOf(what), what };
}
