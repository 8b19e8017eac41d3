import table from './rules.json' with { type: 'json' };

/** The rules of Raft in our own words (rules.json), each with the functions that implement it. */

/** A function of the real source, with its doc comment. */
export interface QuotedFunction {
  readonly path: string;
  readonly firstLine: number;
  readonly text: string;
}

/** By names such as `election.ts: startElection`. Injected by the build (scripts/quoted-source.js). */
declare const FUNCTIONS: Readonly<Record<string, QuotedFunction>>;

export interface CodeReference {
  readonly name: string;
  /** A part of the line to highlight; empty for none. */
  readonly mark: string;
}

export interface Rule {
  readonly title: string;
  /** Where the paper and the dissertation state the rule; empty if they do not. */
  readonly paper: string;
  readonly dissertation: string;
  readonly text: string;
  readonly code: readonly CodeReference[];
}

export type RuleId = keyof typeof table;

export const rules: Readonly<Record<RuleId, Rule>> = table;

const functions = FUNCTIONS;

/** @throws Error if there is no such rule */
export function ruleNamed(id: string): Rule {
  if (!Object.hasOwn(rules, id)) throw new Error(`there is no rule "${id}"`);
  return rules[id as RuleId];
}

/** @throws Error if the build did not quote this function */
export function functionNamed(name: string): QuotedFunction {
  const quoted = functions[name];
  if (quoted === undefined) throw new Error(`the page has no copy of ${name}`);
  return quoted;
}

/** Expands a list such as `a.ts: f, g; b.ts: h` into the names of its functions. */
export function functionNamesIn(list: string): string[] {
  return list.split('; ').flatMap((group) => {
    const [file, names = ''] = group.split(': ');
    return names.split(', ').map((name) => `${file}: ${name}`);
  });
}

export function citationOf({ paper, dissertation }: Rule): string {
  if (dissertation === '') return "raftkv's own rule, not in the paper";
  return `${paper || 'Not in the paper'} · dissertation §${dissertation}`;
}
