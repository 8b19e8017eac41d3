import { type ArrayChange, diffArrays } from 'diff';

/** Compares two lists of lines, characters or tokens, with a limit on the work. */

/** Replaces a range of the first list with a range of the second. Either may be empty. */
export interface Span {
  readonly fromA: number;
  readonly toA: number;
  readonly fromB: number;
  readonly toB: number;
}

/** A comparison of long strings counts as several steps. The engine compares about this many characters in one. */
const CHARACTERS_PER_STEP = 64;

/**
 * Returns the fewest insertions and deletions that turn `a` into `b`. If finding them takes more than `stepsMax` steps,
 * everything between the common start and the common end counts as replaced. `n` edits take at least `n * n / 2` steps.
 *
 * CodeMirror's own `diff` applies its limits to only a part of its work, and takes minutes on repetitive text.
 */
export function diff(a: readonly string[], b: readonly string[], stepsMax: number): Span[] {
  let [from, toA, toB] = [0, a.length, b.length];
  while (from < toA && from < toB && a[from] === b[from]) from++;
  for (; from < toA && from < toB && a[toA - 1] === b[toB - 1]; toA--) toB--;
  if (from === toA && from === toB) return [];
  const whole = { fromA: from, toA, fromB: from, toB };
  if (from === toA || from === toB) return [whole];
  const changes = search(a.slice(from, toA), b.slice(from, toB), stepsMax);
  return changes ? spansOf(changes, from) : [whole];
}

/** `maxEditLength` alone does not limit the work: in repetitive lists, each edit can compare most elements again. */
function search(a: string[], b: string[], stepsMax: number): ArrayChange<string>[] | undefined {
  let steps = 0;
  const changes = diffArrays(a, b, {
    maxEditLength: Math.floor(Math.sqrt(2 * stepsMax)),
    comparator: (left, right) => {
      steps += 1 + Math.floor(left.length / CHARACTERS_PER_STEP);
      return steps <= stepsMax && left === right;
    },
  });
  return steps <= stepsMax ? changes : undefined;
}

/** A deletion and an insertion next to each other become one span. */
function spansOf(changes: readonly ArrayChange<string>[], from: number): Span[] {
  const spans: Span[] = [];
  let span = { fromA: from, toA: from, fromB: from, toB: from };
  for (const { added, removed, count } of changes) {
    if (added) span.toB += count;
    else if (removed) span.toA += count;
    else {
      spans.push(span);
      const [atA, atB] = [span.toA + count, span.toB + count];
      span = { fromA: atA, toA: atA, fromB: atB, toB: atB };
    }
  }
  return [...spans, span].filter(({ fromA, toA, fromB, toB }) => fromA < toA || fromB < toB);
}
