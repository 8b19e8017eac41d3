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
  const rounds = from === toA || from === toB ? null : search(a, b, whole, stepsMax);
  return rounds ? traceBack(rounds, whole) : [whole];
}

/**
 * Myers, "An O(ND) Difference Algorithm and Its Variations". `rounds[edits][insertions]` is the furthest position in
 * `a` that so many edits reach, if so many of them are insertions. Each entry costs a step, which also bounds memory.
 */
function search(a: readonly string[], b: readonly string[], whole: Span, stepsMax: number): Int32Array[] | null {
  const { fromA, toA, toB } = whole;
  const rounds: Int32Array[] = [];
  for (let edits = 0, steps = 0; ; edits++) {
    const previous = rounds.at(-1);
    const round = new Int32Array(edits + 1);
    rounds.push(round);
    for (let insertions = 0; insertions <= edits; insertions++) {
      let atA = previous ? Math.max(afterDeletion(previous, insertions), afterInsertion(previous, insertions)) : fromA;
      let atB = atA + 2 * insertions - edits;
      for (; ; atA++, atB++) {
        const element = atA < toA && atB < toB ? a[atA] : undefined;
        steps += 1 + Math.floor((element?.length ?? 0) / CHARACTERS_PER_STEP);
        if (steps > stepsMax) return null;
        if (element === undefined || element !== b[atB]) break;
      }
      round[insertions] = atA;
      if (atA === toA && atB === toB) return rounds;
    }
  }
}

const afterDeletion = (previous: Int32Array, insertions: number) => (previous[insertions] ?? -2) + 1;
const afterInsertion = (previous: Int32Array, insertions: number) =>
  insertions > 0 ? (previous[insertions - 1] ?? -1) : -1;

function traceBack(rounds: readonly Int32Array[], whole: Span): Span[] {
  const spans: Span[] = [];
  let insertions = (rounds.length - 1 + whole.toB - whole.toA) / 2;
  for (const previous of rounds.slice(0, -1).reverse()) {
    const [deleted, inserted] = [afterDeletion(previous, insertions), afterInsertion(previous, insertions)];
    const toA = Math.max(deleted, inserted);
    const toB = toA + 2 * insertions - previous.length;
    const start = inserted >= deleted ? { fromA: toA, fromB: toB - 1 } : { fromA: toA - 1, fromB: toB };
    if (inserted >= deleted) insertions--;
    const next = spans.at(-1);
    if (next?.fromA === toA && next.fromB === toB) spans[spans.length - 1] = { ...next, ...start };
    else spans.push({ ...start, toA, toB });
  }
  return spans.reverse();
}
