/**
 * The public interface that applications rely on. Each subject (a command, a route, a file) has names, and each name
 * has facts: its type, its default, and the values that it returns or accepts.
 */
export type Names = Readonly<Record<string, Facts>>;
export type Facts = Readonly<Record<string, readonly string[]>>;

/** Returns a sentence for each name or fact that was lost since `release`. Additions are allowed. */
export function lostNames(release: string, released: Names, today: Names): string[] {
  return Object.entries(released).flatMap(([subject, names]) => {
    const present = today[subject];
    if (present === undefined) {
      return [`${quoted(subject)} is gone, which ${release} had.`];
    }
    return Object.entries(names).flatMap(([name, facts]) => {
      const change = changeOf(facts, present[name], release);
      return change === '' ? [] : [`${quoted(name)} of ${quoted(subject)} ${change}.`];
    });
  });
}

const quoted = (text: string) => `\`${text.replaceAll('\r\n', '\\r\\n')}\``;

/** Describes a change that would affect an application written for the release; empty if there is none. */
function changeOf(then: readonly string[], now: readonly string[] | undefined, release: string): string {
  if (now === undefined) return `is gone, which ${release} had`;
  const lost = then.filter((fact) => !isDemand(fact) && !holds(fact, now));
  const added = now.filter((fact) => !then.includes(fact));
  const is = `is "${added.join(', ')}" now`;
  if (lost.length > 0) return `was "${lost.join(', ')}" in ${release}, and ${added.length > 0 ? is : 'no longer is'}`;
  return added.some(isDemand) ? `${is}, which it was not in ${release}` : '';
}

/** A required input. Applications written for a release supply only what that release required. */
const isDemand = (fact: string) => fact.startsWith('needs ');

function holds(fact: string, now: readonly string[]): boolean {
  if (now.includes(fact)) return true;
  const range = rangeOf(fact);
  return range !== null && now.some((other) => isWithin(range, rangeOf(other)));
}

/** The range of accepted values, which may only widen. */
export const rangeFact = (from: number, to: number) => `from ${from} to ${to}`;

type Range = readonly [from: number, to: number];

function rangeOf(fact: string): Range | null {
  const [, from, to] = /^from (\S+) to (\S+)$/.exec(fact) ?? [];
  return from === undefined || to === undefined ? null : [Number(from), Number(to)];
}

function isWithin([from, to]: Range, wider: Range | null): boolean {
  return wider !== null && wider[0] <= from && to <= wider[1];
}
